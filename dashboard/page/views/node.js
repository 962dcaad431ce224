// One node.

import { finding } from '../commands.js';
import { h } from '../dom.js';
import { findingsAbout, secretsOn, tables, tasksOn } from '../model.js';
import { facts, gone, name, note, onward, panel, prose, secretLink, several, status, tag } from '../parts.js';
import { href } from '../route.js';
import { lockState, nodeRole, nodeState } from '../states.js';
import { bytes, count } from '../words.js';
import { tasksPanel } from './tasks.js';

export function nodeView({ id }) {
  const node = tables.nodes.get(id);
  if (!node) return gone('node');
  const findings = findingsAbout(id);
  const labels = Object.entries(node.labels ?? {}).map((pair) => pair.join('='));
  const size = [node.cpus > 0 && count(node.cpus, 'CPU'), node.memory > 0 && bytes(node.memory)];
  return {
    title: node.name,
    badge: status(nodeState(node)),
    summary: [`${nodeRole(node)} in the zone `, name(node.zone)],
    body: h('div.split',
      h('div.stack',
        findings.length > 0 && panel('Needs attention', h('div.findings', findings.map(finding))),
        tasksPanel(tasksOn(id), { withNodes: false })),
      h('div.stack',
        panel('Details', facts([
          ['Message', node.message && name(node.message)],
          ['Lock', node.lock && [status(lockState(node)), node.lockText && note(prose(node.lockText))]],
          ['Address', node.address && name(node.address)],
          ['Platform', node.platform && name(node.platform)],
          ['Resources', size.filter(Boolean).join(', ')],
          ['Version', node.version && name(node.version)],
          ['Labels', several(labels, tag, { most: Infinity })],
          ['ID', h('code', id)],
        ])),
        panel(['ready', 'waiting'].includes(node.state) ? 'Secrets of its tasks' : 'Secrets that it may still have',
          h('div.padded', several(secretsOn(id), secretLink, { most: 30, to: href('theft', id) })),
          onward(href('theft', id), 'If it were stolen')))),
  };
}
