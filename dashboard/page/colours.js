// Each service has one of the colours in theme.css, and keeps it for as long as the page is open.

import { derived, services } from './model.js';

const COLOURS = 10;

let chosen = new Map();

// A new service gets the colour that the fewest services have.
const colours = derived(() => {
  const kept = new Map(services().map(({ key }) => [key, chosen.get(key)]));
  const uses = Array(COLOURS).fill(0);
  for (const colour of kept.values()) if (colour !== undefined) uses[colour]++;
  for (const [key, colour] of kept) {
    if (colour !== undefined) continue;
    const rarest = uses.indexOf(Math.min(...uses));
    uses[rarest]++;
    kept.set(key, rarest);
  }
  return (chosen = kept);
});

// colourOf returns the CSS class for the service with this key.
export const colourOf = (key) => `colour-${colours().get(key) ?? 'none'}`;
