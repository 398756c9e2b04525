// The views that are lists: locks, elections, sessions and nodes.

/** @import { Column, Contact, Election, Has, KeyLock, Lock, Node, Session, ShardGroup, View } from './types.js' */
import { contactColour, disconnectedFor, lastHeard } from './contact.js';
import { html, nothing } from './html.js';
import { unguarded } from './head.js';
import { electionLink, hostLink, lockLink, owner, sessionLink } from './links.js';
import { address } from './route.js';
import { commands, conch } from './shell.js';
import { awaited } from './stopping.js';
import { live, pages } from './table.js';
import { askTransfer } from './transfer.js';
import { bytes, command, count, date, lasting, took } from './words.js';

/** @param {View} v @param {Lock} l */
export const heldVeryLong = (v, l) => (l.long && v.now > l.long ? 'amber' : '');

/** @param {Lock} l */
export const mode = (l) => (l.capacity ? `${l.used ?? 0} of ${l.capacity} permits` : l.mode);

/** Marks a client that is disconnected, or has missed keep-alives. @param {View} v @param {Contact} c */
const contactNote = (v, c) => (c.disconnected || c.ends ? html` <b class="amber">(${disconnectedFor(v, c) || 'keep-alive overdue'})</b>` : nothing);

/** @param {Lock} l */
const waiterCount = ({ waiting = 0, aside }) => (aside ? `${count(waiting)} (+${count(aside)} disconnected)` : waiting ? count(waiting) : '');

/** Who holds a lock. @param {View} v @param {Lock} l */
export function holders(v, l) {
  if (!l.holders) return html`<b class="amber">none${awaited(v, l)}</b>`;
  return html`${owner(v, l)}${contactNote(v, l)}${l.holders > 1 ? ` and ${count(l.holders - 1)} more` : ''}`;
}

/** @param {View} v @returns {Record<string, Column<Lock>>} */
const ofLock = (v) => ({
  name: { head: 'Lock', order: 'name', class: 'wrap', show: (l) => lockLink(l.name) },
  host: {
    head: 'Holder', order: 'host', class: 'sub wrap',
    show: (l) => html`${holders(v, l)}${l.kept ? ', cached' : ''}${l.expires && l.holders === 1 ? `, expires in ${lasting(l.expires - v.now)}` : ''}`,
  },
  command: { head: 'Command', optional: true, class: 'rest spare cut', show: (l) => command(l.labels) },
  team: { head: 'Team', optional: true, class: 'rest wrap', show: (l) => l.labels?.team },
  mode: { head: 'Mode', optional: true, class: 'rest spare', show: (l) => (l.mode === 'exclusive' ? '' : mode(l)) },
  since: { head: 'Held for', order: 'since', class: 'right top', mark: (l) => heldVeryLong(v, l), show: (l) => l.since && lasting(v.now - l.since) },
  usual: { head: 'Typical hold', optional: true, class: 'right quiet rest', show: (l) => l.usual && took(l.usual) },
  waiting: { head: 'Waiting', order: 'waiting', class: 'right low', label: 'waiting', show: waiterCount },
  first: { head: 'Longest wait', order: 'first', class: 'right rest spare', show: (l) => l.first && lasting(v.now - l.first) },
  token: { head: 'Token', class: 'right quiet rest spare', show: (l) => l.token },
});

/** What stands in place of an empty list. @param {View} v @param {string} text */
const none = (v, text) => html`<p class="none">${v.picture.cell?.reading ? 'Loading…' : text}</p>`;

/** @param {View} v */
export function mostAwaited(v) {
  const c = ofLock(v);
  return v.picture.tables.locks?.total === 0 ? none(v, 'No active locks.')
    : live(v, 'locks', 'Most contended locks', [c.name, c.host, c.since, c.waiting, c.first]);
}

