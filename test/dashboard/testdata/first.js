// Returns the milliseconds from the start of the navigation to the first picture of the cluster,
// and from there to the picture of the nodes.
async () => {
  const painted = async (selector) => {
    while (!document.querySelector(selector)) await new Promise(requestAnimationFrame);
    await new Promise((next) => requestAnimationFrame(() => setTimeout(next)));
    return performance.now();
  };
  const overview = await painted('.figures');
  location.hash = '#/nodes';
  return [overview, await painted('.zone .cell') - overview];
}
