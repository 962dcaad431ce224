// Secrets by age, and one secret with its services and nodes. The page never gets a secret's value.

import { step } from '../commands.js';
import { h } from '../dom.js';
import { cluster, now, rowsOf, secrets, tables } from '../model.js';
import {
  empty, facts, gone, limits, muted, noMatch, nodeLink, note, onward, panel, secretLink, serviceLink,
  several, status, tag, when,
} from '../parts.js';
import { href } from '../route.js';
import { expiryState, serviceState } from '../states.js';
import { table } from '../table.js';
import { capital, count, date, duration } from '../words.js';
import { renewal, renewalWords } from './rounds.js';

const kind = (secret) => (secret.login ? 'Registry login' : 'Secret');
const users = (secret) => rowsOf(tables.services, secret.services);
const holders = (secret) => rowsOf(tables.nodes, secret.nodes);
const zones = (secret) => several(secret.zones ?? [], tag, { none: 'Any zone' });
const version = (secret) => (secret.version ? `version ${secret.version}` : 'no value yet');
const title = (secret) =>
  [secretLink(secret), note(secret.login ? `Registry login, ${version(secret)}` : capital(version(secret)))];
const past = ({ pastNodes }) => pastNodes > 0 && note(`${count(pastNodes, 'other node')} once had it`);

function age({ changed, version: made }) {
  if (!made) return muted('Awaits its first round');
  return changed ? [capital(duration(now() - changed)), note(date(changed))] : 'Not recorded';
}

// certificate says when the certificate in the secret expires, if the secret has one.
function certificate({ key }) {
  const row = tables.expiries.get(`secret ${key}`);
  if (!row) return null;
  const { tone } = expiryState(row);
  const text = [row.expires > now() ? 'Certificate expires ' : 'Certificate expired ', when(row.expires)];
  return note(tone === 'good' ? text : status({ tone, text: h('span', text) }));
}

export function secretsView({ filter, matches }) {
  const names = (rows, keys = []) => keys.map((key) => rows.get(key)?.name);
  const rows = !filter ? secrets() : secrets().filter((secret) => matches(
    secret.name, kind(secret), renewalWords(secret), secret.zones?.map((zone) => `zone:${zone}`),
    names(tables.services, secret.services), names(tables.nodes, secret.nodes)));
  const nothing = filter
    ? noMatch(filter)
    : empty('secrets', cluster().limits?.secrets ? 'Your role shows no secrets' : 'No secrets yet');
  const all = (secret) => ({ most: 4, to: href('secrets', secret.key) });
  return {
    title: 'Secrets',
    summary: 'The oldest value comes first. The dashboard never reads a value.',
    search: 'Filter by secret, service or node',
    found: rows.length,
    body: [limits('secrets'), h('div.panel', !rows.length ? nothing : table('Secrets', rows, [
      { title: 'Secret', cell: title },
      { title: 'Age', width: 'medium', cell: (secret) => [age(secret), certificate(secret)] },
      { title: 'Renewal', cell: renewal },
      { title: 'Zones', width: 'narrow', cell: zones },
      { title: 'Services', cell: (secret) => several(users(secret), serviceLink, all(secret)) },
      { title: 'Nodes', width: 'narrow', cell: (secret) => [several(holders(secret), nodeLink, all(secret)), past(secret)] },
    ]))],
  };
}

export function secretView({ id }) {
  const secret = tables.secrets.get(id);
  if (!secret) return gone('secret');
  const [services, nodes] = [users(secret), holders(secret)];
  return {
    title: secret.name,
    summary: `${kind(secret)}, ${version(secret)}`,
    body: h('div.split',
      h('div.stack',
        panel('Services that use it', !services.length ? h('p.padded.muted', 'None') : table('Services', services, [
          { title: 'Service', cell: serviceLink },
          { title: 'Zone', cell: (service) => tag(service.zone) },
          { title: 'State', cell: (service) => status(serviceState(service)) },
        ])),
        panel('Nodes that have it', !nodes.length ? h('p.padded.muted', 'None') : table('Nodes', nodes, [
          { title: 'Node', cell: nodeLink },
          { title: 'Zone', cell: (node) => tag(node.zone) },
          { title: 'Exposure', cell: (node) => onward(href('theft', node.key), 'If it were stolen') },
        ]), past(secret))),
      h('div.stack',
        panel('Details', facts([
          ['Age', [age(secret), certificate(secret)]],
          ['Renewal', renewal(secret)],
          ['Zones', zones(secret)],
          ['ID', h('code', id)],
        ])),
        secret.step && panel('New value', h('div.padded', step(secret.step))))),
  };
}
