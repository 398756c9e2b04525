// The views that are lists: locks, elections, sessions and nodes.

/** @import { Column, Election, KeyLock, Lock, Node, Session, View } from './types.js' */
import { html, nothing } from './html.js';
import { address } from './route.js';
import { live, pages } from './table.js';
import { bytes, command, count, date, host, lasting } from './words.js';

/** How many times longer than usual, and how long at least, a lock is held when that is marked. */
const veryLong = 5, longHeld = 6e5;

/** @param {string} name */
export const lockLink = (name) => html`<a class="name" href=${address({ view: 'lock', name })}>${name}</a>`;

/** @param {View} v @param {Lock} l */
export const heldVeryLong = (v, l) => (l.usual && l.since && v.now - l.since > Math.max(longHeld, veryLong * l.usual) ? 'amber' : '');

/** @param {Lock} l */
export const mode = (l) => (l.capacity ? `${l.used ?? 0} of ${l.capacity} permits` : l.mode);

/** Who holds a lock. @param {View} v @param {Lock} l */
export function holders(v, l) {
  if (!l.holders) return html`<b class="amber">nobody${l.delayed ? `, next in ${lasting(l.delayed - v.now)}` : ''}</b>`;
  return host(l.labels, l.session) + (l.holders > 1 ? ` and ${count(l.holders - 1)} more` : '');
}

/** @param {View} v @returns {Record<string, Column<Lock>>} */
const ofLock = (v) => ({
  name: { head: 'Lock', order: 'name', class: 'wrap', show: (l) => lockLink(l.name) },
  host: { head: 'Held by', order: 'host', class: 'sub wrap', show: (l) => html`${holders(v, l)}${l.kept ? ', may keep it' : ''}` },
  command: { head: 'Command', class: 'rest spare', show: (l) => command(l.labels) },
  team: { head: 'Team', class: 'rest wrap', show: (l) => l.labels?.team },
  mode: { head: 'Mode', class: 'rest spare', show: mode },
  since: { head: 'Held for', order: 'since', class: 'right top', mark: (l) => heldVeryLong(v, l), show: (l) => l.since && lasting(v.now - l.since) },
  usual: { head: 'Usually', class: 'right quiet rest', show: (l) => l.usual && lasting(l.usual) },
  waiting: { head: 'Waiting', order: 'waiting', class: 'right low', label: 'waiting', show: (l) => l.waiting && count(l.waiting) },
  first: { head: 'First waits', order: 'first', class: 'right rest spare', show: (l) => l.first && lasting(v.now - l.first) },
  token: { head: 'Token', class: 'right quiet rest spare', show: (l) => l.token },
});

/** What stands in place of an empty list. @param {View} v @param {string} text */
const none = (v, text) => html`<p class="none">${v.picture.cell?.reading ? 'Reading…' : text}</p>`;

/** @param {View} v */
export function mostAwaited(v) {
  const c = ofLock(v);
  return v.picture.tables.locks?.total === 0 ? none(v, 'Nobody holds a lock, and nobody waits for one.')
    : live(v, 'locks', 'Most awaited locks', [c.name, c.host, c.since, c.waiting, c.first]);
}

/** @param {View} v @param {keyof import('./types.js').Rows} name */
const whole = (v, name) => (v.picture.tables[name]?.total === 0
  ? none(v, v.route.search ? 'Nothing here matches. The numbers above say where else something does.' : 'There are none.') : pages(v, name));

/** @type {Column<KeyLock>[]} */
const ofKeyLock = [
  { head: 'Lock', class: 'wrap', show: (l) => html`<b class="name">${l.name}</b>` },
  { head: 'Held by', class: 'sub', show: (l) => (l.session ? html`<a href=${address({ view: 'sessions', search: l.session })}>session ${l.session}</a>` : 'too many keys to tell') },
  { head: 'Value', class: 'code rest cut', show: (l) => l.value },
  { head: 'Waiting', class: 'right low', label: 'waiting', show: (l) => l.waiting && count(l.waiting) },
];

