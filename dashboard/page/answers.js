// The requests that views send to wardenctl in addition to the stream. Their answers are kept until
// the operator leaves the view.

import { get, link } from './connection.js';
import { redraw } from './redraw.js';
import { route } from './route.js';
import { sentence } from './words.js';

let visit = {};

// kept returns an object in which the current view stores its state about a subject. The object is
// dropped when another view is drawn, or when the page has lost its rows.
export const kept = (subject) => (visit.subjects[subject] ??= {});

// beginDrawing is called before each drawing. hasRows is false for a page without data.
export function beginDrawing(hasRows) {
  const { view, id } = route();
  if (!hasRows || visit.view !== view || visit.id !== id) visit = { view: hasRows && view, id, subjects: {} };
}

// ask sets question.busy until the request has ended, and then question.answer or question.error.
export function ask(question, request) {
  question.busy = true;
  return request
    .then((answer) => Object.assign(question, { answer, error: null }), (error) => Object.assign(question, { error }))
    .finally(() => {
      question.busy = false;
      redraw();
    });
}

// current returns { answer, error } for a path that wardenctl answers from its copy of the records.
// Each line of the stream brings a new `link`, and the question is then asked again.
export function current(path) {
  const question = kept(path);
  if (!question.busy && question.link !== link && link.state !== 'disconnected') {
    question.link = link;
    ask(question, get(path));
  }
  return question;
}

export const failure = (error) => (error.status ? sentence(error.message) : 'wardenctl does not answer.');
