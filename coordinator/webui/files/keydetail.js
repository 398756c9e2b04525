// The view of one key: its value, now or at a past revision, and its history. The stream delivers the history, and the JSON API
// the value.

/** @import { Column, KeySummary, KeyValue, KeyVersion, RangeResponse, Route, Table, View } from './types.js' */
import { call } from './call.js';
import { asText, hexDump, toArray, unescapeKey } from './bytes.js';
import { html, nothing } from './html.js';
import { breadcrumbs, folderOf, listAddress, preview } from './keyparts.js';
import { sessionLink } from './links.js';
import { Query, addressWith, pageLinks } from './query.js';
import { commands, conch } from './shell.js';
import { steadyTable } from './table.js';
import { bytes, count, moment } from './words.js';

/** @typedef {{ record: KeyValue, value: string, lines?: string[] }} Version A binary value has no lines. */

/** How much of a value is shown. The download has the whole value. */
const maxTextBytes = 64 << 10, maxLines = 2000, maxBinaryBytes = 4 << 10;

/** Returns a parameter that is a revision, or ''. @param {Route} route @param {string} name */
const revisionParam = (route, name) => /^[1-9]\d{0,18}$/.exec(route.params.get(name) ?? '')?.[0] ?? '';

/** @param {Route} route */
export const streamRequest = (route) => ({ name: '', key: btoa(unescapeKey(route.name)), before: revisionParam(route, 'before') || '0' });

/** @param {Route} route */
export const parent = (route) => listAddress(folderOf(unescapeKey(route.name)));

/**
 * Reads a key at a revision. The result is a message if there is no value to show.
 * @param {string} key
 * @param {string} revision '' for the current value
 * @param {string} compacted the oldest revision that can be read
 * @returns {Promise<Version | string>}
 */
async function readVersion(key, revision, compacted) {
  const isCompacted = revision && BigInt(revision) < BigInt(compacted);
  /** @type {RangeResponse} */
  const { kvs: [record] = [] } = await call('Range', { key: btoa(key), revision: isCompacted ? compacted : revision || '0' });
  if (isCompacted && (!record || BigInt(record.modRevision) > BigInt(revision))) return `Revision ${revision} has been compacted.`;
  if (!record) return revision ? `The key did not exist at revision ${revision}.` : 'The key does not exist.';
  const value = atob(record.value ?? ''), shown = asText(value.slice(0, maxTextBytes), value.length > maxTextBytes);
  return { record, value, lines: shown?.split(/\r?\n/) };
}

/** @param {string} name @param {string} value */
function download(name, value) {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob([toArray(value)], { type: 'application/octet-stream' }));
  link.download = name.split('/').at(-1) || 'value';
  link.click();
  URL.revokeObjectURL(link.href);
}

/** @param {View} v @param {Version} version */
function valueSection(v, { record, value, lines }) {
  const shown = lines?.slice(0, maxLines) ?? hexDump(value.slice(0, maxBinaryBytes), innerWidth > 700 ? 16 : 8), maxBytes = lines ? maxTextBytes : maxBinaryBytes;
  const limit = lines && lines.length > maxLines ? `${count(maxLines)} lines` : value.length > maxBytes && bytes(maxBytes);
  return html`<p class="answer">Version ${record.version}, written at revision ${record.modRevision}. Created at revision ${record.createRevision}.
      ${record.session ? html`Owned by session ${sessionLink(v, record.session)}.` : nothing}</p>
    <h2>Value <small>${value ? bytes(value.length) : 'empty'}${lines ? '' : ', binary'}${limit ? `; showing the first ${limit}` : ''}</small></h2>
    ${value ? html`<div class="value" role="region" aria-label="Value" tabindex="0">${shown.join('\n')}</div>
      <button class="do" @click=${() => download(v.route.name, value)}>Download</button>` : nothing}`;
}

/** @type {(v: View, selected: string) => Column<KeyVersion>[]} */
const columns = (v, selected) => [
  {
    head: 'Revision', label: 'revision',
    show: (r) => (r.deleted ? html`<span class="code">${r.revision}</span>` : html`<a class="name" aria-current=${r.revision === selected ? 'true' : nothing}
      href=${addressWith('key', { revision: r.revision, before: revisionParam(v.route, 'before') }, v.route.name)} @click=${() => scrollTo(0, 0)}>${r.revision}</a>`),
  },
  { head: 'Time', class: 'top', mark: (r) => (r.time ? '' : 'quiet'), show: (r) => (r.time ? moment(r.time, v.now) : 'unknown') },
  { head: 'Version', class: 'right rest', show: (r) => r.version },
  { head: 'Size', class: 'right low', show: (r) => !r.deleted && bytes(r.size) },
  { head: 'Value', class: 'sub cut preview', mark: (r) => (r.deleted ? 'red' : ''), show: (r) => (r.deleted ? 'deleted' : preview(atob(r.preview ?? ''), r.size)) },
];

/** @param {View} v @param {KeySummary} summary @param {Table<KeyVersion>} versions */
function historySection(v, summary, { total, first, keys, rows }) {
  const revision = revisionParam(v.route, 'revision'), end = first + keys.length;
  const page = (/** @type {string | undefined} */ before) => addressWith('key', { revision, before }, v.route.name);
  return html`<h2>History ${summary.compacted ? html`<small>compacted up to revision ${summary.compacted}</small>` : nothing}</h2>
    ${keys.length ? steadyTable(v, 'versions', 'History', columns(v, revision || (summary.modified ?? '')), rows) : html`<p class="none">No versions are recorded.</p>`}
    ${pageLinks({ first: page(''), current: page(revisionParam(v.route, 'before')), next: end < total ? page(keys.at(-1)) : undefined },
    ['Newest', 'Newer', 'Older'], keys.length ? `${count(first + 1)} to ${count(end)} of ${count(total)}` : '')}`;
}

/** @type {Query<Version | string>} */
const version = new Query();

/**
 * The last history that the stream delivered. It stays on screen while the stream reopens, so that its rows keep the focus.
 * @type {{ id: string, summary: KeySummary, versions: Table<KeyVersion> } | undefined}
 */
let history;

/** @param {View} v */
export function draw(v) {
  const { name } = v.route, key = unescapeKey(name), revision = revisionParam(v.route, 'revision');
  const id = JSON.stringify([v.picture.cell?.who, name]), { key: summary, tables: { versions } } = v.picture;
  if (summary && versions) history = { id, summary, versions };
  const title = html`${breadcrumbs(folderOf(key))}<h1 class="title path">${name}</h1>`;
  if (history?.id !== id) return html`${title}<p class="none" role="status">Loading…</p>`;
  const { modified = '', compacted = '0' } = history.summary;
  version.update(v, `${name} ${revision}`, () => readVersion(key, revision, compacted), revision || `modified ${modified}`);
  const { result } = version, argument = asText(key);
  return html`${title}
    ${revision && revision !== modified ? html`<p class="warning"><span>Showing the key as of revision ${revision}.</span>
      <a href=${addressWith('key', {}, name)}>Show the current value</a></p>` : nothing}
    ${version.status()}${typeof result === 'object' ? valueSection(v, result) : html`<p class="answer">${result}</p>`}
    ${historySection(v, history.summary, history.versions)}
    ${argument ? commands(v, [['Print the value', conch(v, 'kv get', argument)], ['Watch this key', conch(v, 'kv watch', argument)]]) : nothing}`;
}
