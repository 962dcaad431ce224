// The table of tasks, for the views of one node and of one service.

import { tables } from '../model.js';
import { empty, muted, name, nodeLink, note, panel, serviceLink, status } from '../parts.js';
import { taskState } from '../states.js';
import { table } from '../table.js';
import { number } from '../words.js';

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

export function tasksPanel(tasks, { withNodes }) {
  const columns = [
    { title: 'Task', cell: title },
    withNodes && { title: 'Node', cell: place },
    { title: 'State', cell: state },
  ];
  return panel('Tasks',
    tasks.length ? table('Tasks', tasks, columns.filter(Boolean)) : empty('services', 'No tasks'),
    muted(number(tasks.length)));
}
