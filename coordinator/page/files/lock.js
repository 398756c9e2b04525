// The page of a lock: who has it, whether that is normal, who is next, and how earlier ones ended.

/** @import { Column, Holder, LockFact, Tenure, View, Wait, Waiter } from './types.js' */
import { html, nothing } from './html.js';
import { heldVeryLong, holders, lockLink, mode } from './lists.js';
import { address } from './route.js';
import { live, pages, table } from './table.js';
import { ended, from, to } from './tenures.js';
import { timeline } from './timeline.js';
import { command, count, host, lasting, moment } from './words.js';

/**
 * Who opened the session, which the cell knows: labels are the client's. Without rights there are no identities.
 * @template {{ identity?: string }} R
 * @param {View} v
 * @returns {Column<R>[]}
 */
const identity = (v) => (v.picture.cell?.who ? [{ head: 'Identity', class: 'code rest wrap', show: (x) => x.identity }] : []);

/** @template {Holder | Waiter} R @param {View} v @returns {Column<R>[]} */
const person = (v) => [
  { head: 'Host', class: 'wrap', show: (x) => host(x.labels, x.session) },
  ...identity(v),
  { head: 'Command', class: 'rest spare cut', show: (x) => command(x.labels) },
  { head: 'Team', class: 'rest spare wrap', show: (x) => x.labels?.team },
  { head: 'Process', class: 'code rest spare', show: (x) => x.labels?.pid },
  { head: 'Session', class: 'code rest', show: (x) => x.session },
];

/** @param {View} v @param {LockFact} l */
function answer(v, l) {
  return html`<p class="answer">${l.holders
    ? html`<b>${holders(v, l)}</b> ${l.holders > 1 ? 'have' : 'has'} held it for <b class=${heldVeryLong(v, l)}>${lasting(v.now - (l.since ?? 0))}</b>, since ${moment(l.since ?? 0, v.now)}.`
    : html`<b>Nobody</b> holds it.${l.delayed ? ` The last holder was lost; the next gets it in ${lasting(l.delayed - v.now)}.` : ''}`}
    ${l.usual ? `Usually it is held for ${lasting(l.usual)}.` : ''}
    ${l.waiting ? html`<b>${count(l.waiting)}</b> ${l.waiting === 1 ? 'waits' : 'wait'}, the first for ${lasting(v.now - (l.first ?? 0))}.` : 'Nobody waits.'}</p>`;
}

/** What a holder waits for itself. @param {View} v @param {Wait} w */
function awaits(v, w) {
  const names = w.names.map((n, i) => html`${i ? (w.any ? ' or ' : ' and ') : ''}${n ? lockLink(n) : 'another lock'}`);
  return html`, ${w.under ? 'waits' : 'its session waits'} for ${names} since ${lasting(v.now - w.since)}`;
}

/** @param {View} v @param {LockFact} l */
function held(v, l) {
  /** @type {Column<Holder>[]} */
  const columns = [
    ...person(v),
    {
      head: 'State', class: 'sub wrap', mark: (h) => (h.ends ? 'amber' : ''),
      show: (h) => html`${h.ends ? `not heard, ends in ${lasting(h.ends - v.now)}` : 'alive'}${h.until ? `, has it for ${lasting(h.until - v.now)} more at most` : ''}${h.with?.length ? html`, with ${h.with.map((n, i) => html`${i ? ', ' : ''}${lockLink(n)}`)}` : nothing}${h.kept ? ', may keep it' : ''}${h.value ? `, value ${h.value}` : ''}${h.waits?.map((w) => awaits(v, w))}`,
    },
    { head: 'Held for', class: 'right top', show: (h) => lasting(v.now - h.since) },
    { head: 'Token', class: 'code rest', show: (h) => h.token },
    {
      head: html`<span class="hidden">Action</span>`, class: 'full right',
      show: (h) => (v.acts && h.may
        ? html`<button class="do bad" data-break @click=${() => v.ask({ does: 'break', name: l.name, holder: h, next: l.next ?? '', others: (l.holders ?? 1) - 1 })}>Break…</button>` : nothing),
    },
  ];
  return l.holders ? html`<h2>Held by</h2>${live(v, 'holders', 'Held by', columns, 'same')}
    ${v.acts && !l.may ? html`<p class="quiet">You may look, not act: to break this lock, you need the right to break on its name.</p>` : nothing}` : nothing;
}

