// The nodes by zone: a card for each node, and in the card a tile for each task.

import { blocks } from '../blocks.js';
import { colourOf } from '../colours.js';
import { h } from '../dom.js';
import { icon } from '../icons.js';
import { nodesIn, tables, tasksOn, zones } from '../model.js';
import { empty, limits, muted, name, noMatch, nodeLink, note, status, tag, unseen } from '../parts.js';
import { href } from '../route.js';
import { nodeRole, nodeState, taskState } from '../states.js';
import { count, number } from '../words.js';
import { cell } from './cell.js';
import { taskName } from './tasks.js';

const MOST_CARDS = 18; // A zone with more nodes is drawn densely.
const MOST_TILES = 12;

// A task without a node waits either for a node that fits, or for the end of its restart delay.
const QUEUES = [
  { state: 'pending', title: 'Waiting for a node' },
  { state: 'restarting', title: 'Restarting after a failure' },
  { state: 'resting', title: 'Waiting for the next run' },
];
const queueOf = (task) => QUEUES.find(({ state }) => state === task.state) ?? QUEUES[0];

export function nodesView({ filter, matches }) {
  const waiting = Map.groupBy(tasksOn(''), (task) => tables.services.get(task.service)?.zone);
  const shown = zones()
    .map((zone) => select(zone, waiting.get(zone.name) ?? [], matches))
    .filter(({ cards, queue }) => cards.length || queue.length);
  const nothing = filter ? noMatch(filter) : empty('nodes', 'Your zones have no nodes');
  const vacant = filter ? [] : zones().filter((zone) => !shown.some(({ key }) => key === zone.key));
  return {
    title: 'Nodes',
    summary: `${count(tables.nodes.size, 'node')} with ${count(tables.tasks.size - tasksOn('').length, 'task')}. ` +
      'Each task has the colour of its service.',
    search: 'Filter by node, service or label',
    found: shown.reduce((total, { cards, queue }) => total + cards.length + queue.length, 0),
    body: [
      limits('zones'),
      shown.length
        ? blocks({ name: 'zones', selector: 'div.zones', items: shown, draw: zoneBox, itemHeight: 200 })
        : h('div.panel', nothing),
      vacant.length > 0 && note('Zones without nodes: ', vacant.map((zone, i) => [i > 0 && ', ', name(zone.name)])),
    ],
  };
}

// select returns what the filter leaves of a zone. A node that matches keeps all its tasks. Any
// other node is shown with its tasks that match.
function select(zone, waiting, matches) {
  const tasksFor = (words, tasks) => tasks.filter((task) => matches(words, taskName(task), taskState(task).text));
  const cards = nodesIn(zone.name).flatMap((node) => {
    const labels = Object.entries(node.labels ?? {}).map((pair) => pair.join('='));
    const words = [
      node.name, `zone:${zone.name}`, node.role, nodeRole(node), nodeState(node).text, node.address, labels,
    ];
    if (matches(words)) return [{ node, tasks: tasksOn(node.key) }];
    const tasks = tasksFor(words, tasksOn(node.key));
    return tasks.length ? [{ node, tasks }] : [];
  });
  return { key: zone.key, zone, cards, queue: tasksFor(`zone:${zone.name}`, waiting) };
}

function zoneBox({ key, zone, cards, queue }) {
  const dense = cards.length > MOST_CARDS;
  const tasks = cards.reduce((total, card) => total + card.tasks.length, 0);
  const unwell = cards.filter(({ node }) => node.state !== 'ready').length;
  const queues = QUEUES.map((kind) => [kind, queue.filter((task) => queueOf(task) === kind)]).filter(([, some]) => some.length);
  const width = Math.min(cards.length + queues.length, 6);
  return h('section.zone', { key, class: `width-${width}` },
    h('header',
      h('h2', icon('zone'), unseen('Zone '), name(zone.name)),
      zone.guarded && tag('guarded'),
      muted(`${count(cards.length, 'node')} · ${count(tasks, 'task')}`),
      dense && unwell > 0 && status({ tone: 'bad', text: `${number(unwell)} not ready` })),
    h('div.cards', !dense && cards.map(card), queues.map(queueCard)),
    dense && blocks({ name: `zone ${key}`, selector: 'div.cells', items: cards, draw: cell, itemHeight: 9 }));
}

function card({ node, tasks }) {
  const state = nodeState(node);
  return h('article.card', { key: node.key, class: state.tone },
    h('header', h('h3', nodeLink(node)), h('div.line', muted(nodeRole(node)), status(state))),
    tasks.length ? tiles(tasks, href('nodes', node.key)) : note('No tasks'));
}

function queueCard([{ state, title }, tasks]) {
  return h('article.card.queue', { key: state },
    h('header', h('h3', title), h('div.line', muted(count(tasks.length, 'task')))),
    tiles(tasks, href('services', '', state)));
}

function tiles(tasks, all) {
  return h('ul.tiles',
    tasks.slice(0, MOST_TILES).map(tile),
    tasks.length > MOST_TILES && h('li.note', h('a', { href: all }, `and ${number(tasks.length - MOST_TILES)} more`)));
}

function tile(task) {
  const state = taskState(task);
  const runs = state.tone === 'good';
  const remark = runs ? task.outdated && 'Old version' : state.text;
  const looks = `${colourOf(task.service)} ${runs ? '' : 'hollow'}`;
  return h('li', { key: task.key },
    h('a.tile', { class: looks, href: href('services', task.service), title: task.why },
      name(taskName(task)),
      remark ? h('span.remark', !runs && icon(state.tone), remark) : unseen(state.text)));
}
