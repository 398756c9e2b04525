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
import { bytes, count, lasting, moment, sentence, took, withLocalTimes } from './words.js';

/** Returns the state of a node that is up but unhealthy, or undefined. @param {View} v @param {Look} l */
const nodeState = (v, l) => (l.what === 'node' ? v.picture.tables.nodes?.rows.get(l.name ?? '')?.state : undefined);

/** @param {View} v @param {Look} l */
function describeNode(v, l) {
  if (nodeState(v, l)) return `Up, but ${nodeState(v, l)}.`;
  return `Unreachable${l.since ? ` for ${lasting(v.now - l.since)}` : ` since ${v.picture.cell?.node} started`}.`;
}

/**
 * What each line says: a word or two in a colour, the view with more, and the facts. The node adds the advice of conch status.
 * @type {Record<string, { word: string, colour: string, view: string, says: (v: View, l: Look) => unknown }>}
 */
const kinds = {
  node: { word: 'node down', colour: 'red', view: 'cluster', says: describeNode },
  differs: { word: 'data mismatch', colour: 'red', view: 'cluster', says: () => 'The node stopped because its data differs from the other nodes.' },
  disk: { word: 'low disk space', colour: 'red', view: 'cluster', says: (_, l) => `${bytes(l.free ?? 0)} free.` },
  memory: { word: 'low memory', colour: 'red', view: 'cluster', says: () => 'The node is near its memory limit.' },
  quota: { word: 'near quota', colour: 'red', view: 'cluster', says: () => 'The data size is near the quota, at which new locks are rejected.' },
  clock: { word: 'clock skew', colour: 'amber', view: 'cluster', says: () => 'The node’s clock differs from the other nodes.' },
  held: {
    word: 'long hold', colour: 'amber', view: 'lock',
    says: (v, l) => `Held${l.host ? ` by ${l.host}` : ''} for ${lasting(v.now - (l.since ?? 0))} (typically ${took(l.usual ?? 0)}). ${l.waiting ? `${count(l.waiting)} waiting.` : ''}`,
  },
  disconnected: { word: 'disconnected', colour: 'amber', view: 'lock', says: (_, l) => l.text },
  expiring: {
    word: 'session expiring', colour: 'amber', view: 'lock',
    says: (v, l) => `No keep-alive from ${l.host || 'the holder'} for ${lasting(v.now - (l.since ?? 0))}. Its session expires in ${lasting((l.ends ?? 0) - v.now)}${
      l.next ? `. Next in the queue: ${l.next}` : ''}.`,
  },
  lost: {
    word: 'no leader', colour: 'amber', view: 'election',
    says: (v, l) => l.text || `The election has no candidates${l.since ? `, and lost its leader ${lasting(v.now - l.since)} ago` : ''}. Last term: ${l.term}.`,
  },
  election: { word: 'failing', colour: 'amber', view: 'election', says: (_, l) => l.text },
  monitoring: { word: 'monitoring', colour: 'amber', view: 'jobs', says: (_, l) => l.text },
  denied: { word: 'denied', colour: 'amber', view: 'jobs', says: (_, l) => l.text },
  job: { word: 'job', colour: 'amber', view: 'jobs', says: (_, l) => l.text },
  link: { word: 'broken link', colour: 'red', view: 'cluster', says: (_, l) => l.text },
  'zone-name': { word: 'zone name', colour: 'amber', view: 'cluster', says: (_, l) => l.text },
  'leader-changes': { word: 'unstable leader', colour: 'amber', view: 'cluster', says: (_, l) => l.text },
  plaintext: { word: 'TLS not required', colour: 'amber', view: 'cluster', says: (_, l) => l.text },
  'client-ca': { word: 'client CA', colour: 'amber', view: 'cluster', says: (_, l) => l.text },
  certificate: {
    word: 'certificate', colour: 'amber', view: 'cluster',
    says: (v, l) => l.text || `${(l.ends ?? 0) > v.now ? `Expires in ${lasting((l.ends ?? 0) - v.now)}, on` : 'Expired on'} ${moment(l.ends ?? 0, v.now).slice(0, -3)}.`,
  },
};

