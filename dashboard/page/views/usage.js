// What the tasks of one service use. The page asks only while it shows that service.

import { ask, failure, kept } from '../answers.js';
import { get, link } from '../connection.js';
import { h } from '../dom.js';
import { muted, note, remarks } from '../parts.js';
import { redraw } from '../redraw.js';
import { bytes, count, number, sentence } from '../words.js';

const PERIOD = 2_000; // api.UsagePeriod
const REST_FACTOR = 5; // After a slow answer, the page waits this many times as long as the answer took.
const POINTS = 60;
const COUNTERS = ['cpu', 'diskRead', 'diskWritten', 'received', 'sent'];

// usageOf returns { tasks, totals, answer, error }, and asks for the next sample if one is due.
// `tasks` maps IDs to samples, and `totals` has the sums of the latest samples, oldest first.
export function usageOf(service) {
  const usage = kept('usage');
  usage.tasks ??= new Map();
  usage.totals ??= [];
  if (service.running && link.state === 'live' && !document.hidden && !usage.asked) {
    const began = performance.now();
    usage.asked = true;
    ask(usage, get(`api/usage?${new URLSearchParams({ service: service.key })}`)).then(() => {
      take(usage, usage.error ? {} : usage.answer.tasks ?? {});
      setTimeout(() => {
        usage.asked = false;
        redraw();
      }, Math.max(PERIOD, REST_FACTOR * (performance.now() - began)));
    });
  }
  return usage;
}

// take stores the new samples with the rates of their counters, per second. It appends the sums
// over all tasks to usage.totals.
function take(usage, samples) {
  const total = {};
  usage.tasks = new Map(Object.entries(samples).map(([id, sample]) => {
    const before = usage.tasks.get(id);
    const now = before?.read === sample.read ? before : { ...sample, ...rates(before, sample), counters: sample };
    for (const field of [...COUNTERS, 'memory']) {
      if (now[field] !== undefined) total[field] = (total[field] ?? 0) + now[field];
    }
    return [id, now];
  }));
  usage.totals = [...usage.totals.slice(1 - POINTS), total];
}

const rates = (before, sample) => Object.fromEntries(COUNTERS.map((field) => {
  const rate = 1000 * Math.max(0, sample[field] - before?.counters[field]) / (sample.read - before?.read);
  return [field, rate >= 0 ? rate : undefined];
}));

const percent = (nanos) => `${number(Number((nanos / 1e7).toFixed(1)))} %`;
const speed = (n) => `${bytes(Math.round(n))}/s`;

export function usageFigures(service, { tasks, totals, answer, error }) {
  // The figures stay while no task runs, so that a crash loop does not move the page.
  if (!service.running && !totals.length) return null;
  const total = totals.at(-1) ?? {};
  const samples = [...tasks.values()];
  const limit = samples.reduce((sum, sample) => sum + sample.limit, 0); // NaN if a task has none
  const both = (a, b, first, second) =>
    [h('span', `${speed(total[a] ?? 0)} ${first},`), ' ', h('span', `${speed(total[b] ?? 0)} ${second}`)];

  function figure(label, fields, format, detail) {
    const values = totals.map((sums) => fields.reduce((sum, field) => sum + sums[field], 0));
    const known = service.running && values.at(-1) >= 0;
    const awaited = !totals.length || samples.some(({ counters }) => counters[fields[0]] !== undefined);
    const unknown = awaited && !error ? 'Measuring…' : 'Not measured';
    return h('div.figure', { key: label },
      muted(label),
      h('b', known ? format(values.at(-1)) : '–'),
      note(service.running ? (known ? detail : unknown) : 'No task runs'),
      trend(values.filter((value) => value >= 0)));
  }

  const problems = error ? [failure(error)] : answer?.notices?.map(sentence) ?? [];
  return [
    h('div.figures.usage', { role: 'group', 'aria-label': 'What the tasks use together' },
      figure('CPU', ['cpu'], percent, '100 % is one core'),
      figure('Memory', ['memory'], bytes, limit ? `Limit ${bytes(limit)}` : 'No limit'),
      figure('Network', ['received', 'sent'], speed, both('received', 'sent', 'in', 'out')),
      figure('Disk', ['diskRead', 'diskWritten'], speed, both('diskRead', 'diskWritten', 'read', 'written'))),
    problems.length > 0 && h('div.panel', remarks(problems)),
  ];
}

// trend draws the values since the operator has opened the view, on a scale that starts at zero.
function trend(values) {
  const top = 1.1 * Math.max(...values) || 1;
  const points = values.map((value, i) => `${(100 * i / (values.length - 1)).toFixed(1)},${(19 - 18 * value / top).toFixed(1)}`);
  return h('svg.trend', { viewBox: '0 0 100 20', preserveAspectRatio: 'none', 'aria-hidden': 'true' },
    values.length > 1 && [h('polygon', { points: `0,20 ${points.join(' ')} 100,20` }), h('polyline', { points: points.join(' ') })]);
}

// usageColumns returns the CPU and memory columns for the table of the service's tasks.
export function usageColumns(service, { tasks }) {
  const cell = (draw) => (task) => (task.state === 'running' && draw(tasks.get(task.key) ?? {})) || muted('–');
  return !service.running ? [] : [
    { title: 'CPU', cell: cell(({ cpu, processes }) =>
      cpu >= 0 && [percent(cpu), processes >= 0 && note(count(processes, 'thread'))]) },
    { title: 'Memory', cell: cell(({ memory, limit, kills }) =>
      memory >= 0 && [bytes(memory), limit && note(`of ${bytes(limit)}`), kills && note(`${count(kills, 'kill')} for lack of memory`)]) },
  ];
}
