// Takes the code of a one-time address, and connects. index.html runs this module first, so that
// wardenctl reads the cluster while the browser loads the views.

import { connect } from './connection.js';

// takeCode returns the code, and removes it from the address bar and from the browser's history.
function takeCode() {
  const code = location.hash.match(/^#code=([!-~]+)$/)?.[1];
  if (code) history.replaceState(null, '', '#/overview');
  return code;
}

connect(takeCode());

// A new address differs only in its fragment, so the browser does not load the page again.
addEventListener('hashchange', () => {
  const code = takeCode();
  if (code) connect(code);
});
