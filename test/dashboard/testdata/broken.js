// Returns the words of the page that a line break cuts, and those that stick out of their box. A
// line may end at a separator in a name, but not before the number in "web.1" or "10.0.0.1:80".
() => {
  const ENDLESS = /\S{30,}|\S*[\p{L}\p{N}]{21}\S*/gu; // These runs, such as IDs, may break anywhere.
  const faults = new Set();
  const range = new Range();
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  const isClipped = (e) => e && (getComputedStyle(e).overflowX === 'hidden' || isClipped(e.parentElement));
  while (texts.nextNode()) {
    const text = texts.currentNode;
    const e = text.parentElement;
    if (!e.checkVisibility() || isClipped(e)) continue;
    const box = e.closest('a.tile, .cell, .card, .figure, th, td, dt, dd, li, .panel, #side, body').getBoundingClientRect();
    const short = text.data.replace(ENDLESS, (run) => ' '.repeat(run.length));
    for (const { 0: word, index } of text.data.matchAll(/[\p{L}\p{N}]+([.:]\d+)*/gu)) {
      range.setStart(text, index);
      range.setEnd(text, index + word.length);
      const parts = [...range.getClientRects()].filter((part) => part.width > 0);
      if (short[index] !== ' ' && parts.some((part) => part.top !== parts[0].top)) faults.add(`${word} is cut`);
      if (parts.some((part) => part.left < box.left - 1 || part.right > box.right + 1)) faults.add(`${word} sticks out`);
    }
  }
  return [...faults];
}
