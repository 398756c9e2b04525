// The views of an election, a session and a host. That of a lock is in lock.js.

/** @import { Column, Contact, Has, SessionFact, View, Waiter } from './types.js' */
import { contactColour, lastHeard, passedOver } from './contact.js';
import { html, nothing } from './html.js';
import { owner } from './links.js';
import { claimLink, electionTable, lockTable, sessionTable } from './lists.js';
import { past, queue, title } from './lock.js';
import { commands, conch, quoted } from './shell.js';
import { awaitedSentence, delayButton, stoppingTable } from './stopping.js';
import { live } from './table.js';
import { askTransfer } from './transfer.js';
import { count, lasting, moment, sentence } from './words.js';

/** Says so if a table has only its first rows. @param {View} v @param {keyof import('./types.js').Rows} name */
function first(v, name) {
  const t = v.picture.tables[name];
  return t && t.total > t.keys.length ? html`<p class="none">Showing the first ${count(t.keys.length)} of ${count(t.total)}.</p>` : nothing;
}

/** @param {View} v @param {Contact} c */
const contact = (v, c) => html`<span class=${contactColour(c)}>${sentence(lastHeard(v, c))}</span>`;

/** @type {Column<Waiter>[]} */
const candidacy = [
  { head: 'Value', optional: true, class: 'code full cut', label: 'value', show: (c) => c.value },
  { head: 'Priority', class: 'right full', label: 'priority', show: (c) => String(c.priority ?? 0) },
];

/** @param {View} v */
export function election(v) {
  const e = v.picture.election, { name } = v.route;
  if (e?.name !== name) return title(v);
  const candidates = [...v.picture.tables.queue?.rows.values() ?? []];
  const transfer = () => askTransfer(v, e, candidates);
  const stand = e.waiting ? `${count(e.waiting)} ${e.waiting === 1 ? 'candidate' : 'candidates'} waiting.` : `No ${e.aside ? 'connected ' : ''}candidates waiting.`;
  return html`${title(v, e.found ? `term ${e.term}` : '')}
    <p class="answer">${e.session ? html`Led by <b>${owner(v, e)}</b> for <b>${lasting(v.now - (e.since ?? 0))}</b>, since ${moment(e.since ?? 0, v.now)}, with fencing token ${e.token}. ${contact(v, e)}`
      : html`<b class=${e.lost ? 'amber' : ''}>No leader.</b>${awaitedSentence(v, e)}`} ${stand}${passedOver(e, 'candidate')}</p>${delayButton(v, 'election', e)}
    ${e.value ? html`<p class="answer">Value: <code>${e.value}</code></p>` : nothing}
    ${v.acts && e.may && e.session && e.waiting ? html`<p class="act"><button class="button" @click=${transfer}>Transfer leadership…</button></p>` : nothing}
    ${stoppingTable(v, 'election', e)}${e.waiting || e.aside ? html`<h2>Candidates</h2>${queue(v, candidacy)}${first(v, 'queue')}` : nothing}${past(v, 'Led')}
    ${commands(v, [
    ['Watch leader changes', conch(v, 'elections observe', name)], ['Show the history', conch(v, 'elections history', name)],
    !!e.session && e.may && ['Make the leader resign', conch(v, 'elections resign', name, `--token ${e.token}`)],
  ])}`;
}

/** @param {View} v @param {SessionFact} s */
function liveness(v, s) {
  if (s.expires) return `This session belongs to a lock handle, which sends no keep-alives. It expires in ${lasting(s.expires - v.now)} unless it is renewed.`;
  return contact(v, s);
}

/** @param {View} v */
export function session(v) {
  const s = v.picture.session;
  if (s?.id !== v.route.name) return title(v);
  if (!s.found) return html`${title(v)}<p class="answer">Session not found. It may have ended${v.picture.cell?.part ? ', or you may lack permission to view it' : ''}.</p>`;
  /** @type {Column<Has>[]} */
  const columns = [
    { head: 'Lock or election', class: 'wrap', show: claimLink }, { head: 'Role', class: 'sub', show: (h) => ({ holds: 'holder', 'waits for': 'waiter', leads: 'leader', 'stands for': 'candidate' })[h.verb] },
    { head: 'Duration', class: 'right top', show: (h) => lasting(v.now - h.since) }, { head: 'Token', class: 'code low', label: 'token', show: (h) => h.token },
  ];
  return html`${title(v)}
    <p class="answer">${s.labels?.host ? html`Host: <b>${owner(v, s)}</b>. ` : nothing}${liveness(v, s)}
      TTL: ${lasting(s.ttl)}.${s.keys ? ` Owns ${count(s.keys)} ${s.keys === 1 ? 'key' : 'keys'}.` : ''}</p>
    ${v.acts && s.may ? html`<p class="act"><button class="button" @click=${() => v.ask({ does: 'end', session: s })}>End session…</button></p>` : nothing}
    <h2>Locks and elections</h2>${s.claims ? html`${live(v, 'claims', 'Locks and elections', columns)}${first(v, 'claims')}` : html`<p class="none">None.</p>`}
    ${s.all || s.identity ? html`<h2>Labels</h2><dl>${s.identity ? html`<dt>Identity</dt><dd class="code">${s.identity}</dd>` : nothing}${
      Object.entries(s.all ?? {}).map(([key, value]) => html`<dt>${key}</dt><dd>${value}</dd>`)}</dl>` : nothing}
    ${commands(v, [['Show the session and its keys', conch(v, 'sessions show', s.id)]])}`;
}

/** @param {View} v */
export function host(v) {
  const parts = /** @type {const} */ ([['locks', 'Locks', 'as holder or waiter', lockTable], ['elections', 'Elections', 'as leader or candidate', electionTable], ['sessions', 'Sessions', '', sessionTable]])
    .filter(([name]) => v.picture.tables[name]?.total);
  return html`${title(v, 'host')}
    ${parts.map(([name, heading, note, table]) => html`<h2>${heading} <small>${note}</small></h2>${table(v)}${first(v, name)}`)}
    ${parts.length || !v.picture.tables.locks ? nothing : html`<p class="answer">${v.picture.cell?.reading ? 'Loading…' : 'This host has no locks, elections or sessions.'}</p>`}
    ${commands(v, [['List locks held by this host', conch(v, 'locks ls', '', `--host ${quoted(v.route.name)}`)]])}`;
}
