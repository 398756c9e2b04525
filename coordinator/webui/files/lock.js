// The page of a lock: who has it, whether that is normal, who is next, and how earlier ones ended.

/** @import { Column, Holder, LockFact, Tenure, View, Wait, Waiter } from './types.js' */
import { contactColour, contactColumn, lastHeard, passedOver } from './contact.js';
import { html, nothing } from './html.js';
import { otherLocks, owner, sessionLink } from './links.js';
import { heldVeryLong, holders, mode } from './lists.js';
import { address, lists, originOf } from './route.js';
import { commands, conch } from './shell.js';
import { awaitedSentence, delayButton, stoppingTable } from './stopping.js';
import { live, pages, table } from './table.js';
import { colour, ended, from, operator, to } from './tenures.js';
import { timeline } from './timeline.js';
import { command, count, host, lasting, moment, took } from './words.js';

/** Who opened the session, which the cell knows: labels are the client's. @type {Column<{ identity?: string }>} */
const identity = { head: 'Identity', optional: true, class: 'code rest wrap', show: (x) => x.identity };

/** @template {Holder | Waiter} R @param {View} v @returns {Column<R>[]} */
const person = (v) => [
  { head: 'Host', class: 'wrap', show: (x) => owner(v, x) },
  identity,
  { head: 'Command', optional: true, class: 'rest spare cut', show: (x) => command(x.labels) },
  { head: 'Team', optional: true, class: 'rest spare wrap', show: (x) => x.labels?.team },
  { head: 'PID', optional: true, class: 'code rest spare', show: (x) => x.labels?.pid },
  { head: 'Session', class: 'code rest', show: (x) => sessionLink(v, x.session) },
];

/** How the last tenure ended, of a lock that is free. @param {View} v */
function lastEnd(v) {
  const t = v.history.name === v.route.name ? v.history.tenures.at(-1) : undefined;
  if (!t?.toUnixMs) return '';
  const who = host(t.labels, t.session), ago = `${lasting(v.now - to(t, 0))} ago`;
  return /** @type {Record<string, string>} */ ({
    released: `Released by ${who} ${ago}.`, broken: `Broken ${operator(t) && `by ${operator(t)} `}${ago} while held by ${who}.`, expired: `Expired ${ago} while held by ${who}.`,
  })[ended(t)] ?? `The session of ${who} ended ${ago}.`;
}

/** @param {View} v @param {LockFact} l */
function answer(v, l) {
  const held = v.now - (l.since ?? 0);
  return html`<p class="answer">${l.holders
    ? html`Held by <b>${holders(v, l)}</b>${held < 1000 ? ', just acquired' : html` for <b class=${heldVeryLong(v, l)}>${lasting(held)}</b>, since ${moment(l.since ?? 0, v.now)}`}.`
    : html`<b>${l.delayed || l.stopping ? 'Not held.' : 'Free.'}</b> ${lastEnd(v)}${awaitedSentence(v, l)}`}
    ${l.usual ? `Typical hold time: ${took(l.usual)}.` : ''}
    ${l.waiting ? html`<b>${count(l.waiting)}</b> waiting (longest ${lasting(v.now - (l.first ?? 0))}).` : `No ${l.aside ? 'connected ' : ''}waiters.`}${passedOver(l, 'waiter')}</p>`;
}

/** What a holder waits for itself. @param {View} v @param {Wait} w */
function awaits(v, w) {
  const names = otherLocks({ with: w.names, any: w.any });
  return html`, ${w.under ? 'waiting' : 'session is waiting'} for ${names} (${lasting(v.now - w.since)})`;
}

/** All labels of a holder, as key=value. @param {Holder} h */
function labelList(h) {
  const labels = Object.entries(h.labels ?? {});
  return labels.length ? labels.map(([key, value]) => html`<code><bdi>${key}</bdi>=<bdi>${value}</bdi></code> `) : nothing;
}

