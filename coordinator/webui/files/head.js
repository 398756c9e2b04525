// The head of the page: which cluster and cell this is, the views, the search, and whether rights are on.

/** @import { Connection, View } from './types.js' */
import { cells } from './cells.js';
import { html, nothing } from './html.js';
import { address, lists, views } from './route.js';
import { field } from './search.js';
import { conch, copyable } from './shell.js';
import { count } from './words.js';

export const names = /** @type {Record<string, string>} */ ({ overview: 'Overview', locks: 'Locks', elections: 'Elections', sessions: 'Sessions', jobs: 'Jobs', cluster: 'Cluster', keys: 'Keys', audit: 'Audit log' });

/**
 * The hue of a cluster. Red is for production alone and amber for staging; other names get one between green and purple.
 * @param {string} name
 */
export function hue(name) {
  if (/stag|pre-?prod|non-?prod/i.test(name)) return 75;
  if (/prod|(^|[^a-z])(prd|live)([^a-z]|$)/i.test(name)) return 25;
  return 140 + 30 * ([...name].reduce((sum, c) => (31 * sum + c.charCodeAt(0)) % 1009, 0) % 7);
}

/** What the header says if the node refuses a view, by the status. @type {Record<number, string>} */
const refusals = { 401: 'logged out', 403: 'access denied' };

/** Shows how many jobs need attention. @param {View} v */
function jobBadge({ picture: { jobProblems: problems } }) {
  if (!problems?.count) return nothing;
  const number = count(problems.count) + (problems.incomplete ? '+' : '');
  return html`<b class="badge" role="img" title="Jobs that need attention" aria-label="needing attention: ${number}">${number}</b>`;
}

/** @param {View} v @param {Connection} connection @param {() => void} logout */
export function header(v, connection, logout) {
  const c = v.picture.cell, shown = lists[v.route.view] ?? v.route.view;
  const beside = /** @type {Record<string, unknown>} */ (c ? { locks: count(c.locks), elections: count(c.elections), sessions: c.sessions < 0 ? '' : count(c.sessions), cluster: `${c.up}/${c.voters}` } : {});
  const state = connection.state === 'live' ? (!c?.leader ? 'no leader' : c.reading ? 'loading' : 'live') : connection.state === 'opening' ? 'connecting' : connection.state === 'lost' ? 'disconnected' : refusals[connection.status] ?? 'rejected';
  if (c) document.documentElement.style.setProperty('--hue', String(hue(c.cluster)));
  return html`<header>
    <span id="where"><b id="cluster" title="Cluster name">${c?.cluster || 'conch'}</b>${cells(v)}</span>
    <nav aria-label="Views">${views.filter((name) => !c?.hidden?.includes(name)).map((name) => html`
      <a href=${address({ view: name })} aria-current=${name === shown ? 'page' : nothing}>${names[name]} ${
  name === 'jobs' ? jobBadge(v) : html`<span>${v.route.search && name !== shown && name !== 'cluster' ? '' : beside[name]}</span>`}</a>`)}</nav>
    ${field(v)}
    ${c && c.rights !== 'on' ? html`<a id="rights" class="amber" href=${address({ view: 'cluster' })}>${c.rights === 'off' ? 'auth disabled' : 'auth dry run'}</a>` : nothing}
    ${c?.who ? html`<span id="who">${c.who} <button class="button" @click=${logout}>Log out</button></span>` : nothing}
    <span id="state" role="status" class=${['live', 'loading'].includes(state) ? 'good' : 'red'}>${state}</span>
  </header>`;
}

/** What follows from rights that are not on, and the command that changes it. @param {View} v */
export function unguarded(v) {
  const c = v.picture.cell;
  if (!c || c.rights === 'on') return nothing;
  return html`<p class="warning"><span><b class="amber">${c.rights === 'off' ? 'Authentication is disabled.' : 'Access control is in dry-run mode.'}</b>
    Any client that can reach ${c.exposed || 'a node'} can acquire or break any lock.${c.rights === 'off' ? ' To enable authentication, run this on a node:' : ' To list the requests that would be denied:'}</span>
    ${copyable(v, conch(v, c.rights === 'off' ? 'auth enable' : 'auth report'))}</p>`;
}
