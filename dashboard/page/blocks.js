// A long list is cut into blocks, and only the blocks near the window have content. The others are
// empty boxes of the right height, so the scroll bar and the keyboard work as for the whole list.

import { h } from './dom.js';
import { redraw } from './redraw.js';

// A block fills whole rows of a grid with 1, 2, 3, 4, 6 or 8 columns.
const SIZE = 24;

// Lists up to this length are drawn whole, so that the browser can search and print them.
const SHORT = 3 * SIZE;

// known maps the key of each block in the document to { element, near, height }.
const known = new Map();

const observer = new IntersectionObserver((entries) => {
  for (const { target, isIntersecting, boundingClientRect } of entries) {
    const block = known.get(target.dataset.block);
    if (block?.element !== target || block.near === isIntersecting) continue;
    block.near = isIntersecting;
    block.height = boundingClientRect.height;
    redraw();
  }
}, { rootMargin: '600px 0px' });

// blocks describes a list as elements of the given selector. The name must be unique in the page.
// itemHeight estimates the pixels that an item adds to a block that has never been drawn. filler is
// the content of an empty block.
export function blocks({ name, selector, items, draw, itemHeight, filler }) {
  const all = [];
  for (let start = 0; start < items.length; start += SIZE) {
    const key = `${name} ${start}`;
    const part = items.slice(start, start + SIZE);
    const block = known.get(key);
    const shown = items.length <= SHORT || start === 0 || block?.near || inUse(block?.element);
    const after = (element) => {
      watch(key, element);
      // The content security policy forbids style attributes in markup, but allows this property.
      element.style.height = shown ? '' : `${block?.height || part.length * itemHeight}px`;
    };
    const content = shown ? part.map((item, i) => draw(item, start + i)) : filler;
    all.push(h(selector, { key, 'data-block': key, after }, content));
  }
  return all;
}

// A block that has the focus or a part of the selection keeps its content.
function inUse(element) {
  return element?.firstChild &&
    (element.contains(document.activeElement) || getSelection().containsNode(element, true));
}

function watch(key, element) {
  const old = known.get(key)?.element;
  if (old === element) return;
  if (old) observer.unobserve(old);
  known.set(key, { element, near: false, height: 0 });
  observer.observe(element);
}

// forgetBlocks drops the blocks that have left the document.
export function forgetBlocks() {
  for (const [key, { element }] of known) {
    if (element.isConnected) continue;
    observer.unobserve(element);
    known.delete(key);
  }
}