/** When a holder was last heard, or when it loses the lock. @param {View} v @param {Holder} h */
function liveness(v, h) {
  if (h.expires) return `handle, expires in ${lasting(h.expires - v.now)}`;
  return lastHeard(v, h);
}

/** @param {View} v @param {LockFact} l */
function held(v, l) {
  /** @type {Column<Holder>[]} */
  const columns = [
    ...person(v).filter((c) => !c.optional || c === identity), // the other optional columns are labels
    {
      head: 'State', class: 'sub wrap', mark: (h) => (h.ends || h.disconnected ? 'amber' : ''),
      show: (h) => html`${liveness(v, h)}${h.until ? `, hold limit in ${lasting(h.until - v.now)}` : ''}${h.with?.length ? html`, acquired together with ${otherLocks(h)}` : nothing}${h.kept ? ', cached' : ''}${h.value ? `, value ${h.value}` : ''}${h.waits?.map((w) => awaits(v, w))}`,
    },
    { head: 'Permits', optional: true, class: 'right rest', show: (h) => h.permits },
    { head: 'Held for', class: 'right top', show: (h) => lasting(v.now - h.since) },
    { head: 'Token', class: 'code rest', show: (h) => h.token },
    {
      head: html`<span class="hidden">Action</span>`, class: 'low',
      show: (h) => (v.acts && h.may
        ? html`<button class="do bad" data-break @click=${() => v.ask({ does: 'break', name: l.name, holder: h })}>Break…</button>` : nothing),
    },
    { head: html`<span class="hidden">Labels</span>`, optional: true, class: 'labels full', label: 'Labels', show: labelList },
  ];
  return l.holders ? html`<h2>${l.holders > 1 ? 'Holders' : 'Holder'}</h2>${live(v, 'holders', 'Holders', columns)}
    ${v.acts && !l.may ? html`<p class="quiet">Breaking this lock requires the break permission on its name.</p>` : nothing}` : nothing;
}

/** Says when the holder of the job's lock was last heard, or what keeps the lock from passing on. @param {View} v */
export function jobLockState(v) {
  const l = v.picture.lock, [holder] = v.picture.tables.holders?.rows.values() ?? [];
  if (l?.name !== v.route.name) return nothing;
  if (holder?.heard) {
    return html`<p class="act">The job’s lock is held by ${owner(v, holder)}: <span class=${contactColour(holder)}>${lastHeard(v, holder)}</span></p>`;
  }
  return isBlocked(v) ? html`<p class="answer">The job cannot run, because its lock is not free.${awaitedSentence(v, l)}</p>
    ${delayButton(v, 'lock', l)}${stoppingTable(v, 'lock', l)}` : nothing;
}

/** Whether the view's lock waits for a former holder or a delay. @param {View} v */
export const isBlocked = ({ picture: { lock } }) => !!(lock?.stopping || lock?.delayed);

/** What a waiter has requested. @type {Column<Waiter>[]} */
const request = [
  { head: 'Mode', class: 'full', label: 'mode', show: (w) => (w.permits ? `${count(w.permits)} ${w.permits === 1 ? 'permit' : 'permits'}` : w.mode) },
  { head: 'Other locks', optional: true, class: 'full wrap', show: (w) => w.with && html`${w.any ? 'or else' : 'also needs'} ${otherLocks(w)}` },
];

