// What the key browser and the audit log share: periodic reads through the JSON API, filter forms and links between pages.

/** @import { View } from './types.js' */
import { reason } from './ask.js';
import { html, nothing } from './html.js';
import { address } from './route.js';

/** How often a read is repeated. To limit the load on the node, a slow read waits 20 times its own duration instead. */
const refreshMillis = 5000;
/** How many pages remember their previous page. */
const maxPreviousLinks = 1000;

/**
 * The latest result of a read that is repeated while its view is open.
 * @template T
 */
export class Query {
  /** @type {T | undefined} */
  result;
  /** Why the last read failed, or ''. */
  error = '';
  #id = '';
  #due = 0;
  /** The version of the last successful read. @type {string | undefined} */
  #version;
  #running = new AbortController();

  /**
   * Starts a read if one is due. A result never outlives a change of the ID or of the viewer's identity.
   * @param {View} v
   * @param {string} id identifies what is read
   * @param {(signal: AbortSignal) => Promise<T>} read
   * @param {string} [version] if given, a successful read is repeated only when the version changes
   */
  update(v, id, read, version) {
    const viewerAndID = JSON.stringify([v.picture.cell?.who, id]), started = performance.now();
    if (viewerAndID !== this.#id) {
      this.#running.abort();
      [this.#id, this.#due, this.#running] = [viewerAndID, 0, new AbortController()];
      [this.result, this.error, this.#version] = [undefined, '', undefined];
    }
    if (started < this.#due || version && version === this.#version || document.hidden) return;
    this.#due = Infinity;
    const { signal } = this.#running;
    /** @param {T | undefined} result @param {string} error */
    const finish = (result, error) => {
      if (signal.aborted) return;
      const now = performance.now();
      this.#due = now + (error ? refreshMillis : Math.max(version ? 0 : refreshMillis, 20 * (now - started)));
      [this.result, this.error, this.#version] = [result, error, error ? undefined : version];
      v.redraw();
    };
    read(signal).then((result) => finish(result, ''), (e) => {
      const denied = ['PERMISSION_DENIED', 'UNAUTHENTICATED'].includes(e.code);
      finish(denied ? undefined : this.result, reason(e));
    });
  }

  /** Renders the error, or that the first read is in progress. */
  status() {
    if (this.error) return html`<p class="none red path" role="alert">${this.error}</p>`;
    return this.result === undefined ? html`<p class="none" role="status" data-loading>Loading…</p>` : nothing;
  }
}

/**
 * Returns the address of a view with parameters. Empty parameters are omitted.
 * @param {string} view
 * @param {Record<string, string | null | undefined>} params
 * @param {string} [name]
 */
export function addressWith(view, params, name) {
  const query = new URLSearchParams();
  for (const [key, value] of Object.entries(params)) if (value) query.set(key, value);
  return address({ view, name }) + (query.size ? `?${query}` : '');
}

/** The filters that the form was last reset to. */
let shownFilters = '';

/**
 * Renders a form whose fields become the parameters of the view.
 * @param {View} v
 * @param {Record<string, string>} filters the current parameters, which the fields have as their default values
 * @param {unknown} fields
 */
export function filterForm(v, filters, fields) {
  const current = addressWith(v.route.view, filters);
  if (current !== shownFilters) {
    shownFilters = current;
    queueMicrotask(() => /** @type {HTMLFormElement | null} */ (document.querySelector('.filters'))?.reset()); // after rendering
  }
  const submit = (/** @type {SubmitEvent} */ e) => {
    e.preventDefault();
    const form = new FormData(/** @type {HTMLFormElement} */ (e.target));
    location.hash = addressWith(v.route.view, Object.fromEntries(Object.keys(filters).map((name) => [name, String(form.get(name))])));
  };
  return html`<form class="filters" role="search" @submit=${submit}>${fields}<button class="button">Filter</button></form>`;
}

/** @param {string} label @param {string} name @param {string} value @param {string} placeholder */
export const filterField = (label, name, value, placeholder) => html`<label>${label}<input type="search" name=${name} value=${value}
  placeholder=${placeholder} autocomplete="off" autocapitalize="none" spellcheck="false"></label>`;

/** Maps the address of a page to the page before it, because a cursor only leads forward. @type {Map<string, string>} */
const previousPages = new Map();

/** Moves the focus to the start of the view, because the link that was followed is about to disappear. */
export function focusView() {
  document.querySelector('main')?.focus({ preventScroll: true });
  scrollTo(0, 0);
}

/**
 * Renders the links to other pages of a list.
 * @param {{ first: string, current: string, next?: string }} pages their addresses
 * @param {string[]} labels of the first, the previous and the next page
 * @param {string} [summary]
 */
export function pageLinks({ first, current, next }, labels, summary) {
  if (next) previousPages.set(next, current);
  if (previousPages.size > maxPreviousLinks) previousPages.delete([...previousPages.keys()][0]);
  const targets = current === first ? [undefined, undefined, next] : [first, previousPages.get(current), next];
  if (!targets.some(Boolean)) return nothing;
  return html`<nav class="pages" aria-label="Pages">${summary ? html`<span>${summary}</span>` : nothing}${
    targets.map((target, i) => (target ? html`<a href=${target} @click=${focusView}>${labels[i]}</a>` : nothing))}</nav>`;
}
