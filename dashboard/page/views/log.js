// The end of a service's log. Each read leaves a record in the audit log, so the page reads the log
// only after a click.

import { ask, failure, kept } from '../answers.js';
import { post } from '../connection.js';
import { h } from '../dom.js';
import { muted, name, panel, remarks, unseen } from '../parts.js';
import { redraw } from '../redraw.js';
import { clock, date, day, sentence } from '../words.js';

export function logPanel(service) {
  const question = kept('log');
  if (service.logHidden) {
    question.answer = null;
    return panel('Log', h('p.padded.muted', 'Your role may not read the logs of this service.'));
  }
  const { answer, error, busy } = question;
  const onclick = () => {
    if (!question.busy) ask(question, post(`api/log?${new URLSearchParams({ service: service.key })}`));
    redraw();
  };
  const label = answer ? 'Read again' : 'Show the last lines';
  return panel('Log', [
    remarks(error ? [failure(error)] : answer?.notices?.map(sentence) ?? []),
    answer ? lines(question) : h('p.padded.muted', 'Reading the log adds a record to the audit log.'),
  ], h('div.line',
    answer && muted(`Read at ${clock(answer.read)}`),
    h('button.action', { type: 'button', 'aria-disabled': busy && 'true', onclick }, busy ? 'Reading…' : label)));
}

function lines(question) {
  const { answer } = question;
  if (!answer.lines) return h('p.padded.muted', 'The tasks have printed nothing.');
  // Each answer is shown from its end.
  const after = (element) => {
    if (question.scrolled !== answer) element.scrollTop = element.scrollHeight;
    question.scrolled = answer;
  };
  return h('ol.log', { tabindex: 0, 'aria-label': 'The last lines of the log', after },
    answer.lines.map(({ time, task, stderr, text = '' }, i) => h('li', { class: stderr && 'stderr' },
      day(time) !== day(answer.lines[i - 1]?.time ?? answer.read) && h('span.day', day(time)),
      h('time', { title: date(time) }, clock(time)),
      h('span.writer', { title: task }, name(task ?? 'new task')),
      h('span.printed', stderr && unseen('Standard error: '), h('bdi', plain(text))))));
}

// plain removes colour codes and a final carriage return, and expands tabs. Other control
// characters become escapes, as in every text of the page.
const plain = (text) => text.replace(/\x1b\[[\d;]*m|\r$/g, '').replaceAll('\t', '    ');
