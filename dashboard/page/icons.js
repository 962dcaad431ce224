// The page's icons, as strokes on a grid of 16 by 16. An icon never stands without a text.

import { h } from './dom.js';

const RING = 'M8 1.75a6.25 6.25 0 1 0 0 12.5a6.25 6.25 0 0 0 0-12.5z';

const PATHS = {
  // Each state has a shape of its own, so that no state depends on its colour.
  good: `${RING}M5.4 8.2l1.8 1.8l3.4-3.8`,
  warn: 'M8 2.2l6.4 11.3H1.6zM8 6.6v3M8 11.5v.05',
  bad: 'M5.4 1.75h5.2l3.65 3.65v5.2l-3.65 3.65H5.4L1.75 10.6V5.4zM6 6l4 4M10 6l-4 4',
  busy: `${RING}M8 4.75V8l2.25 1.5`,
  idle: `${RING}M5.5 8h5`,
  info: `${RING}M8 7.4v3.5M8 5.1v.05`,

  overview: 'M2.25 2.25h4.5v6h-4.5zM9.25 2.25h4.5v3h-4.5zM9.25 7.75h4.5v6h-4.5zM2.25 10.75h4.5v3h-4.5z',
  nodes: 'M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.6 4.75h.05M4.6 11.25h.05',
  services: 'M8 1.6l5.75 3.1v6.6L8 14.4l-5.75-3.1V4.7zM2.4 4.8L8 7.9l5.6-3.1M8 7.9v6.3',
  stacks: 'M5.25 2h5.5v5h-5.5zM1.75 9h5.25v5H1.75zM9 9h5.25v5H9z',
  volumes: 'M2.75 3.75c0-2.7 10.5-2.7 10.5 0s-10.5 2.7-10.5 0v8.5c0 2.7 10.5 2.7 10.5 0v-8.5M2.75 8c0 2.7 10.5 2.7 10.5 0',
  expiry: 'M2.25 3.25h11.5v10.5H2.25zM2.25 6.5h11.5M5.25 1.75v2.5M10.75 1.75v2.5',
  secrets: 'M5 8a3 3 0 1 0 0 6a3 3 0 0 0 0-6zM7.2 8.8L13.5 2.5M11.3 4.7l2 2M9.4 6.6l1.4 1.4',
  theft: 'M8 1.6l5.4 2v4.2c0 3.2-2.2 5.5-5.4 6.6C4.8 13.3 2.6 11 2.6 7.8V3.6zM8 5v3.2M8 10.5v.05',
  reach: 'M3.5 6.25a1.75 1.75 0 1 0 0 3.5a1.75 1.75 0 0 0 0-3.5zM12.5 1.75a1.75 1.75 0 1 0 0 3.5a1.75 1.75 0 0 0 0-3.5zM12.5 10.75a1.75 1.75 0 1 0 0 3.5a1.75 1.75 0 0 0 0-3.5zM5.1 7.2l5.8-2.9M5.1 8.8l5.8 2.9',
  audit: 'M3.25 1.75h9.5v12.5h-9.5zM5.75 5h4.5M5.75 8h4.5M5.75 11h2.5',

  zone: 'M8 2l6 3.2l-6 3.2l-6-3.2zM2 8.2l6 3.2l6-3.2M2 11l6 3.2l6-3.2',
  person: 'M8 2.25a2.75 2.75 0 1 0 0 5.5a2.75 2.75 0 0 0 0-5.5zM2.75 13.75c.4-2.5 2.5-3.75 5.25-3.75s4.85 1.25 5.25 3.75',
  lock: 'M3.25 7h9.5v7h-9.5zM5.25 7V4.75a2.75 2.75 0 0 1 5.5 0V7',
  copy: 'M5.75 5.75h8v8h-8zM10.25 3.75v-1.5h-8v8h1.5',
  check: 'M3 8.5l3.2 3.2L13 4.5',
  search: 'M7 2.25a4.75 4.75 0 1 0 0 9.5a4.75 4.75 0 0 0 0-9.5zM10.5 10.5l3.5 3.5',
  arrow: 'M3 8h10M9.5 4.5L13 8l-3.5 3.5',
  port: 'M8 4.5a3.5 3.5 0 1 0 0 7a3.5 3.5 0 0 0 0-7z',
};

export function icon(name) {
  return h('svg.icon', { viewBox: '0 0 16 16', 'aria-hidden': 'true' }, h('path', { d: PATHS[name] }));
}