/** Links to the matches of a search in the other lists. @param {View} v */
function matchesElsewhere({ route: { view, search }, picture: { cell } }) {
  const others = /** @type {const} */ (['locks', 'elections', 'sessions']).filter((other) => search && other !== view && (cell?.[other] ?? 0) > 0);
  return others.length ? html`<p class="none">Also matching: ${others.map((other, i) => html`${i ? ', ' : ''}<a href=${address({ view: other, search })}>${
    count(cell?.[other] ?? 0)} ${cell?.[other] === 1 ? other.slice(0, -1) : other}</a>`)}</p>` : nothing;
}

/** @param {View} v @param {keyof import('./types.js').Rows} name */
const whole = (v, name) => html`${v.picture.tables[name]?.total === 0
  ? none(v, v.route.search ? 'No matches in this view.' : `No active ${name}.`) : pages(v, name)}${matchesElsewhere(v)}`;

/** @param {View} v @returns {Column<KeyLock>[]} */
const ofKeyLock = (v) => [
  { head: 'Lock', class: 'wrap', show: (l) => html`<b class="name">${l.name}</b>` },
  { head: 'Holder', class: 'sub', show: (l) => (l.session ? owner(v, l) : 'unknown (too many keys)') },
  { head: 'Value', optional: true, class: 'code rest cut', show: (l) => l.value },
  { head: 'Waiting', class: 'right low', label: 'waiting', show: (l) => l.waiting && count(l.waiting) },
];

/** The locks that clients of etcd and ZooKeeper make of keys. @param {View} v */
function keyLocks(v) {
  const t = v.picture.tables.keylocks;
  if (!t?.total) return nothing;
  return html`<h2>etcd and ZooKeeper locks <small>stored as keys, independent of the locks above</small></h2>
    ${live(v, 'keylocks', 'etcd and ZooKeeper locks', ofKeyLock(v))}
    ${t.total > t.keys.length ? html`<p>Showing the first ${count(t.keys.length)} of ${count(t.total)}. <code>conch locks keys</code> lists them all.</p>` : nothing}`;
}

/** @param {View} v */
export const lockTable = (v) => live(v, 'locks', 'Locks', Object.values(ofLock(v)));

/** @param {View} v */
export const locks = (v) => html`<h1 class="hidden">Locks</h1>${lockTable(v)}${whole(v, 'locks')}${keyLocks(v)}`;

/** @param {View} v @param {Election} e */
const leader = (v, e) => (e.session ? html`${owner(v, e)}${contactNote(v, e)}`
  : html`<b class=${e.lost ? 'amber' : 'quiet'}>none${awaited(v, e)}</b>`);

/** @param {View} v @returns {Record<string, Column<Election>>} */
const ofElection = (v) => ({
  name: { head: 'Election', order: 'name', class: 'wrap', show: (e) => electionLink(e.name) },
  leader: { head: 'Leader', order: 'host', class: 'sub wrap', show: (e) => leader(v, e) },
  since: { head: 'Leader for', order: 'since', class: 'right top', show: (e) => e.since && lasting(v.now - e.since) },
  value: { head: 'Value', optional: true, class: 'code rest cut', show: (e) => e.value },
  term: { head: 'Term', class: 'right rest spare', show: (e) => e.term },
  token: { head: 'Token', class: 'right quiet rest spare', show: (e) => e.token },
  next: {
    head: 'Candidates', class: 'full wrap', label: 'candidates',
    show: (e) => e.next && html`${e.next.map((c, i) => html`${i ? ', ' : ''}${owner(v, c)}${contactNote(v, c)}`)}${(e.waiting ?? 0) + (e.aside ?? 0) > e.next.length ? ', …' : ''}`,
  },
  act: {
    head: html`<span class="hidden">Action</span>`, class: 'rest',
    show: (e) => (v.acts && e.may && e.session && e.waiting
      ? html`<button class="do" @click=${() => e.next && askTransfer(v, e, e.next)}
        aria-label="Transfer the leadership of ${e.name}">Transfer…</button>` : nothing),
  },
});

