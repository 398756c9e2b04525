// What the address says: the view, and what is shown of it.

/** @import { Route } from './types.js' */

export const views = ['overview', 'locks', 'elections', 'sessions', 'cluster', 'jobs', 'keys', 'audit'];

/** The views of one thing, each with the list that it is in. */
export const lists = /** @type {Record<string, string>} */ (Object.assign(Object.create(null), { lock: 'locks', election: 'elections', session: 'sessions', host: 'locks', key: 'keys', job: 'jobs' }));

/** The cell of a page at /cells/NAME/; empty: default. */
export const cell = decodeURIComponent(/\/cells\/([^/]+)\/$/.exec(location.pathname)?.[1] ?? '');

/** The address of the node. All other addresses are relative, and so those of the cell. */
const root = new URL(cell ? '../../' : './', location.href).href;

/** The address of the page of a cell. @param {string} name */
export const pageOf = (name) => root + (name && name !== 'default' ? `cells/${encodeURIComponent(name)}/` : '');

/** @returns {Route} */
export function route() {
  const [path, query] = location.hash.slice(1).split('?');
  const [, view = '', ...parts] = path.split('/');
  const q = new URLSearchParams(query);
  let name = '';
  try {
    if (lists[view]) name = decodeURIComponent(parts.join('/'));
  } catch {
    // The address was typed wrongly: the overview is shown.
  }
  return {
    view: name || views.includes(view) ? view : 'overview', name, params: q, state: q.get('state') ?? '',
    search: q.get('q') ?? '', order: q.get('order') ?? '', reverse: q.has('reverse'), first: Math.max(0, parseInt(q.get('first') ?? '', 10) || 0),
  };
}

/** The list that was open last, with its search, filter, order and page. */
let lastList = { view: '', address: '' };

/** Remembers the address of a view that is a list. @param {Route} current */
export function rememberList({ view, name }) {
  if (!name) lastList = { view, address: location.hash };
}

/** Returns the address of the list that the user has left for the view of one of its objects, or undefined. @param {Route} current */
export const originOf = ({ view }) => (lists[view] === lastList.view ? lastList.address : undefined);

/**
 * The address of a view; what is left out is as at first.
 * @param {Partial<Route>} to
 */
export function address(to) {
  const q = new URLSearchParams();
  if (to.search) q.set('q', to.search);
  if (to.state) q.set('state', to.state);
  if (to.order) q.set('order', to.order);
  if (to.reverse) q.set('reverse', '');
  if (to.first) q.set('first', String(to.first));
  const query = q.size ? `?${q}` : '';
  return `#/${to.view}${to.name ? '/' + encodeURIComponent(to.name) : ''}${query}`;
}
