// What the page says about its connection: a status, a banner above old data, or a page of its own
// if there is no data.

import { command } from './commands.js';
import { link } from './connection.js';
import { h } from './dom.js';
import { icon } from './icons.js';
import { name, prose, status } from './parts.js';
import { date, sentence } from './words.js';

const NEW_ADDRESS = 'For a new address, press Enter in the terminal where `wardenctl dashboard` runs.';

// `title` is the heading of a page without data. `banner` is shown above old data. `about` is shown
// if wardenctl has sent no hint, and `last` is shown after the hint.
const STATES = {
  live: { tone: 'good', text: 'Live', title: 'Reading the cluster…' },
  connecting: { tone: 'busy', text: 'Connecting', title: 'Reading the cluster…' },
  stale: {
    tone: 'warn',
    text: 'Stale',
    title: 'The cluster does not answer',
    about: 'The page keeps trying.',
    banner: 'This data may be out of date.',
  },
  disconnected: {
    tone: 'bad',
    text: 'Offline',
    title: 'wardenctl does not answer',
    about: 'The page keeps trying. If the command has ended, run it again and open the new address.',
    banner: 'The page has lost its connection to wardenctl, and shows old data.',
    command: 'wardenctl dashboard',
  },
  denied: {
    tone: 'bad',
    text: 'No access',
    title: 'You have no access to this cluster',
    last: 'Reload the page to try again.',
  },
  spent: {
    tone: 'idle',
    text: 'Signed out',
    title: 'This address was used or has expired',
    about: 'An address opens the dashboard only once, and only for a short time. ' +
      `If somebody else may have opened this one, stop the command with Ctrl-C. ${NEW_ADDRESS}`,
  },
  'signed-out': {
    tone: 'idle',
    text: 'Signed out',
    title: 'This tab is not signed in',
    about: `Each tab needs a one-time address of its own. ${NEW_ADDRESS}`,
  },
};

export const linkStatus = () => status(STATES[link.state]);

const reasons = ({ about, last }) => [
  link.text && h('p', name(sentence(link.text))),
  [link.hint ?? about, last].map((text) => text && h('p', prose(sentence(text)))),
];

export function linkBanner() {
  const state = STATES[link.state];
  return state.banner && h('div.banner', { class: state.tone }, icon(state.tone),
    h('div',
      h('p.strong', state.banner, link.since && ` Last update: ${date(link.since)}.`),
      reasons(state)));
}

export function withoutData() {
  const state = STATES[link.state];
  return { title: state.title, body: h('div.reasons', reasons(state), state.command && command(state.command)) };
}
