// The first view: the problems with their remedies, and a summary of the other views.

import { blocks } from '../blocks.js';
import { finding } from '../commands.js';
import { link } from '../connection.js';
import { h } from '../dom.js';
import * as model from '../model.js';
import { empty, figure, limits, muted, name, nodeLink, note, onward, panel, status, when } from '../parts.js';
import { href } from '../route.js';
import { expiryState, managerState, nodeRole, serviceState } from '../states.js';
import { capital, count, number } from '../words.js';
import { cell } from './cell.js';
import { expiryKind } from './expiry.js';

const MOST_ZONES = 6;
const MOST_NODES = 12;

export function overview() {
  const notes = model.findings().filter(({ level }) => level === 'note');
  const { zones, nodes, services } = model.tables;
  return {
    title: 'Overview',
    badge: status(verdict()),
    summary: `${count(services.size, 'service')} on ${count(nodes.size, 'node')} in ${count(zones.size, 'zone')}`,
    body: [
      limits('zones'),
      figures(),
      h('div.split',
        h('div.stack', attention(), zoneList(), quotas(), notes.length > 0 && panel('Notes', list('notes', notes))),
        h('div.stack', managers(), expiring(), activity())),
    ],
  };
}

function verdict() {
  const { length } = model.problems();
  const warned = model.warnings().length;
  if (length) return { tone: 'bad', text: count(length, 'problem') + (warned ? ` and ${count(warned, 'warning')}` : '') };
  if (link.state !== 'live') return { tone: 'warn', text: 'Health unknown' };
  return warned ? { tone: 'warn', text: count(warned, 'warning') } : { tone: 'good', text: 'Healthy' };
}

function figures() {
  const cluster = model.cluster();
  const nodes = model.nodes();
  const services = model.services();
  const sum = (field) => services.reduce((total, service) => total + (service[field] ?? 0), 0);
  const settled = services.filter((service) => ['good', 'idle'].includes(serviceState(service).tone));
  const part = (label, value, of, to) => figure(label, value, { of, to, tone: value < of ? 'warn' : 'good' });
  return h('div.figures',
    part('Nodes ready', nodes.filter((node) => node.state === 'ready').length, nodes.length, href('nodes')),
    cluster.managers > 0 &&
      part('Managers reachable', cluster.managersReachable ?? 0, cluster.managers, href('nodes', '', 'manager')),
    part('Services settled', settled.length, services.length, href('services')),
    part('Tasks running', sum('running'), sum('wanted') - sum('done'), href('services')));
}

const list = (label, items) => blocks({ name: label, selector: 'div.findings', items, draw: finding, itemHeight: 130 });

function attention() {
  const urgent = [...model.problems(), ...model.warnings()];
  const calm = link.state === 'live'
    ? empty('good', 'Nothing needs your attention',
      h('p', 'A problem would appear here, with the command that mends it.'))
    : empty('warn', 'The last update showed no problem');
  return panel('Needs attention', urgent.length ? list('urgent', urgent) : calm);
}

const entry = (key, left, right) => h('li', { key }, h('div', left), h('div.end', right));

// zoneList shows the first zones, each with its first nodes. Nodes that are not ready come first.
function zoneList() {
  const all = model.zones();
  return panel('Zones', all.slice(0, MOST_ZONES).map((zone) => {
    const nodes = model.nodesIn(zone.name);
    const first = nodes.toSorted((a, b) => (a.state === 'ready') - (b.state === 'ready')).slice(0, MOST_NODES);
    return h('div.strip', { key: zone.key },
      h('div',
        h('a', { href: href('nodes', '', `zone:${zone.name}`) }, name(zone.name)),
        note(count(nodes.length, 'node')),
        nodes.length > first.length && note(`${first.length} shown`)),
      h('div.cells', first.map((node) => cell({ node, tasks: model.tasksOn(node.key) }))));
  }), onward(href('nodes'), all.length > MOST_ZONES ? `All ${number(all.length)} zones` : 'All nodes'));
}

// quotas shows the use and the limits of each zone that has limits.
function quotas() {
  const limited = model.zones().filter((zone) => zone.quotas);
  const quota = ({ name: what, used, limit, near }) => {
    const text = `${what} ${used} of ${limit}`;
    return h('li', { key: what }, near ? status({ tone: 'warn', text }) : muted(text));
  };
  return limited.length > 0 && panel('Quotas', h('ul.entries', limited.map((zone) =>
    h('li', { key: zone.key }, h('div', name(zone.name)), h('ul.quotas', zone.quotas.map(quota))))));
}

function managers() {
  const all = model.nodes().filter((node) => node.role === 'manager');
  if (!all.length) return null;
  return panel('Managers', h('ul.entries', all.map((node) => entry(node.key,
    [nodeLink(node), ' ', node.leader && muted(nodeRole(node))],
    status(managerState(node))))),
  muted(model.cluster().autolock ? 'Autolock is on' : 'Autolock is off'));
}

function expiring() {
  const next = model.expiries().slice(0, 4);
  return next.length > 0 && panel('Expires next', h('ul.entries', next.map((row) => {
    const state = expiryState(row);
    return entry(row.key,
      [expiryKind(row), ' ', muted(name(row.name))],
      [when(row.expires), state.tone !== 'good' && note(status(state))]);
  })), onward(href('expiry'), 'All certificates'));
}

function activity() {
  const newest = model.audit().slice(0, 4);
  return newest.length > 0 && panel('Latest activity', h('ul.entries', newest.map((row) => entry(row.key,
    [capital(row.action), note(name(row.actor), row.objects && [' · ', name(row.objects[0])])],
    [muted(when(row.time)), row.refused && note(status({ tone: 'bad', text: 'Refused' }))]))),
  onward(href('audit'), 'Audit log'));
}
