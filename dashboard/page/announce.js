import { patch } from './dom.js';

// announce has a screen reader say the text.
export function announce(text) {
  patch(document.getElementById('said'), text);
}
