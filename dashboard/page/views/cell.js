// The dense form of a node, for large zones and for the overview.

import { colourOf } from '../colours.js';
import { h } from '../dom.js';
import { mark, name, unseen } from '../parts.js';
import { href } from '../route.js';
import { nodeRole, nodeState, taskState } from '../states.js';
import { count, number } from '../words.js';
import { taskName } from './tasks.js';

const MOST_DOTS = 20;

// Each task is a dot in the colour of its service. The dot is hollow unless the task runs.
export function cell({ node, tasks }) {
  const state = nodeState(node);
  const idle = tasks.filter((task) => taskState(task).tone !== 'good').length;
  const dot = (task) => h('i', {
    class: `${colourOf(task.service)} ${taskState(task).tone === 'good' ? '' : 'hollow'}`,
    title: `${taskName(task)}: ${taskState(task).text}`,
  });
  return h('a.cell', { key: node.key, class: state.tone, title: node.name, href: href('nodes', node.key) },
    h('span.line', name(node.name), mark(state)),
    h('span.dots', { 'aria-hidden': 'true' },
      !tasks.length && (node.role === 'manager' ? nodeRole(node) : 'No tasks'),
      tasks.slice(0, MOST_DOTS).map(dot),
      tasks.length > MOST_DOTS && `+${number(tasks.length - MOST_DOTS)}`),
    unseen(`${count(tasks.length, 'task')}${idle ? `, ${number(idle)} not running` : ''}`));
}
