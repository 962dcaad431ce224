// The small parts that the views share. parts.css has their looks.

import { colourOf } from './colours.js';
import { h } from './dom.js';
import { icon } from './icons.js';
import { cluster } from './model.js';
import { href } from './route.js';
import { date, number, relative, sentence } from './words.js';

// A line may end after a separator in a name, but not before the number in "web.1" or "10.0.0.1".
const JOINTS = /(?<=[_/=@.,:])(?=\p{L})/u;
const LONGEST = 300; // A longer text gets no joints, because each joint costs an element.

const jointed = (text) => text.split(JOINTS).map((part, i) => [i > 0 && h('wbr'), part]);

// whole shows a word that moves to the next line in one piece, unless it is longer than a line.
export const whole = (word) => h('span.whole', jointed(word));

// name shows what a user typed. Text that runs from right to left does not affect its neighbours.
export function name(text) {
  const typed = String(text ?? '');
  if (typed.length > LONGEST || !JOINTS.test(typed)) return h('bdi', typed);
  if (!typed.includes(' ')) return h('bdi', jointed(typed));
  return h('bdi', typed.split(/( )/).map((word) => (JOINTS.test(word) ? whole(word) : word)));
}

// unseen is a text for screen readers only.
export const unseen = (text) => h('span.unseen', text);

export const muted = (...content) => h('span.muted', content);

// note is a second, quieter line.
export const note = (...content) => h('div.note', content);

export const status = ({ tone, text }) => h('span.status', { class: tone }, icon(tone), text);

// mark is a status of which only the icon is seen.
export const mark = ({ tone, text }) => h('span.status', { class: tone, title: text }, icon(tone), unseen(text));

export const tag = (text) => h('span.tag', name(text));

export const when = (time) => h('time', { datetime: new Date(time).toISOString(), title: date(time) }, relative(time));

export const nodeLink = (node) => h('a', { key: node.key, href: href('nodes', node.key) }, name(node.name));

export const serviceLink = ({ key, name: text }) =>
  h('a.service', { key, class: colourOf(key), href: href('services', key) }, name(text));

export const secretLink = (secret) =>
  h('a', { key: secret.key, href: href('secrets', secret.key) }, name(secret.name));

export const stackLink = (stack) => h('a', { href: href('stacks', stack) }, name(stack));

export const onward = (to, text) => h('a.onward', { href: to }, text, icon('arrow'));

// several shows the first rows of a list, and counts the others. `to` is where all rows are shown.
export function several(rows, draw, { most = 6, to, none = 'None' } = {}) {
  if (!rows.length) return muted(none);
  const more = rows.length > most && `and ${number(rows.length - most)} more`;
  return h('ul.several',
    rows.slice(0, most).map((row) => h('li', { key: row.key }, draw(row))),
    more && h('li.muted', to ? h('a', { href: to }, more) : more));
}

// meter repeats as a bar what the text beside it says.
export const meter = (value, max, tone) =>
  h('progress', { class: tone, value: Math.min(value, max), max: max || 1, 'aria-hidden': 'true' });

// prose shows a message that has commands between backticks. It is not for a message that quotes a
// user or a node, whose backticks would then pass for advice from Warden.
export const prose = (text) => text.split('`').map((part, i) => (i % 2 ? h('code', part) : part));

// figure is a large number with a label, and with a total if `of` is given. `to` makes it a link.
export const figure = (label, value, { of, tone, to } = {}) => h(to ? 'a.figure' : 'div.figure',
  { key: label, href: to },
  muted(label),
  h('span', h('b', number(value)), of !== undefined && ` of ${number(of)}`),
  tone && meter(value, of, tone));

export const panel = (title, content, aside) =>
  h('section.panel', { key: title }, h('header', h('h2', title), aside), content);

// facts shows pairs of a term and a value, and leaves out the pairs without a value.
export const facts = (pairs) => h('dl.facts',
  pairs.filter(([, value]) => value).map(([term, value]) => h('div', { key: term }, h('dt', term), h('dd', value))));

export const empty = (symbol, title, ...content) =>
  h('div.empty', { class: symbol === 'good' && symbol }, icon(symbol), h('p.strong', title), content);

export const noMatch = (filter) =>
  empty('search', 'Nothing matches the filter', h('p', 'No entry of this view contains “', name(filter), '”.'));

// remarks says what is missing from a panel. The texts may quote a node.
export const remarks = (texts) =>
  h('div.remarks', { role: 'status' }, texts.map((text) => h('p', icon('warn'), name(text))));

// gone stands in for an object that a link names, but that has no row.
export const gone = (kind) => ({
  title: `No such ${kind}`,
  body: h('div.panel', empty('info', `This ${kind} is not in the cluster`,
    h('p', 'It was removed, or your role does not show it.'))),
});

// limits says which of these sections the operator's role sees in part or not at all.
export const limits = (...sections) => sections.map((section) => limit(cluster().limits?.[section]));

export const limit = (text) => text && h('p.notice', icon('lock'), h('span', prose(sentence(text))));