/** @param {View} v @param {LockFact} l */
function queue(v, l) {
  const t = v.picture.tables.queue, place = new Map(t?.keys.map((k, i) => [t.rows.get(k), t.first + i + 1]));
  const [first, ...others] = /** @type {Column<Waiter>[]} */ (person(v));
  /** @type {Column<Waiter>[]} */
  const columns = [
    { ...first, show: (w) => html`<span class="place">${place.get(w)}</span>${first.show(w)}` }, ...others,
    { head: 'Patience', class: 'quiet rest wrap', show: (w) => (w.deadline ? `gives up in ${lasting(w.deadline - v.now)}` : 'does not give up') },
    { head: 'Waits for', class: 'right top', show: (w) => lasting(v.now - w.since) }, { head: '', class: 'rest', show: () => '' }, { head: '', class: 'rest', show: () => '' },
  ];
  return l.waiting ? html`<h2>Queue <small>next first</small></h2>${live(v, 'queue', 'Queue', columns, 'same')}${pages(v, 'queue')}` : nothing;
}

/**
 * How long nobody had the lock after a tenure.
 * @param {Tenure[]} all the newest first
 * @param {Tenure} t
 */
function free(all, t) {
  const next = all[all.indexOf(t) - 1], ms = next && t.toUnixMs ? from(next) - to(t, 0) : 0;
  return ms >= 1000 ? lasting(ms) : '';
}

/** @param {View} v */
function past(v) {
  const all = [...v.history.tenures].reverse();
  if (v.history.failed) return html`<h2>History</h2><p class="quiet">${v.history.failed}</p>`;
  if (!all.length) return nothing;
  const colour = /** @type {Record<string, string>} */ ({ released: 'quiet', held: '', expired: 'amber', closed: 'quiet', transferred: 'quiet' });
  /** @type {Column<Tenure>[]} */
  const columns = [
    { head: 'Held by', class: 'wrap', show: (t) => host(t.labels, t.session) }, ...identity(v),
    { head: 'From', class: 'rest', show: (t) => moment(from(t), v.now) },
    { head: 'To', class: 'quiet sub', show: (t) => t.toUnixMs && moment(to(t, 0), v.now) },
    { head: 'Held for', class: 'right top', show: (t) => lasting(to(t, v.now) - from(t)) },
    { head: 'Then free for', class: 'right quiet rest spare', show: (t) => free(all, t) },
    { head: 'Token', class: 'code rest', show: (t) => t.token + (t.lastToken && t.lastToken !== t.token ? `–${t.lastToken}` : '') },
    { head: 'Ended', class: 'low', mark: (t) => colour[ended(t)] ?? 'red', show: (t) => (ended(t) === 'held' ? 'held now' : ended(t)) },
    { head: 'Why', class: 'full wrap', show: (t) => t.reason && t.reason + (t.by ? ` (${t.by})` : '') },
  ];
  return html`<h2>History <small class="key">${[['held', 'held now'], ['', 'released'], ['expired', 'expired'], ['broken', 'broken']].map(
      ([how, word]) => html`<span><i class=${how}></i>${word}</span>`)}</small></h2>
    ${timeline(v, all)}${table(v, 'History', columns, all)}`;
}

/** @param {View} v */
export function lock(v) {
  const l = v.picture.lock;
  return html`<p><a href=${address({ view: 'locks', search: v.route.search })}>Locks</a></p>
    <h1 class="title">${v.route.name}${l?.found && l.name === v.route.name ? html` <small>${mode(l)}</small>` : nothing}</h1>
    ${!l || l.name !== v.route.name ? nothing : html`
      ${l.found ? answer(v, l) : html`<p class="answer"><b>Nobody</b> holds it, and nobody waits.</p>`}
      <p class="answer" role="status">${v.told}</p>
      ${held(v, l)}${queue(v, l)}${past(v)}`}`;
}
