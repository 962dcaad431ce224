// Whatever changes the page's state calls redraw(). The page is drawn once for all calls of a
// frame.

let draw = () => {};
let asked = false;

export function onRedraw(f) {
  draw = f;
}

export function redraw() {
  if (asked) return;
  asked = true;
  requestAnimationFrame(() => {
    asked = false;
    draw();
  });
}