/** The locks that clients of etcd and ZooKeeper make of keys. @param {View} v */
function keyLocks(v) {
  const t = v.picture.tables.keylocks;
  if (!t?.total) return nothing;
  return html`<h2>Made of keys <small>by clients of etcd and ZooKeeper; they do not exclude the locks above</small></h2>
    ${live(v, 'keylocks', 'Locks made of keys', ofKeyLock)}
    ${t.total > t.keys.length ? html`<p>The first ${count(t.keys.length)} of ${count(t.total)}. <code>conch locks keys</code> lists all.</p>` : nothing}`;
}

/** @param {View} v */
export const locks = (v) => html`<h1 class="hidden">Locks</h1>${live(v, 'locks', 'Locks', Object.values(ofLock(v)))}${whole(v, 'locks')}${keyLocks(v)}`;

/** @param {View} v @param {Election} e */
const leader = (v, e) => (e.session ? host(e.labels, e.session)
  : html`<b class=${e.lost ? 'amber' : 'quiet'}>nobody${e.delayed ? `, next in ${lasting(e.delayed - v.now)}` : ''}</b>`);

/** @param {View} v @returns {Record<string, Column<Election>>} */
const ofElection = (v) => ({
  name: { head: 'Election', order: 'name', class: 'wrap', show: (e) => html`<b class="name">${e.name}</b>` },
  leader: { head: 'Leader', order: 'host', class: 'sub wrap', show: (e) => leader(v, e) },
  since: { head: 'Leads for', order: 'since', class: 'right top', show: (e) => e.since && lasting(v.now - e.since) },
  value: { head: 'Value', class: 'code rest cut', show: (e) => e.value },
  term: { head: 'Term', class: 'right rest spare', show: (e) => e.term },
  token: { head: 'Token', class: 'right quiet rest spare', show: (e) => e.token },
  next: {
    head: 'Next in line', class: 'full wrap', label: 'next',
    show: (e) => (e.next ?? []).map((c) => host(c.labels, c.session)).join(', ') + ((e.waiting ?? 0) > (e.next?.length ?? 0) ? ', …' : ''),
  },
  act: {
    head: html`<span class="hidden">Action</span>`, class: 'right full',
    show: (e) => (v.acts && e.may && e.session && e.next?.length
      ? html`<button class="do" @click=${() => v.ask({ does: 'hand over', election: e })} aria-label="Hand over ${e.name}">Hand over…</button>` : nothing),
  },
});

/** @param {View} v */
export function leaders(v) {
  const c = ofElection(v);
  return v.picture.tables.elections?.total === 0 ? none(v, 'There are none.') : live(v, 'elections', 'Elections', [c.name, c.leader, c.since]);
}

/** @param {View} v */
export const elections = (v) => html`<h1 class="hidden">Elections</h1>${live(v, 'elections', 'Elections', Object.values(ofElection(v)))}${whole(v, 'elections')}`;

/** @param {Session} s */
export const belongings = (s) => {
  const some = s.has ?? [], more = s.claims - some.length;
  return html`${some.map((h, i) => html`${i ? ', ' : ''}${h.verb} ${/lead|stand/.test(h.verb) ? html`<span class="code">${h.name}</span>` : lockLink(h.name)}`)}${
    more > 0 ? ` and ${count(more)} more` : ''}${s.keys ? `${some.length ? ', ' : ''}has ${count(s.keys)} ${s.keys === 1 ? 'key' : 'keys'}` : ''}`;
};

