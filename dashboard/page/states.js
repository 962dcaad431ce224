// What the page calls the state of each kind of row. A state is { tone, text }. The tone is 'good',
// 'busy', 'idle', 'warn' or 'bad', and chooses both a colour and an icon.

import { now } from './model.js';
import { capital, number } from './words.js';

const state = (tone, text) => ({ tone, text });

export function nodeState(node) {
  if (node.lock === 'locked') return state('bad', 'Locked');
  if (node.state === 'down') return state('bad', 'Down');
  if (node.state === 'waiting') return state('warn', 'Waits for upgrade');
  if (node.state !== 'ready') return state('warn', capital(node.state));
  if (node.availability === 'drain') return state('idle', 'Drained');
  if (node.availability === 'pause') return state('idle', 'Paused');
  return state('good', 'Ready');
}

export const nodeRole = (node) => (node.leader ? 'Leader' : capital(node.role));

const LOCKS = new Map([
  ['off', state('idle', 'No autolock')],
  ['unlocked', state('good', 'Unlocked')],
  ['resealing', state('busy', 'Resealing')],
  ['old-key', state('warn', 'Old unlock key')],
  ['locked', state('bad', 'Locked')],
  ['silent', state('bad', 'Locked or down')],
]);

export const lockState = (manager) => LOCKS.get(manager.lock) ?? nodeState(manager);

// Without autolock, a manager's lock says nothing about its health.
export const managerState = (manager) =>
  (manager.lock === 'off' ? nodeState({ state: manager.state }) : lockState(manager));

export function taskState(task) {
  if (task.stopping) return state('idle', 'Stopping');
  if (task.state === 'running') return state('good', 'Running');
  if (['complete', 'shutdown', 'resting'].includes(task.state)) return state('idle', capital(task.state));
  if (['failed', 'rejected', 'orphaned', 'restarting'].includes(task.state)) return state('bad', capital(task.state));
  return state(task.node && task.state !== 'unknown' ? 'busy' : 'warn', capital(task.state));
}

export function roundsState({ failures, heldBy, running, suspended }) {
  if (suspended) return state('idle', 'Suspended');
  if (failures) return state('bad', failures > 1 ? `${number(failures)} rounds failed` : 'Round failed');
  if (heldBy) return state('warn', 'Round held up');
  return running ? state('busy', 'Round in progress') : state('good', 'Between rounds');
}

export function serviceState({ update, rounds, waits, mode, wanted = 0, running = 0, done = 0 }) {
  // The tasks of an open round are judged like those of any other job.
  if (rounds && (rounds.failures || !wanted)) return roundsState(rounds);
  const undone = update?.state === 'rollback completed';
  if (update && !undone) return state(update.paused ? 'warn' : 'busy', capital(update.state));
  if (done && done >= wanted) return state('good', 'Complete');
  if (!wanted) return state('idle', mode === 'container' ? 'Stopped' : 'No tasks');
  if (running + done >= wanted) return state('good', undone ? 'Running after a rollback' : 'Running');
  if (!waits?.some((wait) => wait.why)) return state('busy', mode.endsWith('job') ? 'In progress' : 'Starting');
  if (running) return state('warn', 'Degraded');
  return state('bad', waits.some((wait) => wait.state === 'restarting') ? 'Keeps failing' : 'Not running');
}

export function volumeState(volume, node) {
  if (volume.state === 'lost') return state('bad', 'Lost');
  if (volume.state === 'removing') return state('busy', 'Being removed');
  if (node?.state === 'down') return state('bad', 'Its node is down');
  if (volume.state === 'copying') return state('busy', 'Being copied');
  if (volume.state === 'claimed') return state('warn', 'Claimed');
  return volume.state === 'used' ? state('good', 'In use') : state('idle', 'Unused');
}

export function expiryState({ expires, warn, renews }) {
  if (expires <= now()) return state('bad', 'Expired');
  if (warn && warn <= now()) return state('warn', renews ? 'Renewal is late' : 'Expires soon');
  return state('good', renews ? 'Renews itself' : 'Valid');
}
