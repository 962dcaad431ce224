// The stacks, and one stack. A stack is the services and volumes that carry its name.

import { command, finding } from '../commands.js';
import { h } from '../dom.js';
import { compare, derived, findingsAbout, rowsOf, secretsOf, services, tables, volumes } from '../model.js';
import {
  empty, facts, gone, limits, muted, name, noMatch, panel, secretLink, serviceLink, several, stackLink, status, tag,
} from '../parts.js';
import { href } from '../route.js';
import { serviceState } from '../states.js';
import { table } from '../table.js';
import { count, number } from '../words.js';
import { replicas, servicesTable } from './services.js';
import { volumesTable } from './volumes.js';

const stacks = derived(() => [...Map.groupBy(services().filter((service) => service.stack), (service) => service.stack)]
  .map(([key, members]) => ({ key, services: members, zones: [...new Set(members.map(({ zone }) => zone))].sort(compare) }))
  .sort((a, b) => compare(a.key, b.key)));

function stackState(stack) {
  const tones = stack.services.map((service) => serviceState(service).tone);
  const unwell = tones.filter((tone) => ['bad', 'warn'].includes(tone)).length;
  if (unwell) {
    return { tone: tones.includes('bad') ? 'bad' : 'warn', text: `${number(unwell)} of ${count(tones.length, 'service')} unwell` };
  }
  if (tones.includes('busy')) return { tone: 'busy', text: 'Changing' };
  return tones.includes('good') ? { tone: 'good', text: 'Running' } : { tone: 'idle', text: 'No tasks' };
}

function tasks(stack) {
  const sum = (field) => stack.services.reduce((total, service) => total + (service[field] ?? 0), 0);
  return replicas({ mode: 'replicated', running: sum('running'), wanted: sum('wanted') - sum('done') });
}

export function stacksView({ filter, matches }) {
  const rows = stacks().filter((stack) => matches(
    stack.key, stack.zones.map((zone) => `zone:${zone}`), stack.services.map((service) => service.name), stackState(stack).text));
  const nothing = filter
    ? noMatch(filter)
    : empty('stacks', 'No stacks yet', h('p', 'Deploy a stack file, and it appears here.'), command('wardenctl stack deploy --help'));
  return {
    title: 'Stacks',
    summary: `${count(stacks().length, 'stack')}, with the services that were deployed together.`,
    search: 'Filter by stack or service',
    found: rows.length,
    body: [limits('zones'), h('div.panel', !rows.length ? nothing : table('Stacks', rows, [
      { title: 'Stack', width: 'medium', cell: (stack) => stackLink(stack.key) },
      { title: 'Zones', width: 'narrow', cell: (stack) => several(stack.zones, tag) },
      { title: 'Tasks', width: 'narrow', cell: tasks },
      { title: 'Services', width: 'wide', cell: (stack) => several(stack.services, serviceLink, { to: href('stacks', stack.key) }) },
      { title: 'State', cell: (stack) => status(stackState(stack)) },
    ]))],
  };
}

export function stackView({ id }) {
  const stack = stacks().find(({ key }) => key === id);
  if (!stack) return gone('stack');
  const keys = new Set(stack.services.map(({ key }) => key));
  const all = (of) => [...new Set(stack.services.flatMap(of))];
  const findings = all(({ key }) => findingsAbout(key));
  const data = volumes().filter((volume) => volume.stack === id || volume.services?.some((key) => keys.has(key)));
  const networks = rowsOf(tables.networks, all((service) => service.networks ?? []));
  return {
    title: id,
    badge: status(stackState(stack)),
    summary: [`Stack in the ${stack.zones.length > 1 ? 'zones' : 'zone'} `, name(stack.zones.join(', '))],
    body: [
      findings.length > 0 && panel('Needs attention', h('div.findings', findings.map(finding))),
      panel('Services', servicesTable(stack.services), muted(number(keys.size))),
      data.length > 0 && panel('Volumes', volumesTable(data), muted(number(data.length))),
      panel('Details', facts([
        ['Tasks', tasks(stack)],
        ['Networks', several(networks, (network) => tag(network.name), { most: Infinity })],
        ['Secrets', several(all(({ key }) => secretsOf(key)), secretLink, { most: Infinity })],
      ])),
    ],
  };
}