/** @param {View} v */
export function sessions(v) {
  /** @type {Column<Session>[]} */
  const columns = [
    { head: 'Session', order: 'name', class: 'code top', show: (s) => s.id },
    { head: 'Host', order: 'host', class: 'wrap', show: (s) => s.labels?.host },
    { head: 'Command', class: 'rest spare', show: (s) => command(s.labels) },
    { head: 'Team', class: 'rest wrap', show: (s) => s.labels?.team },
    { head: 'Holds or awaits', class: 'sub wrap', show: belongings },
    {
      head: 'Heard', order: 'urgent', class: 'low', mark: (s) => (s.ends ? 'amber' : 'quiet'),
      show: (s) => (s.ends ? `ends in ${lasting(s.ends - v.now)}` : 'on time'),
    },
    {
      head: html`<span class="hidden">Action</span>`, class: 'right full',
      show: (s) => (v.acts && s.may
        ? html`<button class="do" @click=${() => v.ask({ does: 'end', session: s })} aria-label="End session ${s.id}">End…</button>` : nothing),
    },
  ];
  return html`<h1 class="hidden">Sessions</h1>${live(v, 'sessions', 'Sessions', columns)}${whole(v, 'sessions')}`;
}

/** What a node does, in a word or two. @param {View} v @param {Node} n */
function doing(v, n) {
  if (!n.up) return html`<b class="red">${n.state && n.state !== 'serving' ? n.state : 'down'}</b>`;
  const since = v.picture.cell?.since;
  const role = n.role === 'leader' && since ? `leader for ${lasting(v.now - since)}` : n.role;
  return html`${role}${n.state && n.state !== 'serving' ? html`, <b class="amber">${n.state}</b>` : nothing}`;
}

/** How long before its end a certificate is marked. */
const soon = 14 * 864e5;

/** @param {View} v @returns {Record<string, Column<Node>>} */
const ofNode = (v) => ({
  name: { head: 'Node', show: (n) => html`<b class="name">${n.name}</b>` },
  state: { head: 'State', class: 'top', show: (n) => doing(v, n) },
  clients: { head: 'Clients', class: 'code rest spare', show: (n) => n.endpoint },
  heard: { head: 'Last heard', class: 'right rest', show: (n) => (n.up ? 'now' : n.heard ? `${lasting(v.now - n.heard)} ago` : 'not yet') },
  behind: { head: 'Behind', class: 'right rest', show: (n) => (n.up ? count(n.behind ?? 0) : '') },
  free: {
    head: 'Disk free', class: 'right low', label: 'disk free', mark: (n) => (n.scarce ? 'amber' : ''),
    show: (n) => (n.disk ? `${bytes(n.free ?? 0)} of ${bytes(n.disk)}` : 'unknown'),
  },
  certificate: {
    head: 'Certificate', class: 'full wrap', label: 'certificate', mark: (n) => (n.certificate && n.certificate - v.now < soon ? 'amber' : ''),
    show: (n) => (!n.certificate ? 'none' : `until ${date(n.certificate)}` + (n.certificate - v.now < soon ? `, in ${lasting(n.certificate - v.now)}` : '')),
  },
  version: { head: 'Version', class: 'rest', show: (n) => n.version },
});

/** @param {View} v */
export function nodes(v) {
  const c = ofNode(v);
  return live(v, 'nodes', 'Nodes', v.picture.cell?.part ? [c.name, c.state] : [c.name, c.state, c.behind, c.free]);
}

/** @param {View} v */
export function cluster(v) {
  const c = v.picture.cell;
  if (!c) return nothing;
  const spare = c.up - Math.floor(c.voters / 2) - 1, of = ofNode(v);
  return html`<h1 class="hidden">Cluster</h1>${live(v, 'nodes', 'Nodes', c.part ? [of.name, of.state, of.clients, of.heard] : Object.values(of))}
    <h2>State</h2>
    <dl>
      ${c.part ? nothing : html`<dt>Used</dt><dd>${bytes(c.bytes)} of ${bytes(c.quota)} (${Math.round(100 * c.bytes / c.quota)} %). At the quota new locks are refused, releases are not.</dd>`}
      <dt>Revision</dt><dd>${v.picture.revision}, history since ${c.kept ?? 'the beginning'}</dd>
      <dt>Can still fail</dt><dd>${spare < 0 ? html`<b class="red">Too many nodes are down: nothing can be granted.</b>`
        : `${spare} ${spare === 1 ? 'node' : 'nodes'} of the ${c.up} that are up`}</dd>
    </dl>`;
}
