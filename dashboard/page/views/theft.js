// What the theft of a node would expose: a list to choose from, and the report on one node.

import { current, failure } from '../answers.js';
import { step } from '../commands.js';
import { h } from '../dom.js';
import { icon } from '../icons.js';
import { derived, nodes, rowsOf, secretsOn, tables, tasksOn, zones } from '../model.js';
import {
  empty, facts, figure, gone, limit, limits, muted, name, noMatch, nodeLink, note, onward, panel,
  secretLink, serviceLink, several, status, tag, when,
} from '../parts.js';
import { href } from '../route.js';
import { nodeRole } from '../states.js';
import { table } from '../table.js';
import { count, number } from '../words.js';

const hasAll = (node) => node.role === 'manager' || node.wasManager;
const weight = (node) => (hasAll(node) ? Number.MAX_SAFE_INTEGER : secretsOn(node.key).length);
const targets = derived(() => nodes().toSorted((a, b) => weight(b) - weight(a)));

export function targetsView({ filter, matches }) {
  const rows = targets().filter((node) =>
    matches(node.name, `zone:${node.zone}`, node.role, secretsOn(node.key).map((secret) => secret.name)));
  const nothing = filter ? noMatch(filter) : empty('nodes', 'Your zones have no nodes');
  const every = zones().some((zone) => zone.guarded) ? 'Every secret outside guarded zones' : 'Every secret';
  const held = (node) => (hasAll(node)
    ? status({ tone: 'warn', text: node.role === 'manager' ? every : `${every}, as a former manager` })
    : several(secretsOn(node.key), secretLink, { most: 4, to: href('theft', node.key) }));
  return {
    title: 'Exposure',
    summary: 'Choose a node to see what its theft would expose, and what to do then.',
    search: 'Filter by node or secret',
    found: rows.length,
    body: [limits('zones'), h('div.panel', !rows.length ? nothing : table('Nodes to choose from', rows, [
      { title: 'Node', cell: (node) => onward(href('theft', node.key), name(node.name)) },
      { title: 'Role', width: 'narrow', cell: nodeRole },
      { title: 'Zone', width: 'narrow', cell: (node) => tag(node.zone) },
      { title: 'Tasks', width: 'narrow', cell: (node) => number(tasksOn(node.key).length) },
      { title: 'Current secrets', width: 'wide', cell: held },
    ]))],
  };
}

export function theftView({ id }) {
  const node = tables.nodes.get(id);
  if (!node) return gone('node');
  const { answer: report, error } = current(`api/theft?${new URLSearchParams({ node: id })}`);
  const waiting = error
    ? empty('warn', 'The report is not available', h('p', failure(error)))
    : empty('busy', 'Reading the report…');
  return {
    title: `If ${node.name} were stolen`,
    summary: [nodeLink(node), ` is a ${node.role} in the zone `, name(node.zone)],
    body: report ? reportBody(report) : h('div.panel', waiting),
  };
}

function reportBody(report) {
  const tone = report.everything ? 'bad' : 'busy';
  const exposed = report.secrets?.filter((secret) => secret.current && !secret.removed).length ?? 0;
  const services = (keys) => several(rowsOf(tables.services, keys), serviceLink, { most: 100 });
  const names = (list = []) => several(list, tag, { most: 100 });
  return [
    h('div.banner', { class: tone }, icon('theft'), h('p', report.summary)),
    limit(report.limit),
    !report.everything && h('div.figures',
      figure('Secrets exposed', exposed, { of: tables.secrets.size }),
      figure('Services on the node', report.services?.length ?? 0, { of: tables.services.size }),
      figure('Other services reachable', report.reachable?.length ?? 0)),
    h('div.split',
      h('div.stack',
        secretsPanel(report.secrets ?? []),
        panel('What else the thief gets', facts([
          ['Services', services(report.services)],
          ['Reachable', services(report.reachable)],
          ['Networks', names(rowsOf(tables.networks, report.networks).map((network) => network.name))],
          ['Configs', names(report.configs)],
          ['Volumes', names(report.volumes)],
        ]))),
      report.steps && panel('What to do after a theft', h('ol.steps', report.steps.map((one) => h('li', step(one)))))),
  ];
}

function secretsPanel(secrets) {
  const versions = ({ versions: list, older }) =>
    [list ? list.join(', ') : 'All', older > 0 && note(`and ${count(older, 'deleted version')}`)];
  const value = ({ current: used, removed }) => {
    if (removed) return status({ tone: 'idle', text: 'Removed' });
    return status(used ? { tone: 'warn', text: 'Still in use' } : { tone: 'good', text: 'Rotated' });
  };
  const nothing = empty('secrets', 'This node has received none of the secrets that you can see');
  return panel('Secrets that the thief gets',
    !secrets.length ? nothing : table('Exposed secrets', secrets, [
      { title: 'Secret', cell: (secret) => [name(secret.name), secret.login && note('Registry login')] },
      { title: 'Versions', cell: versions },
      { title: 'First received', cell: (secret) => (secret.first ? when(secret.first) : muted('Not recorded')) },
      { title: 'Value', cell: value },
    ]), muted(number(secrets.length)));
}
