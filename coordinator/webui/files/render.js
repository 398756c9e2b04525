// The renderer of the web UI. It builds the DOM with createElement, createTextNode and setAttribute, and never hands HTML to
// the browser.
//
//   <p>${value}</p>      text, a template, an array of these, or nothing
//   title=${value}       an attribute; nothing removes it. A quoted attribute may mix text and values.
//   ?hidden=${value}     an attribute that is present if the value is truthy
//   .checked=${value}    the property checked or selected
//   @click=${listener}   an event listener
//
// A node is identified by its position in its template, and by the key or index of that template in an array. A render reuses
// every node whose identity is unchanged, which preserves focus, text selection, scroll positions and typed input.

/** @import { Markup, Piece, Tag } from './template.js' */
import { parse } from './template.js';

/**
 * An element that the renderer manages, with the result of the last render.
 * @typedef {object} Mounted
 * @property {Element} node
 * @property {Map<string, unknown>} bindings the values of attributes, properties and listeners, by their name in the template
 * @property {Map<string, Mounted | Text>} children by identity, in document order
 */
/** @typedef {string | { markup: Tag, values: unknown[] }} Child A text or an element that a render asks for. */
/** @typedef {{ parent: Element, before: ChildNode[], after: ChildNode[] }} ChildListChange */

const svgNamespace = 'http://www.w3.org/2000/svg';

/** Renders no content, or removes an attribute. */
export const nothing = Symbol('nothing');

/** Markup with its values. It is a class, so that data from the network cannot pose as a template. */
class Template {
  /**
   * @param {{ id: number, markup: Markup[] }} parsed
   * @param {unknown[]} values
   * @param {string | number} [key]
   */
  constructor(parsed, values, key) {
    this.parsed = parsed;
    this.values = values;
    this.key = key;
  }
}

/** Has one entry for each template in the source code. @type {Map<TemplateStringsArray, Template['parsed']>} */
const parsedTemplates = new Map();

/**
 * The tag for template literals.
 * @param {TemplateStringsArray} literals
 * @param {...unknown} values
 */
export function html(literals, ...values) {
  const parsed = parsedTemplates.get(literals) ?? { id: parsedTemplates.size, markup: parse(literals) };
  parsedTemplates.set(literals, parsed);
  return new Template(parsed, values);
}

/** The tag for templates inside an svg element. Elements inherit their namespace, so it is the same function. */
export const svg = html;

/**
 * Gives an item of an array a key. The item keeps its nodes when its index changes.
 * @param {string | number} key
 * @param {Template} template
 */
export const keyed = (key, template) => new Template(template.parsed, template.values, key);

/** @param {unknown} value */
const toText = (value) => (value === nothing ? '' : String(value ?? ''));

/**
 * Adds the children that markup stands for.
 * @param {Map<string, Child>} children by identity
 * @param {string} path the identity of the markup
 * @param {Markup[]} markup
 * @param {unknown[]} values
 */
function expandMarkup(children, path, markup, values) {
  for (const [i, item] of markup.entries()) {
    if (typeof item === 'object') children.set(`${path}/${i}`, { markup: item, values });
    else expandValue(children, `${path}/${i}`, typeof item === 'number' ? values[item] : item);
  }
}

/**
 * Adds the children that a value stands for.
 * @param {Map<string, Child>} children by identity
 * @param {string} path the identity of the value
 * @param {unknown} value
 */
function expandValue(children, path, value) {
  if (value instanceof Template) {
    expandMarkup(children, `${path}#${value.parsed.id}`, value.parsed.markup, value.values);
  } else if (Array.isArray(value)) {
    const keys = new Set();
    for (const [i, item] of value.entries()) {
      const key = item instanceof Template && item.key !== undefined ? JSON.stringify(String(item.key)) : i;
      expandValue(children, `${path}[${keys.has(key) ? i : key}]`, item); // A duplicate key falls back to the index.
      keys.add(key);
    }
  } else if (toText(value)) {
    children.set(path, toText(value));
  }
}

/**
 * Replaces only the characters that differ, so that a selection in the rest of the text survives.
 * @param {Text} node
 * @param {string} text
 */
function updateText(node, text) {
  const old = node.data;
  if (old === text) return;
  const shorter = Math.min(old.length, text.length);
  let prefix = 0, suffix = 0;
  while (prefix < shorter && old[prefix] === text[prefix]) prefix++;
  while (prefix + suffix < shorter && old.at(-1 - suffix) === text.at(-1 - suffix)) suffix++;
  node.replaceData(prefix, old.length - prefix - suffix, text.slice(prefix, text.length - suffix));
}

/**
 * Sets an attribute, property or listener if its value differs from the last render.
 * @param {Mounted} element
 * @param {string} binding the name in the template, with its prefix
 * @param {Piece[]} pieces
 * @param {unknown[]} values
 */
