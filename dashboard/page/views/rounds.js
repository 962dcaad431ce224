// The rounds of a job, and what renews a secret. The views of services and secrets share these.

import { h } from '../dom.js';
import { now, tables } from '../model.js';
import { facts, muted, name, note, panel, serviceLink, status, when } from '../parts.js';
import { roundsState } from '../states.js';
import { capital } from '../words.js';

const coming = (due) => (due > now() ? when(due) : 'now');

function next({ due, heldBy, running, suspended }, job) {
  if (suspended) return 'The job is scaled to 0';
  if (running) return 'A round is open';
  const others = heldBy?.filter((service) => service !== job);
  if (others?.length) return ['Waits for tasks of ', name(others.join(', ')), ' that have an older value'];
  if (heldBy) return 'Waits for a task of an earlier round';
  return due ? ['Next round ', coming(due)] : 'Next round on request';
}

// roundsNotes says why the last round of a job has failed, and what comes next.
export const roundsNotes = ({ rounds, name: job }) =>
  rounds && [rounds.why && note(name(rounds.why)), note(next(rounds, job))];

export const roundsPanel = ({ rounds, name: job }) => panel('Rounds', facts([
  ['Schedule', rounds.schedule ? name(capital(rounds.schedule)) : muted('None')],
  ['Last success', rounds.succeeded ? when(rounds.succeeded) : muted('None yet')],
  ['Last failure', rounds.why && name(rounds.why)],
  ['State', next(rounds, job)],
]));

const jobOf = (secret) => tables.services.get(secret.job);

// renewal says what gives a secret its next value. Only a round in trouble gets a status.
export function renewal(secret) {
  const job = jobOf(secret);
  if (secret.every) return [`Generated every ${secret.every}`, note('Next value ', coming(secret.due))];
  if (!job?.rounds) return muted('By hand');
  const state = roundsState(job.rounds);
  return [
    h('div', secret.seed ? 'Seed of ' : 'Made by ', serviceLink(job)),
    ['bad', 'warn'].includes(state.tone) && status(state),
    roundsNotes(job),
  ];
}

// renewalWords lets the filter find secrets by the state of their rounds.
export const renewalWords = (secret) => jobOf(secret)?.rounds && roundsState(jobOf(secret).rounds).text;
