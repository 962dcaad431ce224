// One service.

import { finding } from '../commands.js';
import { h } from '../dom.js';
import { findingsAbout, secretsOf, tables, tasksOf } from '../model.js';
import { facts, gone, name, panel, secretLink, several, status, when } from '../parts.js';
import { serviceState } from '../states.js';
import { capital } from '../words.js';
import { inbound, outbound, peers } from './reach.js';
import { roundsPanel } from './rounds.js';
import { ports, progress, replicas, waits } from './services.js';
import { tasksPanel } from './tasks.js';

export function serviceView({ id }) {
  const service = tables.services.get(id);
  if (!service) return gone('service');
  const findings = findingsAbout(id);
  const { update } = service;
  return {
    title: service.name,
    badge: status(serviceState(service)),
    summary: [`${capital(service.mode)} in the zone `, name(service.zone)],
    body: h('div.split',
      h('div.stack',
        findings.length > 0 && panel('Needs attention', h('div.findings', findings.map(finding))),
        update && panel('Update', h('div.padded', h('p', capital(update.state)), progress(service)),
          update.started && h('span.muted', 'Started ', when(update.started))),
        service.rounds && roundsPanel(service),
        service.waits && panel('Why tasks wait', h('div.padded', waits(service, Infinity))),
        tasksPanel(tasksOf(id), { withNodes: true })),
      h('div.stack',
        panel('Details', facts([
          ['Replicas', replicas(service)],
          ['Image', name(service.image)],
          ['Stack', service.stack && name(service.stack)],
          ['Ports', ports(service, 64)],
          ['Secrets', several(secretsOf(id), secretLink, { most: Infinity })],
          ['ID', h('code', id)],
        ])),
        panel('Reachability', facts([
          ['Networks', peers(service, 100)],
          ['From outside', inbound(service)],
          ['To outside', outbound(service)],
        ])))),
  };
}
