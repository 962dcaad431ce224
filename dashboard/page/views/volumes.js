// The volumes on the nodes, and those that services have lost.

import { h } from '../dom.js';
import { rowsOf, tables, volumes } from '../model.js';
import { empty, limits, muted, name, noMatch, nodeLink, note, serviceLink, several, status, tag, when } from '../parts.js';
import { volumeState } from '../states.js';
import { table } from '../table.js';
import { count, sentence } from '../words.js';

const users = (volume) => rowsOf(tables.services, volume.services);
const home = (volume) => tables.nodes.get(volume.node);
const state = (volume) => volumeState(volume, home(volume));

export function volumesView({ filter, matches }) {
  const rows = !filter ? volumes() : volumes().filter((volume) => matches(
    volume.name, `zone:${volume.zone}`, volume.stack, home(volume)?.name, state(volume).text, users(volume).map((user) => user.name)));
  const nothing = filter
    ? noMatch(filter)
    : empty('volumes', 'No volumes yet', h('p', 'A volume appears here when a task first mounts it.'));
  return {
    title: 'Volumes',
    summary: `${count(volumes().length, 'volume')}. Each one keeps its data on one node.`,
    search: 'Filter by volume, node or service',
    found: rows.length,
    body: [limits('zones'), h('div.panel', rows.length ? volumesTable(rows) : nothing)],
  };
}

const place = (volume) => (home(volume) ? nodeLink(home(volume)) : muted(volume.node ? 'Not visible' : 'None'));

function why(volume) {
  if (volume.state === 'claimed') return 'The node says that it has this volume, but the cluster has no record of it.';
  return volume.why && sentence(volume.why);
}

export const volumesTable = (rows) => table('Volumes', rows, [
  { title: 'Volume', cell: (volume) => [name(volume.name), volume.created && note('Created ', when(volume.created))] },
  { title: 'Zone', width: 'narrow', cell: (volume) => tag(volume.zone) },
  { title: 'Node', width: 'medium', cell: place },
  { title: 'Services', cell: (volume) => several(users(volume), serviceLink) },
  { title: 'State', cell: (volume) => [status(state(volume)), why(volume) && note(name(why(volume)))] },
]);