function updateBinding({ node, bindings }, binding, pieces, values) {
  const parts = pieces.map((piece) => (typeof piece === 'number' ? values[piece] : piece));
  const value = parts.length === 1 ? parts[0] : parts.map(toText).join('');
  const first = !bindings.has(binding);
  if (!first && bindings.get(binding) === value) return;
  bindings.set(binding, value);
  const name = binding.slice(1), enabled = Boolean(value) && value !== nothing;
  switch (binding[0]) {
    case '@':
      if (first) {
        node.addEventListener(name, (event) => {
          const listener = bindings.get(binding);
          if (typeof listener === 'function') listener(event);
        });
      }
      break;
    case '?':
      node.toggleAttribute(name, enabled);
      break;
    case '.':
      Reflect.set(node, name, enabled);
      break;
    default:
      if (value === nothing) node.removeAttribute(binding);
      else node.setAttribute(binding, toText(value));
  }
}

/**
 * @param {Element} node
 * @returns {Mounted}
 */
const mount = (node) => ({ node, bindings: new Map(), children: new Map() });

/** @param {Mounted} element */
const childNodes = (element) => [...element.children.values()].map((child) => (child instanceof Text ? child : child.node));

/**
 * Creates and updates the descendants of an element. It leaves inserting, moving and removing them to the caller.
 * @param {Mounted} parent
 * @param {Map<string, Child>} wanted
 * @param {ChildListChange[]} changes receives the child lists that differ, innermost first
 */
function updateChildren(parent, wanted, changes) {
  const old = parent.children, before = childNodes(parent);
  parent.children = new Map();
  for (const [id, child] of wanted) {
    const existing = old.get(id);
    if (typeof child === 'string') {
      const node = existing instanceof Text ? existing : document.createTextNode(child);
      updateText(node, child);
      parent.children.set(id, node);
      continue;
    }
    const { markup, values } = child;
    const namespace = markup.tag === 'svg' ? svgNamespace : parent.node.namespaceURI;
    const element = existing && !(existing instanceof Text) ? existing : mount(document.createElementNS(namespace, markup.tag));
    for (const { name, pieces } of markup.attributes) updateBinding(element, name, pieces, values);
    const grandchildren = new Map();
    expandMarkup(grandchildren, '', markup.children, values);
    updateChildren(element, grandchildren, changes);
    parent.children.set(id, element);
  }
  const after = childNodes(parent);
  if (after.length !== before.length || after.some((node, i) => node !== before[i])) changes.push({ parent: parent.node, before, after });
}

/**
 * Reports whether the nodes that remain in a child list change their order.
 * @param {ChildListChange} change
 */
function reorders({ parent, before, after }) {
  const wanted = new Set(after), remaining = before.filter((node) => wanted.has(node));
  return after.filter((node) => node.parentNode === parent).some((node, i) => node !== remaining[i]);
}

/**
 * Removes, inserts and moves children. A moved node would lose the focus, so the other nodes move around the focused one.
 * @param {ChildListChange} change
 */
function applyChange({ parent, before, after }) {
  const wanted = new Set(after), oldIndexes = new Map(before.map((node, i) => [node, i]));
  for (const node of before) if (!wanted.has(node)) node.remove();
  const focused = after.findIndex((node) => node.contains(document.activeElement));
  const focusedOldIndex = oldIndexes.get(after[focused]) ?? -1;
  let lastUnmoved = -1; // an index into before
  for (const [i, node] of after.entries()) {
    const oldIndex = oldIndexes.get(node) ?? -1;
    const passesFocus = i < focused && oldIndex > focusedOldIndex;
    if (oldIndex > lastUnmoved && !passesFocus) lastUnmoved = oldIndex;
    else if (i === 0) parent.prepend(node);
    else after[i - 1].after(node);
  }
}

/**
 * Saves the text selection and all scroll positions, which the browser resets or shifts when nodes move.
 * @returns {() => void} restores them
 */
function saveSelectionAndScroll() {
  const scrolled = [...document.querySelectorAll('*')].map((node) => ({ node, left: node.scrollLeft, top: node.scrollTop })).filter((s) => s.left || s.top);
  const selection = getSelection();
  const { anchorNode, anchorOffset = 0, focusNode, focusOffset = 0 } = selection && !selection.isCollapsed ? selection : {};
  const clamp = (/** @type {Node} */ node, /** @type {number} */ offset) => Math.min(offset, node instanceof Text ? node.length : node.childNodes.length);
  return () => {
    if (anchorNode?.isConnected && focusNode?.isConnected) {
      selection?.setBaseAndExtent(anchorNode, clamp(anchorNode, anchorOffset), focusNode, clamp(focusNode, focusOffset));
    }
    for (const { node, left, top } of scrolled) node.scrollTo(left, top);
  };
}

/** @type {WeakMap<Element, Mounted>} */
const containers = new WeakMap();

/**
 * Makes a container show a value. Children of the container that the renderer did not create are left alone.
 * @param {unknown} value
 * @param {Element} container
 */
export function render(value, container) {
  const root = containers.get(container) ?? mount(container);
  containers.set(container, root);
  const wanted = new Map();
  expandValue(wanted, '', value);
  /** @type {ChildListChange[]} */
  const changes = [];
  updateChildren(root, wanted, changes);
  const restore = changes.some(reorders) ? saveSelectionAndScroll() : undefined;
  for (const change of changes) applyChange(change);
  restore?.();
}
