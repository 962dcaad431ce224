// The URL's fragment holds what the page shows: #/VIEW, #/VIEW/ID, and ?q=WORDS for the filter.

// route returns the view, the ID of the chosen object and the filter.
export function route() {
  const [, view = '', id = '', query = ''] =
    location.hash.match(/^#\/([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/) ?? [];
  return { view: view || 'overview', id: decode(id), filter: new URLSearchParams(query).get('q') ?? '' };
}

// href returns the fragment for a link.
export function href(view, id, filter) {
  const path = id ? `#/${view}/${encodeURIComponent(id)}` : `#/${view}`;
  return filter ? `${path}?${new URLSearchParams({ q: filter })}` : path;
}

// setFilter changes the filter without a new entry in the browser's history.
export function setFilter(filter) {
  const { view, id } = route();
  history.replaceState(history.state, '', href(view, id, filter));
}

// matcher returns a function that says whether its arguments, which are texts or lists of texts,
// contain every word of the filter. Case does not matter. A word such as zone:prod must be a whole
// text, so that it does not select the zone prod-eu.
export function matcher(filter) {
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean)
    .map((word) => (/^zone:./.test(word) ? `\n${word}\n` : word));
  return (...texts) => {
    if (!words.length) return true;
    const all = `\n${texts.flat(Infinity).join('\n')}\n`.toLowerCase();
    return words.every((word) => all.includes(word));
  };
}

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // The fragment has a stray percent sign.
  }
}
