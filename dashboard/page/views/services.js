// The table of services. The view of one service shares its cells.

import { command } from '../commands.js';
import { h } from '../dom.js';
import { services } from '../model.js';
import { empty, limits, meter, muted, name, noMatch, note, serviceLink, several, status, tag } from '../parts.js';
import { serviceState } from '../states.js';
import { table } from '../table.js';
import { count, number } from '../words.js';
import { roundsNotes } from './rounds.js';

export function servicesView({ filter, matches }) {
  const rows = services().filter((service) => matches(
    service.name, `zone:${service.zone}`, service.stack, service.image, service.mode, serviceState(service).text,
    service.ports?.map(portText), service.waits?.map((wait) => [wait.state, wait.why])));
  const nothing = filter
    ? noMatch(filter)
    : empty('services', 'No services yet', h('p', 'Create one, and it appears here.'),
      command('wardenctl service create --help'));
  return {
    title: 'Services',
    summary: `${count(services().length, 'service')}, with their replicas, ports and updates.`,
    search: 'Filter services',
    found: rows.length,
    body: [limits('zones'), h('div.panel', rows.length ? servicesTable(rows) : nothing)],
  };
}

export const servicesTable = (rows) => table('Services', rows, [
  { title: 'Service', cell: (service) => [serviceLink(service), note(name(shortImage(service.image)))] },
  { title: 'Zone', width: 'narrow', cell: (service) => tag(service.zone) },
  { title: 'Replicas', width: 'narrow', cell: replicas },
  { title: 'Ports', width: 'medium', cell: (service) => ports(service, 3) },
  { title: 'State', width: 'wide', cell: state },
]);

const state = (service) =>
  [status(serviceState(service)), roundsNotes(service), progress(service), waits(service, 2)];

const shortImage = (image) => image.replace(/(@sha256:[0-9a-f]{12})[0-9a-f]{52}$/, '$1…');

export function replicas({ running = 0, done = 0, wanted = 0, mode, rounds }) {
  if (rounds && !wanted) return muted('None now');
  const have = mode.endsWith('job') ? done : running + done;
  return h('div.gauge',
    h('span', `${number(have)} of ${number(wanted)}`,
      mode !== 'replicated' && muted(` ${mode.replace('replicated ', '')}`)),
    meter(have, wanted, have < wanted ? 'warn' : 'good'));
}

const portText = ({ published, target, protocol, mode }) =>
  `${published || 'any'} → ${target}/${protocol}${mode === 'host' ? ' (host)' : ''}`;

export const ports = (service, most) => several(service.ports ?? [], (port) => h('code', portText(port)), { most });

// progress says how far the service's update has come.
export function progress({ update }) {
  if (!update) return null;
  const { updated = 0, total, paused, message } = update;
  return [
    total > 0 && update.state !== 'rollback completed' && h('div.gauge.long',
      note(`${number(updated)} of ${count(total, 'task')} updated`), meter(updated, total, paused ? 'warn' : 'busy')),
    message && note(name(message)),
  ];
}

// waits says why tasks of the service do not run.
export function waits({ waits: all = [] }, most) {
  return [
    all.slice(0, most).map(({ tasks, state, why }) =>
      note(`${count(tasks, 'task')} ${state}`, why && [': ', name(why)])),
    all.length > most && note(`and ${count(all.length - most, 'more reason')}`),
  ];
}
