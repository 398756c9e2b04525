// Former holders and leaders that keep their place until they have stopped.

/** @import { Column, Delay, Loss, Stopping, View } from './types.js' */
import { disconnectedFor } from './contact.js';
import { html, nothing } from './html.js';
import { hostLink } from './links.js';
import { conch, quoted } from './shell.js';
import { live } from './table.js';
import { host, lasting } from './words.js';

/** The session of a stopping holder may have ended, so only its host has a link. @param {Stopping} s */
const who = (s) => (s.labels?.host ? hostLink(s.labels.host) : host(s.labels, s.session));

/** @param {Delay} d */
const delayName = (d) => (d.restored ? 'wait after the restore' : d.minimumFrom ? 'minimum hold time' : 'lock delay');

/** Whether a confirmation is still awaited. Afterwards, only the holder's lock delay remains. @param {View} v @param {Stopping} s */
export const awaitsConfirmation = (v, s) => s.deadline > v.now;

/** Says when the place of a holder becomes free if it loses its grant now. @param {View} v @param {string} name @param {Loss} loss */
export function whenStopped(v, name, { stopBy = 0, delay = 0 }) {
  return `when ${name} confirms its stop, or within ${lasting(Math.max(0, stopBy - v.now) + delay)}`;
}

/** Returns the command that ends a minimum hold time. @param {View} v @param {boolean} isLock @param {string} name @param {string} [token] */
export const minHoldCommand = (v, isLock, name, token) => conch(v, isLock ? 'locks break' : 'elections resign', name,
  `--token ${quoted(token ?? '')} --reason "…"`);

/** Says in a list what a lock or election without a holder waits for. @param {View} v @param {{ stopping?: Stopping } & Delay} x */
export function awaited(v, x) {
  const { stopping: s, delayed } = x;
  if (delayed && delayed > (s?.until ?? 0)) return `, ${delayName(x)} ends in ${lasting(delayed - v.now)}`;
  if (!s) return '';
  const disconnected = s.disconnected ? `, ${disconnectedFor(v, s)}` : '';
  return `, ${host(s.labels, s.session)} is stopping (up to ${lasting(s.until - v.now)}${disconnected})`;
}

/** Says in a sentence what a lock or election waits for. @param {View} v @param {{ stopping?: Stopping } & Delay} x */
export function awaitedSentence(v, x) {
  const { stopping: s, delayed } = x;
  const delay = delayed ? ` The ${delayName(x)} ends in ${lasting(delayed - v.now)}.` : '';
  if (!s || (delayed ?? 0) > s.until) return delay;
  const rest = html`<b>${lasting(s.until - v.now)}</b>`;
  if (!awaitsConfirmation(v, s)) return html` It passes on within ${rest}, after the lock delay of <b>${who(s)}</b>.`;
  const earliest = delayed ? `, but not before the ${delayName(x)} ends in ${lasting(delayed - v.now)}` : '';
  return html` It passes on when <b>${who(s)}</b> confirms its stop, or in ${rest}${earliest}.`;
}

/**
 * Offers to end a minimum hold time, or the wait after a restore.
 * @param {View} v @param {'lock' | 'election'} kind @param {{ name: string, may: boolean } & Delay} subject
 */
export function delayButton(v, kind, subject) {
  if (!v.acts || !subject.may || !(subject.minimumFrom || subject.restored)) return nothing;
  const ask = () => v.ask({ does: 'shorten', kind, name: subject.name, delay: subject });
  return html`<p class="act"><button class="button" data-break @click=${ask}>${
    subject.restored ? 'Hand over now' : kind === 'lock' ? 'Break' : 'End the minimum hold time'}…</button></p>`;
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
  { head: 'State', optional: true, class: 'full wrap', mark: () => 'amber', show: (s) => disconnectedFor(v, s) },
  { head: 'Permits', optional: true, class: 'right rest', show: (s) => s.permits },
  { head: 'Last heard', class: 'sub', label: 'last heard', show: (s) => `${lasting(v.now - s.heard)} ago` },
  { head: 'Longest wait', class: 'right top', show: (s) => lasting(s.until - v.now) },
  { head: 'Token', class: 'code rest', show: (s) => s.token },
  {
    head: html`<span class="hidden">Action</span>`, class: 'low',
    show: (holder) => (v.acts && may && awaitsConfirmation(v, holder)
      ? html`<button class="do bad" data-force @click=${() => v.ask({ does: 'force', kind, name, holder })}>Hand over now…</button>` : nothing),
  },
];
