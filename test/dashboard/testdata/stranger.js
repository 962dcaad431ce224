// Runs in a page of another origin, and returns what that page can read of the dashboard. The page
// even has an unused code and a valid session.
async (origin, code, session) => {
  const read = [];
  const ask = async (method, path, bearer) => {
    try {
      const headers = bearer ? { Authorization: `Bearer ${bearer}` } : {};
      read.push(`${method} ${path}: ${(await fetch(origin + path, { method, headers })).status}`);
    } catch {
      // The browser has kept the answer from this page.
    }
  };
  await ask('GET', '/');
  await ask('GET', '/api/stream');
  await ask('GET', '/api/stream', session);
  await ask('POST', '/api/session', code);

  // If the page loaded in the frame, it would use up the code.
  const frame = Object.assign(document.createElement('iframe'), { src: `${origin}/#code=${code}` });
  await new Promise((loaded) => document.body.append(Object.assign(frame, { onload: loaded })));
  if (frame.contentDocument) read.push('the frame');
  return read;
}
