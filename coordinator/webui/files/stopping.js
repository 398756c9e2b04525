// Former holders and leaders that keep their place until they have stopped.

/** @import { Column, Stopping, View } from './types.js' */
import { html, nothing } from './html.js';
import { hostLink } from './links.js';
import { live } from './table.js';
import { host, lasting } from './words.js';

/** The session of a stopping holder may have ended, so only its host has a link. @param {Stopping} s */
const who = (s) => (s.labels?.host ? hostLink(s.labels.host) : host(s.labels, s.session));

/** Says in a list what a lock or election without a holder waits for. @param {View} v @param {{ stopping?: Stopping, delayed?: number }} x */
export function awaited(v, { stopping: s, delayed }) {
  if (s) return `, ${host(s.labels, s.session)} is stopping (up to ${lasting(s.until - v.now)})`;
  return delayed ? `, lock delay ends in ${lasting(delayed - v.now)}` : '';
}

/** Says in a sentence what a lock or election waits for. @param {View} v @param {{ stopping?: Stopping, delayed?: number }} x */
export function awaitedSentence(v, { stopping: s, delayed }) {
  if (s) return html` It passes on when <b>${who(s)}</b> confirms its stop, or in <b>${lasting(s.until - v.now)}</b>.`;
  return delayed ? ` The lock delay ends in ${lasting(delayed - v.now)}.` : '';
}

/**
 * The table of the stopping holders of a lock or election.
 * @param {View} v @param {'lock' | 'election'} kind @param {{ name: string, may: boolean }} subject
 */
export const stoppingTable = (v, kind, subject) => (v.picture.tables.stopping?.total
  ? html`<h2>Stopping</h2>${live(v, 'stopping', 'Stopping', columns(v, kind, subject))}` : nothing);

/** @type {(...args: Parameters<typeof stoppingTable>) => Column<Stopping>[]} */
const columns = (v, kind, { name, may }) => [
  { head: 'Host', class: 'wrap', show: who },
  { head: 'Permits', optional: true, class: 'right rest', show: (s) => s.permits },
  { head: 'Last heard', class: 'sub', label: 'last heard', show: (s) => `${lasting(v.now - s.heard)} ago` },
  { head: 'Longest wait', class: 'right top', show: (s) => lasting(s.until - v.now) },
  { head: 'Token', class: 'code rest', show: (s) => s.token },
  {
    head: html`<span class="hidden">Action</span>`, class: 'low',
    show: (holder) => (v.acts && may && holder.deadline > v.now
      ? html`<button class="do bad" data-force @click=${() => v.ask({ does: 'force', kind, name, holder })}>Hand over now…</button>` : nothing),
  },
];
