// Which services can call which: a matrix if the services are few, and a table for any number.

import { h } from '../dom.js';
import { icon } from '../icons.js';
import { membersOf, rowsOf, services, tables } from '../model.js';
import {
  empty, limits, muted, name, noMatch, note, panel, serviceLink, several, status, tag, unseen,
} from '../parts.js';
import { href } from '../route.js';
import { table } from '../table.js';
import { count } from '../words.js';
import { ports } from './services.js';

const MOST_IN_MATRIX = 16;

const WITHOUT_NETWORKS = new Map([['host', 'The host network'], ['bridge', "The Docker Engine's bridge"]]);

const networksOf = (service) => rowsOf(tables.networks, service.networks);
const isOpen = (service) => service.net === 'host' || Boolean(service.ports);

export function reachView({ filter, matches }) {
  const rows = services().filter((service) =>
    matches(service.name, `zone:${service.zone}`, service.networks?.map((key) => tables.networks.get(key)?.name)));
  const nothing = filter ? noMatch(filter) : empty('reach', 'No services yet');
  return {
    title: 'Reachability',
    summary: 'Services reach each other over the networks that they share, and at published ports.',
    search: 'Filter by service or network',
    found: rows.length,
    body: [limits('zones'), !rows.length ? h('div.panel', nothing) : [
      rows.length > 1 && rows.length <= MOST_IN_MATRIX && matrix(rows),
      panel('By service', table('Reachability by service', rows, [
        { title: 'Service', cell: (service) => [serviceLink(service), note(name(service.zone))] },
        { title: 'Shares a network with', width: 'wide', cell: (service) => peers(service, 6) },
        { title: 'From outside', cell: inbound },
        { title: 'To outside', cell: outbound },
      ]), rows.length > MOST_IN_MATRIX &&
        h('span.muted.roomy', `Filter down to ${count(MOST_IN_MATRIX, 'service')} for a matrix`)),
    ]],
  };
}

// peers lists the networks of a service, each with its other members.
export function peers(service, most) {
  const networks = networksOf(service);
  if (!networks.length) return muted(WITHOUT_NETWORKS.get(service.net) ?? 'In no network');
  return networks.map((network) => h('div.network', { key: network.key },
    tag(network.internal ? `${network.name} (internal)` : network.name),
    several(membersOf(network.key).filter((other) => other !== service), serviceLink,
      { most, to: href('reach', '', network.name), none: network.partial ? 'None in your zones' : 'No other service' }),
    network.partial && note('Services of other zones may be in this network.')));
}

export function inbound(service) {
  if (service.net === 'host') return status({ tone: 'warn', text: 'Any port (host network)' });
  return service.ports ? ports(service, 3) : muted('Closed');
}

// For a service with its own namespace, the first sentence only repeats the verdict.
export const outbound = ({ egress, listed, net, reach = [] }) => [
  listed ? LISTED.text : egress ? 'Allowed' : muted('Blocked'),
  reach.slice(net === 'own' ? 1 : 0).map((text) => note(text)),
];

// The ways in which a caller reaches a service.
const NETWORK = { kind: 'shared', symbol: 'check', text: 'Shared network' };
const NODE = { kind: 'shared', symbol: 'nodes', text: 'If on the same node' };
const PORT = { kind: 'port', symbol: 'port', text: 'Open ports only' };
const EGRESS = { kind: 'port', symbol: 'arrow', text: 'May call out' };
const LISTED = { kind: 'port', symbol: 'lock', text: 'Listed addresses only' };

// way follows the rules in docs/run/networks.md.
function way(from, to) {
  if (from.networks?.some((key) => to.networks?.includes(key))) return NETWORK;
  if (from.net === 'none') return null;
  // Tasks on the host network or on the bridge share the network of the nodes.
  if (from.net !== 'own' && (to.net === 'host' || to.net === 'bridge')) return NETWORK;
  if (from.net === 'host' && to.net === 'own' && from.zone === to.zone) return NODE;
  const atOwnNode = to.net === 'host' && from.zone === to.zone && tables.zones.get(from.zone)?.hostPorts;
  return (atOwnNode || (from.egress && to.ports)) && PORT;
}

const sign = ({ kind, symbol }) => h('span.way', { class: kind }, icon(symbol));

function matrix(rows) {
  const cell = (found) =>
    h('td', { title: found ? found.text : null }, found ? [sign(found), unseen(found.text)] : unseen('No'));
  const self = h('td.self', unseen('Itself'));
  const ways = [NETWORK, NODE, PORT, EGRESS, ...(rows.some((row) => row.listed) ? [LISTED] : [])];
  const legend = h('ul.several.muted', ways.map((one) => h('li.legend', sign(one), one.text)));
  return h('div.roomy', panel('Who can call whom',
    h('table.matrix', { 'aria-label': 'Callers in rows, and the services that they can call in columns' },
      h('thead', h('tr',
        h('th.muted', { scope: 'col' }, 'Caller ↓  Called →'),
        rows.map((to) => h('th', { key: to.key, scope: 'col', title: to.name }, name(to.name))),
        h('th.muted', { scope: 'col' }, h('span', 'Outside')))),
      h('tbody',
        rows.map((from) => h('tr', { key: from.key },
          h('th', { scope: 'row' }, serviceLink(from)),
          rows.map((to) => (to === from ? self : cell(way(from, to)))),
          cell(from.listed ? LISTED : from.egress && EGRESS))),
        h('tr', h('th.muted', { scope: 'row' }, 'Outside'), rows.map((to) => cell(isOpen(to) && PORT)), self))),
    legend));
}
