// The connection to wardenctl: it trades the code of the one-time address for a session, and then
// follows the stream of updates. The session lives in this tab's sessionStorage and is no cookie,
// because browsers send cookies to every port of a host.

import { apply, clear, now } from './model.js';
import { redraw } from './redraw.js';

const SILENCE = 25_000; // wardenctl sends a heartbeat at least every 10 seconds.
const PATIENCE = 70_000; // wardenctl waits a minute for a manager.
const LONGEST_PAUSE = 5_000;

// link is { state, since, text, hint }. To the states in dashboard/wire.go, the page adds
// 'disconnected' (wardenctl does not answer), 'spent' (the code was refused) and 'signed-out' (the
// tab has no valid session).
export let link = { state: 'connecting' };

// The page sends tabSecret with the code. If the answer is lost, the page sends both again, and
// wardenctl returns the same session.
const tabSecret = storage((s) => s.getItem('tabSecret')) ?? crypto.randomUUID();

let session = null;
let attempts = new AbortController();

// connect starts anew, with the code of a one-time address if there is one.
export async function connect(code) {
  attempts.abort();
  const { signal } = (attempts = new AbortController());
  session ??= storage((s) => s.getItem('session'));
  // The page may load itself again before it has got a session for the code.
  code ??= storage((s) => s.getItem('code'));
  if (code) storage((s) => Object.assign(s, { code, tabSecret }));

  for (let pause = 250; !signal.aborted; pause = Math.min(2 * pause, LONGEST_PAUSE)) {
    try {
      if (code) await redeem(code, signal);
      code = null;
      storage((s) => s.removeItem('code'));
      if (!session) return setLink({ state: 'signed-out' });
      await follow(signal, () => { pause = 250; });
    } catch (error) {
      if (signal.aborted) return;
      if (error.status === 401) return signOut(code ? 'spent' : 'signed-out');
      const since = ['disconnected', 'stale'].includes(link.state) ? link.since : now();
      setLink({ state: 'disconnected', since, text: error.status && error.message, hint: error.hint });
    }
    await new Promise((resume) => setTimeout(resume, pause));
  }
}

// get and post return the answer to a request in the session. An error from wardenctl has a
// `status`.
export const get = (path) => answer('GET', path);
export const post = (path) => answer('POST', path);

async function answer(method, path) {
  return (await request(method, path, session, AbortSignal.timeout(PATIENCE))).json();
}

async function redeem(code, signal) {
  try {
    ({ session } = await (await request('POST', 'api/session', code, signal, { 'Warden-Tab-Secret': tabSecret })).json());
    storage((s) => s.setItem('session', session));
  } catch (error) {
    // A tab that has a session keeps it when it opens a used or expired address.
    if (error.status !== 401 || !session) throw error;
  }
}

// follow applies the lines of the stream. It throws when the stream ends or falls silent.
async function follow(signal, onLine) {
  const silence = new AbortController();
  let timer = setTimeout(() => silence.abort(), SILENCE);
  try {
    const response = await request('GET', 'api/stream', session, AbortSignal.any([signal, silence.signal]));
    for await (const line of lines(response.body)) {
      clearTimeout(timer);
      timer = setTimeout(() => silence.abort(), SILENCE);
      const update = JSON.parse(line);
      apply(update);
      setLink(update.link);
      onLine();
    }
    throw new Error('the stream has ended');
  } finally {
    clearTimeout(timer);
    silence.abort();
  }
}

async function* lines(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let start = '';
  for (let piece; !(piece = await reader.read()).done;) {
    const parts = piece.value.split('\n');
    parts[0] = start + parts[0];
    start = parts.pop();
    yield* parts;
  }
}

async function request(method, path, bearer, signal, headers) {
  const response = await fetch(path, { method, signal, headers: { ...headers, Authorization: `Bearer ${bearer}` } });
  if (response.ok) return response;
  const refusal = await response.json().catch(() => ({}));
  const error = new Error(refusal.error ?? `wardenctl answered with the status ${response.status}`);
  throw Object.assign(error, { status: response.status, hint: refusal.hint });
}

function signOut(state) {
  session = null;
  storage((s) => s.clear());
  clear();
  setLink({ state });
}

function setLink(next) {
  link = next;
  redraw();
}

// A browser may forbid storage. The session then lasts until the page is reloaded.
function storage(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}