/** The waiters of a lock, or the candidates of an election. @param {View} v @param {Column<Waiter>[]} terms what each has requested */
export function queue(v, terms) {
  const t = v.picture.tables.queue, place = new Map(t?.keys.map((k, i) => [t.rows.get(k), t.first + i + 1]));
  const [first, ...others] = /** @type {Column<Waiter>[]} */ (person(v));
  /** @type {Column<Waiter>[]} */
  const columns = [
    { ...first, show: (w) => html`<span class="place">${w.aside ? '–' : place.get(w)}</span>${first.show(w)}` }, ...others, ...terms, contactColumn(v),
    { head: 'Wait time', class: 'right top', show: (w) => lasting(v.now - w.since) },
    { head: 'Times out', optional: true, class: 'quiet sub', label: 'times out', show: (w) => w.deadline && `in ${lasting(w.deadline - v.now)}` },
  ];
  return live(v, 'queue', 'Queue', columns);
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

/** The graph of holds and waits, and the tenures. @param {View} v @param {string} verb Held or Led */
export function past(v, verb) {
  if (v.history.name !== v.route.name) return nothing;
  const all = [...v.history.tenures].reverse(), now = 'current';
  if (v.history.failed) return html`<h2>History</h2><p class="quiet">${v.history.failed}</p>`;
  if (!all.length) return nothing;
  /** @type {Column<Tenure>[]} */
  const columns = [
    { head: verb === 'Led' ? 'Leader' : 'Holder', class: 'wrap', show: (t) => owner(v, t) }, identity,
    { head: 'Start', class: 'sub', show: (t) => from(t) && moment(from(t), v.now) },
    { head: 'End', class: 'quiet rest', show: (t) => t.toUnixMs && moment(to(t, 0), v.now) },
    { head: 'Duration', class: 'right top', show: (t) => from(t) && (t.toUnixMs ? took : lasting)(to(t, v.now) - from(t)) },
    { head: 'Idle after', optional: true, class: 'right quiet rest spare', show: (t) => free(all, t) },
    { head: 'Token', class: 'code rest', show: (t) => t.token + (t.lastToken && t.lastToken !== t.token ? `–${t.lastToken}` : '') },
    { head: 'Outcome', class: 'low', mark: (t) => colour(ended(t)), show: (t) => (ended(t) === 'held' ? now : ended(t)) },
    { head: 'Ended by', optional: true, class: 'full wrap', label: 'ended by', show: operator },
    { head: 'Reason', optional: true, class: 'full wrap', show: (t) => (t.unhealthy ? 'failed health check' : t.reason) },
  ];
  return html`<h2>History <small class="key">${[['held', now], ['waits', 'waiting'], ['', 'released'], ['expired', 'expired'], ['broken', 'broken']].map(
      ([how, word]) => html`<span><i class=${how}></i>${word}</span>`)}</small></h2>
    ${timeline(v, all)}${table(v, 'History', columns, all, all.map((t) => t.token))}
    ${v.history.hasOlder ? html`<p class="quiet">These are the last ${count(all.length)} entries. To see all of them, run
      <code>${conch(v, verb === 'Led' ? 'elections history' : 'locks history', v.route.name)}</code></p>` : nothing}`;
}

/** The way back to the list, and the name of what a view is about. @param {View} v @param {string} [note] */
export function title(v, note) {
  const list = lists[v.route.view];
  return html`<p><a class="up" href=${originOf(v.route) ?? address({ view: list })}>${list}</a></p>
    <h1 class="title">${v.route.view === 'session' ? 'session ' : ''}${v.route.name}${note ? html` <small>${note}</small>` : nothing}</h1>`;
}

/** @param {View} v */
export function lock(v) {
  const l = v.picture.lock, { name } = v.route;
  if (l?.name !== name) return title(v);
  return html`${title(v, l.found ? mode(l) : '')}${answer(v, l)}${delayButton(v, 'lock', l)}
    ${held(v, l)}${stoppingTable(v, 'lock', l)}${l.waiting || l.aside ? html`<h2>Queue</h2>${queue(v, request)}${pages(v, 'queue')}` : nothing}${past(v, 'Held')}
    ${commands(v, [
    ['Watch this lock', conch(v, 'locks watch', name)], ['Show the history', conch(v, 'locks history', name)],
    !!l.mayAcquire && !name.startsWith('-') && ['Hold the lock until Ctrl-C', conch(v, 'lock', name)],
  ])}`;
}
