// The audit log, newest first, with the filters of conch audit.

/** @import { AuditEvent, Column, View } from './types.js' */
import { call } from './call.js';
import { pageRows, readPageBefore } from './auditpages.js';
import { html, nothing } from './html.js';
import { electionLink, lockLink } from './links.js';
import { Query, addressWith, filterField, filterForm, pageLinks } from './query.js';
import { commands, conch, quoted } from './shell.js';
import { steadyTable } from './table.js';
import { count, date, moment, parseSince, timestamp } from './words.js';

/** @typedef {{ name: string, identity: string, since: string }} Filters */

/** Renders the authenticated identity. The name that the client reported is not verified, and is marked as such. @param {AuditEvent} e */
function actor(e) {
  const credential = e.credential ? `access token ${e.credential}` : nothing;
  if (e.identity) return html`<span class="code" title=${credential}>${e.identity}</span>`;
  if (e.by) return html`<bdi>${e.by}</bdi> <span class="quiet">(unverified)</span>`;
  if (e.address) return html`<span class="quiet">unauthenticated</span>`;
  if (e.node) return `node ${e.node}`;
  return e.action === 'restore' ? 'offline' : 'the cell';
}

/** @param {AuditEvent} e */
function resource({ kind, name }) {
  if (!name) return nothing;
  if (kind === 'locks') return lockLink(name);
  if (kind === 'elections') return electionLink(name);
  return html`<span class="code">${name}</span>`;
}

/** Describes an event's count, which is the new capacity for a resize, and otherwise a number of keys. @param {AuditEvent} e */
function describeCount(e) {
  const n = Number(e.count ?? 0);
  if (e.action === 'resize') return n ? `capacity ${count(n)}` : 'forgotten';
  if (!n) return '';
  return `${count(n)} ${n === 1 ? 'key' : 'keys'}`;
}

/** Names the candidate of a transfer. @param {AuditEvent} e */
function describeSuccessor({ successor, successorHost }) {
  if (!successor) return '';
  return successorHost ? `to session ${successor} on ${successorHost}` : `to session ${successor}`;
}

/** @param {AuditEvent} e */
function details(e) {
  const facts = [
    e.owner && `owner ${e.owner}`,
    e.kind !== 'sessions' && e.session && `session ${e.session}`,
    e.token && `token ${e.token}`,
    describeSuccessor(e),
    describeCount(e),
  ].filter(Boolean).join(', ');
  if (!e.reason && !facts) return '';
  const note = e.reason && facts ? `(${facts})` : facts;
  return html`<bdi>${e.reason}</bdi> <bdi class="quiet">${note}</bdi>`;
}

/** @param {AuditEvent} e */
function describeAction({ action, kind, outcome }) {
  return outcome === 'done' ? `${action} ${kind}` : `${action} ${kind}, ${outcome}`;
}

/** @param {View} v @param {AuditEvent} e */
function time(v, e) {
  const at = Number(e.timeUnixMs);
  return html`<span title=${date(at)}>${moment(at, v.now)}</span>`;
}

/** @type {(v: View) => Column<AuditEvent>[]} */
const columns = (v) => [
  { head: 'Action', mark: (e) => (e.outcome === 'failed' ? 'red' : ''), show: describeAction },
  { head: 'Time', class: 'top', show: (e) => time(v, e) },
  { head: 'Resource', class: 'full wrap wide', show: resource },
  { head: 'Identity', class: 'full wrap wide', label: 'by', show: actor },
  { head: 'Address', optional: true, class: 'full quiet', label: 'from', show: (e) => e.address },
  { head: 'Details', optional: true, class: 'full wrap wide', show: details },
  { head: 'Revision', class: 'right quiet rest spare', show: (e) => e.revision },
];

/** Says how many events are missing between the events of an unfiltered page. @param {AuditEvent[]} events newest first */
function droppedNote(events) {
  const dropped = Number(events[0].number) - Number(events[events.length - 1].number) + 1 - events.length;
  if (!dropped) return nothing;
  const amount = `${count(dropped)} ${dropped === 1 ? 'event' : 'events'}`;
  return html`<p class="none amber">The audit log reached its size limit and dropped ${amount} in this range.</p>`;
}

/**
 * The command states a timestamp in UTC, because the shell may be in another zone.
 * @param {View} v @param {Filters} filters @param {number} sinceUnixMs
 */
function exportCommand(v, filters, sinceUnixMs) {
  const since = timestamp.test(filters.since) ? new Date(sinceUnixMs).toISOString().replace('.000', '') : filters.since;
  const flags = Object.entries({ ...filters, since }).filter(([, value]) => value).map(([flag, value]) => `--${flag} ${quoted(value)} `);
  return commands(v, [['Export these events', conch(v, 'audit', '', `${flags.join('')}-o json`)]]);
}

/** @type {Query<AuditEvent[]>} */
const page = new Query();

/** @param {View} v @param {AuditEvent[]} events @param {boolean} isFiltered */
function eventTable(v, events, isFiltered) {
  if (events.length) return steadyTable(v, 'audit', 'Audit log', columns(v), new Map(events.map((e) => [e.number, e])));
  return html`<p class="none">${isFiltered ? 'No events match the filters.' : 'No events.'}</p>`;
}

/** @param {View} v @param {Filters} filters @param {number} sinceUnixMs */
function eventList(v, filters, sinceUnixMs) {
  const [before, revision, number] = /^(\d{1,19})-(\d{1,19})$/.exec(v.route.params.get('before') ?? '') ?? [];
  const pageAddress = (/** @type {string | undefined} */ position) => addressWith('audit', { ...filters, before: position });
  page.update(v, pageAddress(before), (signal) => readPageBefore((request) => {
    signal.throwIfAborted();
    return call('Audit', { ...request, name: filters.name, identity: filters.identity, sinceUnixMs });
  }, before ? { revision, number } : undefined), before);
  if (!page.result) return page.status();
  const events = page.result.slice(0, pageRows);
  const isFiltered = Object.values(filters).some(Boolean);
  const oldest = page.result.length > pageRows && events[pageRows - 1];
  const next = oldest ? pageAddress(`${oldest.revision}-${oldest.number}`) : undefined;
  return html`${page.status()}
    ${eventTable(v, events, isFiltered)}
    ${events.length && !isFiltered ? droppedNote(page.result) : nothing}
    ${pageLinks({ first: pageAddress(''), current: pageAddress(before), next }, ['Newest', 'Newer', 'Older'])}
    ${exportCommand(v, filters, sinceUnixMs)}`;
}

/** @param {View} v */
export function draw(v) {
  const param = (/** @type {string} */ name) => v.route.params.get(name)?.trim() ?? '';
  const filters = { name: param('name'), identity: param('identity'), since: param('since') };
  const sinceUnixMs = parseSince(filters.since, v.now);
  const fields = [
    filterField('Resource name', 'name', filters.name, 'db/primary'),
    filterField('Identity', 'identity', filters.identity, 'ann or team-a/'),
    filterField('Since', 'since', filters.since, '24h or 2025-05-01'),
  ];
  const sinceError = '“Since” must be a duration such as 24h, or a time such as 2025-05-01 10:30:00.';
  return html`<h1 class="hidden">Audit log</h1>
    ${filterForm(v, filters, fields)}
    ${Number.isNaN(sinceUnixMs) ? html`<p class="none red" role="alert">${sinceError}</p>` : eventList(v, filters, sinceUnixMs)}`;
}
