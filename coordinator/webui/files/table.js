// Tables of rows that change while somebody reads them.

/** @import { Column, Rows, Table, TableOptions, View } from './types.js' */
import { html, keyed, nothing } from './html.js';
import { address } from './route.js';
import { rows as step } from './stream.js';
import { count } from './words.js';

/** The order in which each view begins. */
const first = /** @type {Record<string, string>} */ ({ locks: 'waiting', elections: 'name', sessions: 'urgent' });

/** The orders that begin with the largest number. */
const falling = ['since', 'waiting', 'first'];

/** @param {View} v @param {Column<any>} c */
function head(v, c) {
  const { order, reverse, view } = { ...v.route, order: v.route.order || first[v.route.view] };
  if (!c.order || !(view in first)) return html`<th role="columnheader" scope="col" class=${c.class ?? ''}>${c.head}</th>`;
  const current = c.order === order;
  const to = address({ ...v.route, order: c.order, reverse: current && !reverse, first: 0 });
  return html`<th role="columnheader" scope="col" class=${c.class ?? ''}
    aria-sort=${current ? (falling.includes(c.order) !== reverse ? 'descending' : 'ascending') : nothing}><a href=${to}>${c.head}</a></th>`;
}

/**
 * A table with a row for each value. Optional columns that no row fills are left out.
 * @template R
 * @param {View} v
 * @param {string} label what a screen reader calls it
 * @param {Column<R>[]} columns
 * @param {R[]} rows
 * @param {string[]} keys identify the rows, so that focus and selection follow a row that moves
 * @param {string} [kind] its class
 * @param {(row: R) => boolean} [gone] whether a row keeps only its place and its first cell, which may have the focus
 */
export function table(v, label, columns, rows, keys, kind = '', gone = () => false) {
  const all = columns;
  columns = columns.filter((c) => !c.optional || rows.some((r) => c.show(r) && c.show(r) !== nothing));
  return html`
  <table role="table" aria-label=${label} class=${kind}>
    <thead role="rowgroup"><tr role="row">${columns.map((c) => keyed(all.indexOf(c), head(v, c)))}</tr></thead>
    <tbody role="rowgroup">${rows.map((r, row) => keyed(keys[row], html`<tr role="row">${columns.map((c, i) => keyed(all.indexOf(c), html`
      <td role="cell" class="${c.class ?? ''} ${c.mark?.(r) ?? ''}" data-label=${c.label ?? nothing}>${
        (!i || !gone(r)) && c.show(r) || ''}${!i && gone(r) ? html` <small>no longer listed</small>` : nothing}</td>`))}</tr>`))}</tbody>
  </table>`;
}

/**
 * What a table showed last, by its name, and the query that those rows answered.
 * @type {Map<string, { query: string, rows: Map<string, any> }>}
 */
const shown = new Map();

/** Whether somebody points at the rows of a table or at the button that updates their order, or has the focus there. */
const busy = (/** @type {string} */ name) =>
  !!document.querySelector(`[data-table="${name}"] :is(tbody, .moved button):is(:hover, :focus-within)`);

/**
 * A table whose rows keep their places while somebody points at one or has the focus there; a button then offers the new order.
 * The result of another query replaces the rows at once, and so does bad news.
 * @template R
 * @param {View} v
 * @param {string} name
 * @param {string} label
 * @param {Column<R>[]} columns
 * @param {Map<string, R>} current the rows by their keys, in order
 * @param {TableOptions<R>} [options]
 */
export function steadyTable(v, name, label, columns, current, { kind, news } = {}) {
  const query = `${v.picture.query} ${v.picture.cell?.reading}`, last = shown.get(name);
  const hasNews = news && [...current].some(([key, row]) => news(row) && (!last?.rows.has(key) || news(last.rows.get(key)) !== news(row)));
  const isFrozen = last?.query === query && busy(name) && !hasNews;
  const rows = isFrozen ? new Map([...last.rows].map(([key, row]) => [key, current.get(key) ?? row])) : current;
  shown.set(name, { query, rows });
  const keys = [...rows.keys()], listed = new Set(current.values());
  const moved = [...current.keys()].filter((key, i) => key !== keys[i]).length || keys.length - current.size;
  const reorder = () => {
    shown.delete(name);
    v.redraw();
  };
  return html`<div data-table=${name}>
    ${table(v, label, columns, [...rows.values()], keys, kind, (r) => !listed.has(r))}
    <p class="moved" role="status">${moved ? html`<button class="button" @click=${reorder}>Update order (${count(moved)} ${moved === 1 ? 'change' : 'changes'})</button>` : nothing}</p>
  </div>`;
}

/**
 * A steady table of the stream.
 * @template {keyof Rows} K
 * @param {View} v
 * @param {K} name
 * @param {string} label
 * @param {Column<Rows[K]>[]} columns
 * @param {TableOptions<Rows[K]>} [options]
 */
export function live(v, name, label, columns, options) {
  const t = /** @type {Table<Rows[K]> | undefined} */ (v.picture.tables[name]);
  return t?.total ? steadyTable(v, name, label, columns, t.rows, options) : nothing;
}

/**
 * Where the rows on the screen stand in the whole list, and the way to the others.
 * @param {View} v
 * @param {keyof Rows} name
 */
export function pages(v, name) {
  const t = v.picture.tables[name];
  if (!t || t.total <= t.keys.length) return nothing;
  const end = t.first + t.keys.length;
  const to = (/** @type {number} */ at) => address({ ...v.route, first: at });
  return html`<nav class="pages" aria-label="Pages">
    <span>${count(t.first + 1)} to ${count(end)} of ${count(t.total)}</span>
    ${t.first > 0 ? html`<a href=${to(0)}>First</a> <a href=${to(Math.max(0, t.first - step))}>Previous</a>` : nothing}
    ${end < t.total ? html`<a href=${to(t.first + step)}>Next</a> <a href=${to(Math.floor((t.total - 1) / step) * step)}>Last</a>` : nothing}
  </nav>`;
}
