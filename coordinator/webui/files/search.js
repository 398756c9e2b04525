// The search field. What is typed there goes into the address; Enter opens the only match.

/** @import { View } from './types.js' */
import { html } from './html.js';
import { address, lists, route } from './route.js';
import { looksLikeToken } from './secret.js';

const counted = /** @type {const} */ (['locks', 'elections', 'sessions']);

/** The timer of a search that is not in the address yet. @type {ReturnType<typeof setTimeout> | undefined} */
let typing;
/** The search in which Enter was pressed, until its matches are there. @type {string | undefined} */
let entered;

function cancelTyping() {
  clearTimeout(typing);
  typing = undefined;
}

/** Returns the list that a search from a view opens. @param {string} view */
function searchedList(view) {
  const list = lists[view] ?? view;
  return ['jobs', 'keys'].includes(list) ? list : counted.find((name) => name === view) ?? 'locks';
}

/** @param {string} text */
function search(text) {
  cancelTyping();
  if (looksLikeToken(text)) return; // A secret that was pasted into the wrong field must not reach the browser's history.
  const current = route(), view = searchedList(current.view);
  location.replace(address({ ...(view === current.view ? current : { view }), search: text, first: 0 }));
}

/** @param {Event} e */
function typed(e) {
  entered = undefined;
  cancelTyping();
  typing = setTimeout(search, 150, /** @type {HTMLInputElement} */ (e.target).value);
}

/** @param {KeyboardEvent} e */
function pressed(e) {
  const text = /** @type {HTMLInputElement} */ (e.target).value;
  if (e.key !== 'Enter' || e.isComposing || !text.trim()) return;
  search(entered = text);
  dispatchEvent(new Event('redraw'));
}

/** @type {Record<string, string>} */
const placeholders = { jobs: 'Job, host or state', keys: 'Key prefix' };

/** @param {View} v */
export const field = (v) => html`<input id="search" type="search" aria-label="Search" maxlength="200"
  placeholder=${placeholders[searchedList(v.route.view)] ?? 'Name, host or team=data'}
  autocomplete="off" autocapitalize="none" spellcheck="false" @input=${typed} @keydown=${pressed} @blur=${() => { entered = undefined; }}>`;

/** Puts the search of the address into its field, unless the user is typing there. */
export function fill() {
  const input = /** @type {HTMLInputElement | null} */ (document.getElementById('search'));
  if (!input || (typing && input === document.activeElement)) return;
  cancelTyping();
  input.value = route().search;
}

/**
 * Does what Enter asked for, once the matches are drawn: it opens the only one or the one with this very name, and else
 * goes to the first. Without a match in this view it goes to a view that has some.
 * @param {View} v
 */
export function settle(v) {
  const c = v.picture.cell, text = entered;
  if (text !== v.route.search || !c || c.reading || address(v.route) !== address(route())) return;
  if (document.querySelector('[data-loading]')) return;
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
