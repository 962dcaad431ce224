// One service.

import { finding } from '../commands.js';
import { h } from '../dom.js';
import { findingsAbout, secretsOf, tables, tasksOf, volumesOf } from '../model.js';
import { facts, gone, name, panel, secretLink, several, stackLink, status, when } from '../parts.js';
import { href } from '../route.js';
import { serviceState } from '../states.js';
import { capital } from '../words.js';
import { logPanel } from './log.js';
import { inbound, outbound, peers } from './reach.js';
import { roundsPanel } from './rounds.js';
import { ports, progress, replicas, waits } from './services.js';
import { endedPanel, tasksPanel } from './tasks.js';
import { usageColumns, usageFigures, usageOf } from './usage.js';

export function serviceView({ id }) {
  const service = tables.services.get(id);
  if (!service) return gone('service');
  const findings = findingsAbout(id);
  const { update } = service;
  const usage = usageOf(service);
  const volumes = [...new Set(volumesOf(id).map((volume) => volume.name))];
  return {
    title: service.name,
    badge: status(serviceState(service)),
    summary: [`${capital(service.mode)} in the zone `, name(service.zone)],
    body: [usageFigures(service, usage), h('div.split',
      h('div.stack',
        findings.length > 0 && panel('Needs attention', h('div.findings', findings.map(finding))),
        update && panel('Update', h('div.padded', h('p', capital(update.state)), progress(service)),
          update.started && h('span.muted', 'Started ', when(update.started))),
        service.rounds && roundsPanel(service),
        service.waits && panel('Why tasks wait', h('div.padded', waits(service, Infinity))),
        logPanel(service),
        tasksPanel(tasksOf(id), { withNodes: true, more: usageColumns(service, usage) }),
        endedPanel(service)),
      h('div.stack',
        panel('Details', facts([
          ['Replicas', replicas(service)],
          ['Image', name(service.image)],
          ['Stack', service.stack && stackLink(service.stack)],
          ['Ports', ports(service, 64)],
          ['Secrets', several(secretsOf(id), secretLink, { most: Infinity })],
          ['Volumes', several(volumes, (volume) => h('a', { href: href('volumes', '', volume) }, name(volume)))],
          ['ID', h('code', id)],
        ])),
        panel('Reachability', facts([
          ['Networks', peers(service, 100)],
          ['From outside', inbound(service)],
          ['To outside', outbound(service)],
        ]))))],
  };
}
