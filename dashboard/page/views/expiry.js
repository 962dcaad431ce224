// Certificates, keys and tokens, with the next to expire first.

import { command, step } from '../commands.js';
import { h } from '../dom.js';
import { expiries, tables } from '../model.js';
import { empty, limits, name, noMatch, nodeLink, note, prose, secretLink, status, when } from '../parts.js';
import { expiryState } from '../states.js';
import { table } from '../table.js';
import { capital, date } from '../words.js';

const KINDS = new Map([['node', 'Node certificate'], ['secret', 'Certificate in a secret']]);

export const expiryKind = ({ kind }) => KINDS.get(kind) ?? capital(kind);

export function expiryView({ filter, matches }) {
  const rows = expiries().filter((row) => matches(row.name, expiryKind(row), row.detail, expiryState(row).text));
  const nothing = filter ? noMatch(filter) : empty('expiry', 'You can see no certificates or tokens');
  return {
    title: 'Certificates and tokens',
    summary: 'Certificates, operator keys, join tokens and invitations. The next to expire comes first.',
    search: 'Filter by name or kind',
    found: rows.length,
    body: [limits('zones', 'tokens', 'operators'), h('div.panel', !rows.length ? nothing : table('Expiry', rows, [
      { title: 'Name', cell: title },
      { title: 'Kind', width: 'medium', cell: expiryKind },
      { title: 'Expires', width: 'medium', cell: (row) => [when(row.expires), note(date(row.expires))] },
      { title: 'State', cell: state },
    ]))],
  };
}

function title(row) {
  const [node, secret] = [tables.nodes.get(row.node), tables.secrets.get(row.secret)];
  if (secret) return secretLink(secret);
  return [node ? nodeLink(node) : name(row.name), row.detail && note(name(row.detail))];
}

// The command stays folded until the row needs attention.
function state(row) {
  const current = expiryState(row);
  if (!row.step) return status(current);
  if (current.tone !== 'good') return [status(current), step(row.step)];
  const { text, command: line } = row.step;
  return [status(current), line && h('details', h('summary', prose(text)), command(line))];
}
