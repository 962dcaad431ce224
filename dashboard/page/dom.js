// Views describe elements with h(), and patch() makes the document match the description. patch()
// changes only what differs, so a live update keeps the focus, the selection and the scroll
// position. Every string becomes a text node or an attribute's value: nothing is parsed as markup.

const SVG = 'http://www.w3.org/2000/svg';

// Control characters, and characters that are invisible or change the direction of writing.
const HIDDEN = /[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]/gu;

// visible returns the text with an escape such as \u202e in the place of each hidden character.
// A name can therefore neither reorder the text around it nor pass for another name.
export function visible(text) {
  return String(text).replace(HIDDEN, (c) => {
    const hex = c.codePointAt(0).toString(16);
    return hex.length > 4 ? `\\U${hex.padStart(8, '0')}` : `\\u${hex.padStart(4, '0')}`;
  });
}

// h describes an element. The selector is a tag with classes, such as 'a.chip.small'. The first
// argument after it may be an object of attributes, in which these names are special:
//
//   key       identifies the element among its siblings from one update to the next
//   class     further classes
//   onclick   an event handler, like every name that starts with "on"
//   after     a function that gets the element after each update
//
// Children are strings, numbers, descriptions and arrays of these. Empty values are left out.
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split('.');
  const { key, after, ...attributes } = children[0]?.constructor === Object ? children.shift() : {};
  if (attributes.class) classes.push(attributes.class);
  attributes.class = classes.join(' ') || null;
  return new Description({ tag, identity: `${selector} ${key}`, attributes, children, after });
}

class Description {
  constructor(fields) {
    Object.assign(this, fields);
  }
}

// drawn maps each element that patch() made to its latest description.
const drawn = new WeakMap();

// patch makes the children of an element match the descriptions.
export function patch(parent, ...children) {
  const selection = getSelection();
  patchChildren(parent, children, selection.isCollapsed ? document.activeElement : selection.anchorNode);
}

// A node loses the focus and the selection when it moves. The child that contains the node `held`
// therefore stays, and its siblings move around it.
function patchChildren(parent, children, held) {
  const spare = Map.groupBy(parent.childNodes, (node) => identity(drawn.get(node)));
  const wanted = children.flat(Infinity).filter((child) => child || child === 0);
  const nodes = wanted.map((child) => spare.get(identity(child))?.shift() ?? create(parent, child));
  for (const unused of spare.values()) unused.forEach((node) => node.remove());

  let next = parent.firstChild;
  nodes.forEach((node, i) => {
    if (node === next || node.contains(held)) next = node.nextSibling;
    else parent.insertBefore(node, next);
    update(node, wanted[i], held);
  });
}

// Only a node with the same identity is reused for a description. All texts have one identity.
function identity(child) {
  return child?.identity ?? '';
}

function create(parent, child) {
  if (!(child instanceof Description)) return document.createTextNode('');
  const drawing = child.tag === 'svg' || parent.namespaceURI === SVG;
  return drawing ? document.createElementNS(SVG, child.tag) : document.createElement(child.tag);
}

function update(node, child, held) {
  if (!(child instanceof Description)) {
    const text = visible(child);
    if (node.data !== text) node.data = text;
    return;
  }
  const before = drawn.get(node)?.attributes ?? {};
  for (const name in { ...before, ...child.attributes }) {
    if (before[name] !== child.attributes[name]) setAttribute(node, name, child.attributes[name]);
  }
  drawn.set(node, child);
  patchChildren(node, child.children, held);
  child.after?.(node);
}

function setAttribute(element, name, value) {
  if (name.startsWith('on')) element[name] = value;
  else if (value == null || value === false) element.removeAttribute(name);
  else element.setAttribute(name, value === true ? '' : visible(value));
}