/** @type {(v: View) => Column<Look>[]} */
const whatAndWhere = (v) => [
  { head: 'Warning', mark: (l) => kinds[l.what]?.colour ?? 'red', show: (l) => html`<b>${nodeState(v, l) ? 'node unhealthy' : kinds[l.what]?.word ?? l.what}</b>` },
  {
    head: 'Resource', class: 'top wrap',
    show: (l) => (kinds[l.what]?.view === 'lock' ? (l.election ? electionLink : lockLink)(l.name ?? '')
      : l.what === 'election' && !l.name ? html`<a class="name" href=${address({ view: 'elections' })}>elections</a>`
      : kinds[l.what]?.view === 'election' ? electionLink(l.name ?? '')
      : l.what === 'job' ? html`<a class="name" href=${address({ view: l.name ? 'job' : 'jobs', name: l.name })}>${l.name || 'jobs'}</a>`
      : html`<a class="name" href=${address({ view: l.what === 'monitoring' ? l.name : 'cluster' })}>${l.name || 'cluster'}</a>`),
  },
];

/** Omits a job's name and the command for its status, because the row links to the job. @param {View} v @param {Look} l */
const shortText = (v, { what, name, text }) => (what === 'job' && name && text
  ? withLocalTimes(text.replace(/^job ("(\\.|[^"\\])*"|\S+) /, '').replace(/: see conch jobs .*/, ''), v.now) : text);

/** The locks that are free again. @param {View} v */
function recent(v) {
  /** @type {Column<Recent>[]} */
  const columns = [
    { head: 'Lock', class: 'wrap', show: (r) => lockLink(r.name) }, { head: 'Last holder', class: 'sub wrap', show: (r) => owner(v, r) },
    { head: 'Held for', class: 'right rest', show: (r) => r.since && took(r.until - r.since) },
    { head: 'Ended', class: 'right top', show: (r) => `${lasting(v.now - r.until)} ago` }, { head: 'Outcome', class: 'low', mark: (r) => colour(r.ended), show: (r) => r.ended },
  ];
  return v.picture.tables.recent?.total ? html`<h2>Recently released</h2>${live(v, 'recent', 'Recently released', columns)}` : nothing;
}

/** What to try in a cell in which nothing is held. @param {View} v */
const start = (v) => commands(v, [
  ['Acquire a lock', conch(v, 'lock', 'hello', '-- sleep 60')], ['Elect a leader', conch(v, 'elect', 'primary', '-- sleep 60')],
  ['Run a job once a day', conch(v, 'once', 'report', '--every 24h -- date')],
], 'Get started');

/** @param {View} v */
export function overview(v) {
  const c = v.picture.cell;
  if (!c) return nothing;
  return html`
    <h1 class="hidden">Overview</h1>
    <p>${c.leader ? html`Raft leader: <b>${c.leader}</b>. ` : nothing}${c.up} of ${c.voters} ${c.voters === 1 ? 'node' : 'nodes'} ${c.up === 1 ? 'is' : 'are'} up.${c.part ? nothing : ` Data size: ${bytes(c.bytes)} of ${bytes(c.quota)}.`}</p>
    ${c.exposed ? nothing : unguarded(v)}
    ${v.picture.tables.look?.total ? html`<h2>Warnings</h2>
      ${live(v, 'look', 'Warnings', [
    ...whatAndWhere(v), { head: 'Details', class: 'full wrap', show: (l) => shortText(v, l) ?? html`${kinds[l.what]?.says(v, l)} ${sentence(l.advice)}` },
  ], { kind: 'look', news: () => 'warning' })}` : nothing}
    <div class="two">
      <section><h2>Most contended <small>locks with the most waiters</small></h2>${mostAwaited(v)}</section>
      <section><h2>Elections</h2>${leaders(v)}<h2>Nodes</h2>${nodes(v)}</section>
      <section>${recent(v)}${c.locks + c.elections || c.part || !c.mayTryLocks ? nothing : start(v)}</section>
    </div>`;
}
