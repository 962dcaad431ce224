// Numbers, times and sizes in English.

import { now } from './model.js';

const numbers = new Intl.NumberFormat('en');
const dates = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'short' });
const days = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium' });
const clocks = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' });

export const number = (n = 0) => numbers.format(n);

// count(2, 'node') is "2 nodes".
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? '' : 's'}`;

export const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);

// sentence makes a sentence of a message, unless the message starts with a program's name.
export function sentence(text) {
  const start = text.startsWith('warden') ? text : capital(text);
  return /[.!?]$/.test(text) ? start : `${start}.`;
}

// date, day and clock are in the browser's time zone.
export const date = (time) => dates.format(time);
export const day = (time) => days.format(time);
export const clock = (time) => clocks.format(time);

const MINUTE = 60_000;
export const DAY = 24 * 60 * MINUTE;

// Each unit is used from the given number of that unit on.
const UNITS = [['year', 365 * DAY, 2], ['day', DAY, 2], ['hour', 60 * MINUTE, 2], ['minute', MINUTE, 1]];

export function duration(ms) {
  const [unit, size] = UNITS.find(([, size, least]) => ms >= size * least) ?? [];
  return unit ? count(Math.round(ms / size), unit) : 'under a minute';
}

// relative returns "in 3 days" or "5 minutes ago".
export function relative(time) {
  const ahead = time - now();
  if (ahead > 0) return `in ${duration(ahead)}`;
  return -ahead < MINUTE ? 'just now' : `${duration(-ahead)} ago`;
}

export function bytes(n) {
  const power = Math.min(Math.floor(Math.log2(Math.max(n, 1)) / 10), 4);
  return `${number(Number((n / 1024 ** power).toFixed(1)))} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}