/** @param {ShardGroup} g */
const groupLink = (g) => html`<a class="name" href=${address({ view: 'elections', search: `${g.name}/` })}>${g.name}</a>
  <span class="quiet nowrap">${count(g.shards)} ${g.shards === 1 ? 'shard' : 'shards'}</span>`;

/** Shows how many shards each host owns. @param {ShardGroup} g */
const shares = ({ owners = [], others, ownerless }) => html`<span class="shares">
  ${owners.map((o) => html`<span>${hostLink(o.host) || 'unknown host'} ×${count(o.shards)}</span>`)}
  ${others ? html`<span>${count(others)} more ${others === 1 ? 'host' : 'hosts'}</span>` : nothing}
  ${ownerless ? html`<b class="amber">${count(ownerless)} without an owner</b>` : nothing}</span>`;

/** The overview's elections, with one row for each group of shards. @param {View} v */
export function leaders(v) {
  const c = ofElection(v), t = v.picture.tables.leaders;
  if (!t?.total) return t ? none(v, 'No active elections.') : nothing;
  /** @type {(column: Column<Election>, ofGroup: (g: ShardGroup) => unknown) => Column<Election | ShardGroup>} */
  const either = ({ head, class: kind, show }, ofGroup) => ({ head, class: kind, show: (r) => ('shards' in r ? ofGroup(r) : show(r)) });
  const columns = [either(c.name, groupLink), either(c.leader, shares), either(c.since, () => '')];
  const more = t.total - t.keys.length;
  return html`${live(v, 'leaders', 'Elections', columns)}${more ? html`<p class="none">
    <a href=${address({ view: 'elections' })}>${count(more)} more ${more === 1 ? 'election' : 'elections'}</a></p>` : nothing}`;
}

/** @param {View} v */
export const electionTable = (v) => live(v, 'elections', 'Elections', Object.values(ofElection(v)));

/** @param {View} v */
export const elections = (v) => html`<h1 class="hidden">Elections</h1>${electionTable(v)}${whole(v, 'elections')}`;

/** @param {Has} h */
export const claimLink = (h) => (/lead|stand/.test(h.verb) ? electionLink(h.name) : lockLink(h.name));

/** @param {Session} s */
export const belongings = (s, links = true) => {
  const some = s.has ?? [], more = s.claims - some.length;
  return html`${some.map((h, i) => html`${i ? ', ' : ''}${h.verb.replace('stands for', 'campaigns in')} ${links ? claimLink(h) : html`<span class="code">${h.name}</span>`}`)}${
    more > 0 ? ` and ${count(more)} more` : ''}${s.keys ? `${some.length ? ', ' : ''}owns ${count(s.keys)} ${s.keys === 1 ? 'key' : 'keys'}` : ''}`;
};

/** @param {View} v */
export function sessionTable(v) {
  /** @type {Column<Session>[]} */
  const columns = [
    { head: 'Session', order: 'name', class: 'top', label: 'session', show: (s) => sessionLink(v, s.id) },
    { head: 'Host', order: 'host', class: 'wrap', show: (s) => hostLink(s.labels?.host) },
    { head: 'Command', optional: true, class: 'rest spare cut', show: (s) => command(s.labels) },
    { head: 'Team', optional: true, class: 'rest wrap', show: (s) => s.labels?.team },
    { head: 'Activity', class: 'full wrap', show: (s) => belongings(s) },
    {
      head: 'Keep-alive', order: 'urgent', class: 'full wrap', mark: contactColour,
      show: (s) => (s.expires ? `handle, expires in ${lasting(s.expires - v.now)}` : lastHeard(v, s)),
    },
    {
      head: html`<span class="hidden">Action</span>`, class: 'rest',
      show: (s) => (v.acts && s.may
        ? html`<button class="do" @click=${() => v.ask({ does: 'end', session: s })} aria-label="End session ${s.id}">End…</button>` : nothing),
    },
  ];
  return live(v, 'sessions', 'Sessions', columns);
}

