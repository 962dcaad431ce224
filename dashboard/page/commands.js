// Findings, the steps that mend them, and commands with a button that copies them.

import { announce } from './announce.js';
import { h, visible } from './dom.js';
import { icon } from './icons.js';
import { tables } from './model.js';
import { mark, name, nodeLink, prose, serviceLink, whole } from './parts.js';
import { redraw } from './redraw.js';
import { capital } from './words.js';

// copied is the command that was copied in the last two seconds.
let copied = null;
let timer;

export function command(text) {
  const done = copied === text;
  const onclick = (event) => copy(text, event.currentTarget.previousSibling);
  return h('div.command',
    // Each word is a box, so that no line ends at the hyphen of a flag.
    h('code', text.split(' ').map((word, i) => [i > 0 && ' ', whole(word)])),
    h('button', { type: 'button', 'aria-label': `Copy ${text}`, onclick },
      icon(done ? 'check' : 'copy'), done ? 'Copied' : 'Copy'));
}

async function copy(text, shown) {
  try {
    // The clipboard gets exactly what the operator sees, so no control character reaches a
    // terminal.
    await navigator.clipboard.writeText(visible(text));
  } catch {
    getSelection().selectAllChildren(shown);
    announce('The browser forbids copying. The command is selected.');
    return;
  }
  copied = text;
  announce('Copied');
  redraw();
  clearTimeout(timer);
  timer = setTimeout(() => {
    copied = null;
    announce('');
    redraw();
  }, 2000);
}

export const step = ({ text, command: line }) =>
  h('div.step', text && h('p', prose(text)), line && command(line));

const LEVELS = {
  unwell: { tone: 'bad', text: 'Problem' },
  warning: { tone: 'warn', text: 'Warning' },
  note: { tone: 'info', text: 'Note' },
};

// A finding's text has the form "what is wrong: why".
export function finding({ key, level, text, steps = [], node, service }) {
  const [ofNode, ofService] = [tables.nodes.get(node), tables.services.get(service)];
  const [, what, why] = text.match(/^(.*?)(?:: (.*))?$/s);
  const startsWithName = ofNode && what.startsWith(`${ofNode.name} `);
  return h('article.finding', { key },
    mark(LEVELS[level]),
    h('div',
      h('div.subject',
        h('h3', name(startsWithName ? what : capital(what))),
        ofNode && nodeLink(ofNode),
        ofService && serviceLink(ofService)),
      why && h('p', name(why)),
      steps.map(step)));
}
