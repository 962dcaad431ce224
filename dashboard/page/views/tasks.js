// The tables of tasks, for the views of one node and of one service.

import { current } from '../answers.js';
import { h } from '../dom.js';
import { tables } from '../model.js';
import { empty, muted, name, nodeLink, note, panel, serviceLink, status, when } from '../parts.js';
import { taskState } from '../states.js';
import { table } from '../table.js';
import { duration, number } from '../words.js';

export function taskName(task) {
  const service = tables.services.get(task.service)?.name ?? 'removed service';
  return task.slot ? `${service}.${task.slot}` : service;
}

const title = (task) => serviceLink({ key: task.service, name: taskName(task) });

function place(task) {
  const node = tables.nodes.get(task.node);
  return node ? nodeLink(node) : muted(task.node ? 'Not visible' : 'None yet');
}

const state = (task) => [
  status(taskState(task)),
  task.why && note(name(task.why)),
  task.outdated && note('Old version'),
];

export function tasksPanel(tasks, { withNodes, more = [] }) {
  const columns = [
    { title: 'Task', width: more.length ? 'broad' : null, cell: title },
    withNodes && { title: 'Node', cell: place },
    { title: 'State', width: more.length ? 'broad' : null, cell: state },
    ...more,
  ];
  return panel('Tasks',
    tasks.length ? table('Tasks', tasks, columns.filter(Boolean)) : empty('services', 'No tasks'),
    muted(number(tasks.length)));
}

// endedPanel shows the most recently ended tasks of a service.
export function endedPanel({ key }) {
  const { tasks, more } = current(`api/history?${new URLSearchParams({ service: key })}`).answer ?? {};
  const ran = ({ started, ended }) => note(started ? `Ran for ${duration(ended - started)}` : 'Never ran');
  return tasks && panel('Recently ended', table('Tasks that have ended', tasks, [
    { title: 'Task', cell: (task) => [name(taskName({ ...task, service: key })), note(h('code', task.key.slice(0, 12)))] },
    { title: 'Node', cell: (task) => (task.node ? place(task) : muted('None')) },
    { title: 'State', cell: state },
    { title: 'Ended', cell: (task) => [when(task.ended), ran(task)] },
  ]), muted(more ? `The last ${number(tasks.length)} of ${number(tasks.length + more)}` : number(tasks.length)));
}
