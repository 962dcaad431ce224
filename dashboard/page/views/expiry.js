// Certificates, keys and tokens, with the next to expire first.

import { step } from '../commands.js';
import { h } from '../dom.js';
import { expiries, tables } from '../model.js';
import { empty, limits, name, noMatch, nodeLink, note, status, when } from '../parts.js';
import { expiryState } from '../states.js';
import { table } from '../table.js';
import { capital, date } from '../words.js';

export const expiryKind = ({ kind }) => (kind === 'node' ? 'Node certificate' : capital(kind));

export function expiryView({ filter, matches }) {
  const rows = expiries().filter((row) => matches(row.name, expiryKind(row), row.detail, expiryState(row).text));
  const nothing = filter ? noMatch(filter) : empty('expiry', 'You can see no certificates or tokens');
  return {
    title: 'Certificates and tokens',
    summary: 'Everything that grants access and has an end, with the next to expire first.',
    search: 'Filter by name or kind',
    body: [limits('zones', 'tokens', 'operators'), h('div.panel', !rows.length ? nothing : table('Certificates and tokens', rows, [
      { title: 'Name', cell: title },
      { title: 'Kind', width: 'medium', cell: expiryKind },
      { title: 'Expires', width: 'medium', cell: (row) => [when(row.expires), note(date(row.expires))] },
      { title: 'State', width: 'wide', cell: state },
    ]))],
  };
}

function title(row) {
  const node = tables.nodes.get(row.node);
  return [node ? nodeLink(node) : name(row.name), row.detail && note(name(row.detail))];
}

// A row has its step if it needs attention, or if it lets somebody in who is not there yet.
function state(row) {
  const current = expiryState(row);
  const open = ['join token', 'invitation'].includes(row.kind);
  return [status(current), row.step && (open || current.tone !== 'good') && step(row.step)];
}
