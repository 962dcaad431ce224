// Draws the view that the URL's fragment names, and handles navigation and the filter.

import './start.js';
import { beginDrawing } from './answers.js';
import { forgetBlocks } from './blocks.js';
import { patch } from './dom.js';
import { drawFrame } from './frame.js';
import { withoutData } from './link.js';
import { cluster } from './model.js';
import { onRedraw, redraw } from './redraw.js';
import { matcher, route, setFilter } from './route.js';
import { viewNamed } from './views.js';

const filter = document.getElementById('filter');
const content = document.getElementById('view');
const heading = () => document.querySelector('h1');

// positions has the scroll position of each fragment, for the browser's Back button.
const positions = new Map();

function draw() {
  const at = route();
  const view = viewNamed(at.view);
  beginDrawing(Boolean(cluster()));
  const page = cluster() ? view.draw({ ...at, matches: matcher(at.filter) }) : withoutData();
  const focused = document.activeElement;

  drawFrame(view, page, at);
  patch(content, page.body);
  forgetBlocks();

  // A row that moves to another block gets new elements.
  if (!focused.isConnected) {
    const twin = focused.href && [...content.querySelectorAll('a')].find((a) => a.href === focused.href);
    (twin || heading()).focus({ preventScroll: true });
  }
}

addEventListener('hashchange', () => {
  if (history.state === null) positions.delete(location.hash); // A link was followed.
  history.replaceState('visited', '');
  const position = positions.get(location.hash) ?? 0;

  filter.value = route().filter;
  draw();
  heading().focus({ preventScroll: true });
  scrollTo(0, position);
});

addEventListener('scroll', () => positions.set(location.hash, scrollY), { passive: true });

filter.addEventListener('input', () => {
  setFilter(filter.value);
  redraw();
});

addEventListener('keydown', (event) => {
  if (event.key !== '/' || event.ctrlKey || event.metaKey || event.target === filter) return;
  if (!filter.checkVisibility()) return;
  event.preventDefault();
  filter.focus();
  filter.select();
});

document.getElementById('skip').addEventListener('click', () => heading().focus());

history.scrollRestoration = 'manual';
history.replaceState('visited', '');
filter.value = route().filter;
onRedraw(draw);
draw();