/** @param {View} v */
export const sessions = (v) => html`<h1 class="hidden">Sessions</h1>${sessionTable(v)}${whole(v, 'sessions')}`;

/** What a node does, in a word or two. @param {View} v @param {Node} n */
function doing(v, n) {
  if (!n.up) return html`<b class="red">down</b>`;
  const since = v.picture.cell?.since;
  const role = n.role === 'leader' && since ? `leader for ${lasting(v.now - since)}` : n.role;
  return html`${role}${n.state && n.state !== 'serving' ? html`, <b class="amber">${n.state}</b>` : nothing}`;
}

/** @type {Column<Node>} */
const zone = { head: 'Zone', class: 'rest', show: (n) => n.zone ?? '' };

/** @param {View} v */
const hasZones = (v) => [...v.picture.tables.nodes?.rows.values() ?? []].some((n) => n.zone);

/** @param {View} v @returns {Record<string, Column<Node>>} */
const ofNode = (v) => ({
  name: { head: 'Node', show: (n) => html`<b class="name">${n.name}</b>` },
  state: { head: 'State', class: 'top', show: (n) => doing(v, n) },
  ...(hasZones(v) ? { zone } : {}),
  clients: { head: 'Client address', class: 'code rest spare', show: (n) => n.endpoint },
  heard: { head: 'Last seen', class: 'right rest', show: (n) => (n.up ? 'now' : n.heard ? `${lasting(v.now - n.heard)} ago` : 'never') },
  behind: { head: 'Lag (entries)', class: 'right rest', show: (n) => (n.up ? count(n.behind ?? 0) : '') },
  free: {
    head: 'Disk free', class: 'right low', label: 'disk free', mark: (n) => (n.scarce ? 'amber' : ''),
    show: (n) => (n.disk ? `${bytes(n.free ?? 0)} of ${bytes(n.disk)}` : 'unknown'),
  },
  certificate: {
    head: 'Certificate', class: 'full wrap', label: 'certificate', mark: (n) => (n.expiring ? 'amber' : ''),
    show: (n) => (!n.certificate ? 'none' : `expires ${date(n.certificate)}` + (n.expiring ? `, in ${lasting(n.certificate - v.now)}` : '')),
  },
  version: { head: 'Version', class: 'rest', show: (n) => n.version },
});

/** @param {View} v */
export function nodes(v) {
  const c = ofNode(v);
  return live(v, 'nodes', 'Nodes', v.picture.cell?.part ? [c.name, c.state] : [c.name, c.state, c.free]);
}

/** @param {View} v */
export function cluster(v) {
  const c = v.picture.cell;
  if (!c) return nothing;
  const of = ofNode(v), tolerance = c.leader ? `${c.spare} ${c.spare === 1 ? 'node' : 'nodes'}` : 'none without a leader';
  return html`<h1 class="hidden">Cluster</h1>${unguarded(v)}${live(v, 'nodes', 'Nodes', c.part ? [of.name, of.state, of.clients, of.heard] : Object.values(of))}
    <h2>Status</h2>
    <dl>
      ${c.part ? nothing : html`<dt>Data size</dt><dd>${bytes(c.bytes)} of ${bytes(c.quota)} (${Math.round(100 * c.bytes / c.quota)} %). At the quota, new locks are rejected; releases still succeed.</dd>`}
      <dt>Revision</dt><dd>${v.picture.revision} (${c.kept ? `compacted up to ${c.kept}` : 'not compacted'})</dd>
      <dt>Failure tolerance</dt><dd>${c.quorumLoss ? html`<b class="red">Quorum is lost</b>` : tolerance} (${c.up} of ${c.voters} up)</dd>
    </dl>
    ${c.part ? nothing : commands(v, [
    ['Run a health check', conch(v, 'status', '', '--check')], !!c.maySave && ['Save a backup', conch(v, 'snapshot save', 'backup.snap')],
    !c.hidden?.includes('audit') && ['Show the audit log', conch(v, 'audit')],
  ])}`;
}
