// The search field. What is typed there goes into the address; Enter opens the only match.

/** @import { View } from './types.js' */
import { html } from './html.js';
import { address, route } from './route.js';

const counted = /** @type {const} */ (['locks', 'elections', 'sessions']);

/** @type {ReturnType<typeof setTimeout> | undefined} */
let typing;
/** The search in which Enter was pressed, until its matches are there. @type {string | undefined} */
let entered;

/** @param {string} text */
function search(text) {
  const current = route();
  location.replace(address({ ...([...counted, 'jobs'].includes(current.view) ? current : { view: 'locks' }), search: text, first: 0 }));
}

/** @param {Event} e */
function typed(e) {
  entered = undefined;
  clearTimeout(typing);
  typing = setTimeout(search, 150, /** @type {HTMLInputElement} */ (e.target).value);
}

/** @param {KeyboardEvent} e */
function pressed(e) {
  const text = /** @type {HTMLInputElement} */ (e.target).value;
  if (e.key !== 'Enter' || e.isComposing || !text.trim()) return;
  clearTimeout(typing);
  search(entered = text);
  dispatchEvent(new Event('redraw'));
}

export const field = () => html`<input id="search" type="search" aria-label="Search by name, host or label" placeholder="Name, host or team=data" maxlength="200"
  autocomplete="off" autocapitalize="none" spellcheck="false" @input=${typed} @keydown=${pressed} @blur=${() => { entered = undefined; }}>`;

/** Puts the search of the address into its field, unless it has the focus. */
export function fill() {
  const input = /** @type {HTMLInputElement | null} */ (document.getElementById('search'));
  if (input && input !== document.activeElement) input.value = route().search;
}

/**
 * Does what Enter asked for, once the matches are drawn: it opens the only one or the one with this very name, and else
 * goes to the first. Without a match in this view it goes to a view that has some.
 * @param {View} v
 */
export function settle(v) {
  const c = v.picture.cell, text = entered;
  if (text !== v.route.search || !c || c.reading || address(v.route) !== address(route())) return;
  const links = /** @type {HTMLAnchorElement[]} */ ([...document.querySelectorAll('main tbody td:first-child a')]);
  const other = counted.find((view) => view !== v.route.view && c[view] > 0);
  if (!links.length && other) {
    location.replace(address({ view: other, search: text }));
    return;
  }
  entered = undefined;
  const only = links.length === 1 ? links[0] : links.find((a) => a.textContent === text.trim());
  (only ?? links[0])?.focus();
  only?.click();
}
