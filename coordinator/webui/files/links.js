// Names as links to their views.

/** @import { Labels, View } from './types.js' */
import { html } from './html.js';
import { address } from './route.js';

/** @param {string} view @param {string} name @param {string} kind its class */
const link = (view, name, kind) => html`<a class=${kind} href=${address({ view, name })}>${name}</a>`;

/** @param {string} name */
export const lockLink = (name) => link('lock', name, 'name');

/** @param {string} name */
export const electionLink = (name) => link('election', name, 'name');

/** @param {string} name */
export const jobLink = (name) => link('job', name, 'name');

/**
 * Lists locks that are requested together. An empty name is a lock that the reader may not see.
 * @param {{ with?: string[], any?: boolean }} claim
 */
export const otherLocks = ({ with: names = [], any }, links = true) => names.map((name, i) => html`${i ? (any ? ' or ' : ' and ') : ''}${
  !name ? 'another lock' : links ? lockLink(name) : html`<span class="code">${name}</span>`}`);

/** It is text for a reader who may not see sessions. @param {View} v @param {string} id */
export const sessionLink = (v, id) => (v.picture.cell?.blind ? id : link('session', id, 'code'));

/** A name that a list has cut short leads to a search. @param {string | undefined} name */
export const hostLink = (name) => name && (name.endsWith('…')
  ? html`<a class="host" href=${address({ view: 'locks', search: name.slice(0, -1) })}>${name}</a>` : link('host', name, 'host'));

/**
 * The owner of a claim: its host or, without one, its session.
 * @param {View} v
 * @param {{ labels?: Labels | null, session?: string }} claim
 */
export const owner = (v, { labels, session }) => hostLink(labels?.host) || (session ? html`session ${sessionLink(v, session)}` : '');
