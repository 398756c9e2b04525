// The first view: is anything wrong, what is awaited most, who leads.

/** @import { Column, Look, Recent, View } from './types.js' */
import { html, nothing } from './html.js';
import { unguarded } from './head.js';
import { electionLink, lockLink, owner } from './links.js';
import { leaders, mostAwaited, nodes } from './lists.js';
import { address } from './route.js';
import { commands, conch } from './shell.js';
import { live } from './table.js';
import { colour } from './tenures.js';
import { bytes, count, lasting, moment, took } from './words.js';

/** How many more nodes may fail. @param {number} spare */
const spare = (spare) => ['No further one may fail: if one does, nothing can be granted.', 'One more may fail. If two do, nothing can be granted.'][spare]
  ?? `${spare} more may fail.`;

/**
 * What each line says: a word or two in a colour, the view with more, and the sentence.
 * @type {Record<string, { word: string, colour: string, view: string, says: (v: View, l: Look) => unknown }>}
 */
const kinds = {
  node: { word: 'node down', colour: 'red', view: 'cluster', says: (v, l) => `Not heard${l.since ? ` for ${lasting(v.now - l.since)}` : ' since this page’s node started'}. ${spare(l.spare)}` },
  differs: { word: 'wrong state', colour: 'red', view: 'cluster', says: () => 'Its state is not that of the other nodes, so it has ended. Replace it: conch members replace.' },
  disk: { word: 'disk', colour: 'red', view: 'cluster', says: (_, l) => `${bytes(l.free ?? 0)} are free. A node without room cannot store anything.` },
  memory: { word: 'memory', colour: 'red', view: 'cluster', says: () => 'It comes near its limit, so the cell refuses what makes its state grow.' },
  quota: { word: 'nearly full', colour: 'red', view: 'cluster', says: () => 'The state comes near its quota. At the quota new locks are refused, releases are not.' },
  clock: { word: 'wrong clock', colour: 'amber', view: 'cluster', says: () => 'Its clock differs from those of the others. Locks do not depend on it, the times shown do.' },
  held: {
    word: 'held very long', colour: 'amber', view: 'lock',
    says: (v, l) => `By ${l.host || 'somebody'} for ${lasting(v.now - (l.since ?? 0))}, usually ${took(l.usual ?? 0)}. ${l.waiting ? `${count(l.waiting)} ${l.waiting === 1 ? 'waits' : 'wait'}.` : ''}`,
  },
  expiring: {
    word: 'about to expire', colour: 'amber', view: 'lock',
    says: (v, l) => `Its holder ${l.host ?? ''} has not been heard for ${lasting(v.now - (l.since ?? 0))}. Its session ends in ${lasting((l.ends ?? 0) - v.now)}${
      l.next ? `; then ${l.next} is next` : ''}.`,
  },
  lost: {
    word: 'nobody leads', colour: 'amber', view: 'election',
    says: (v, l) => `${l.since ? `For ${lasting(v.now - l.since)}, and n` : 'N'}obody stands. It has had ${l.term} ${l.term === '1' ? 'leader' : 'leaders'}.`,
  },
  certificate: {
    word: 'certificate', colour: 'amber', view: 'cluster',
    says: (v, l) => `${(l.ends ?? 0) > v.now ? `Expires in ${lasting((l.ends ?? 0) - v.now)}, on` : 'Expired on'} ${moment(l.ends ?? 0, v.now).slice(0, -3)}. Renew it where the authority’s keys are: conch certs renew.`,
  },
};

/** @type {Column<Look>[]} */
const whatAndWhere = [
  { head: 'What', mark: (l) => kinds[l.what]?.colour ?? '', show: (l) => html`<b>${kinds[l.what]?.word ?? l.what}</b>` },
  {
    head: 'Where', class: 'top wrap',
    show: (l) => (kinds[l.what]?.view === 'lock' ? lockLink(l.name ?? '') : kinds[l.what]?.view === 'election' ? electionLink(l.name ?? '')
      : html`<a class="name" href=${address({ view: 'cluster' })}>${l.name || 'state'}</a>`),
  },
];

/** The locks that are free again. @param {View} v */
function recent(v) {
  /** @type {Column<Recent>[]} */
  const columns = [
    { head: 'Lock', class: 'wrap', show: (r) => lockLink(r.name) }, { head: 'Held by', class: 'sub wrap', show: (r) => owner(v, r) },
    { head: 'Held for', class: 'right rest', show: (r) => r.since && took(r.until - r.since) },
    { head: 'Ended', class: 'right top', show: (r) => `${lasting(v.now - r.until)} ago` }, { head: 'How', class: 'low', mark: (r) => colour(r.ended), show: (r) => r.ended },
  ];
  return v.picture.tables.recent?.total ? html`<h2>Held last <small>free now</small></h2>${live(v, 'recent', 'Held last', columns)}` : nothing;
}

/** What to try in a cell in which nothing is held. @param {View} v */
const start = (v) => commands(v, [
  ['Take a lock', conch(v, 'lock', 'hello', '-- sleep 60')], ['Elect a leader', conch(v, 'elect', 'primary', '-- sleep 60')],
  ['Run a job once a day', conch(v, 'once', 'report', '--every 24h -- date')],
], 'Try it, and watch it appear');

/** @param {View} v */
export function overview(v) {
  const c = v.picture.cell;
  if (!c) return nothing;
  return html`
    <h1 class="hidden">Overview</h1>
    <p>${c.leader ? html`<b>${c.leader} leads</b>, ` : nothing}${c.up} of ${c.voters} nodes are up.${c.part ? nothing : ` State ${bytes(c.bytes)} of ${bytes(c.quota)}.`}</p>
    ${c.exposed ? nothing : unguarded(v)}
    ${v.picture.tables.look?.total ? html`<h2>Needs a look</h2>
      ${live(v, 'look', 'Needs a look', [...whatAndWhere, { head: 'Details', class: 'full wrap', show: (l) => kinds[l.what]?.says(v, l) }], 'look')}` : nothing}
    <div class="two">
      <section><h2>Most awaited <small>locks with the most waiting</small></h2>${mostAwaited(v)}${recent(v)}${c.locks + c.elections || c.part ? nothing : start(v)}</section>
      <section><h2>Elections</h2>${leaders(v)}<h2>Nodes</h2>${nodes(v)}</section>
    </div>`;
}
