// The key browser: the keys with a prefix, in which keys that continue after a slash are grouped into folders.

/** @import { Column, KeyValue, RangeResponse, Route, View } from './types.js' */
/** @import { KeyRange } from './keyranges.js' */
import { call } from './call.js';
import { escapeKey, prefixEnd, unescapeKey } from './bytes.js';
import { html, nothing } from './html.js';
import { breadcrumbs, folderOf, listAddress, maxPreviewBytes, preview } from './keyparts.js';
import { readableRanges } from './keyranges.js';
import { sessionLink } from './links.js';
import { Query, filterField, filterForm, focusView, pageLinks } from './query.js';
import { address } from './route.js';
import { commands, conch } from './shell.js';
import { steadyTable } from './table.js';
import { bytes } from './words.js';

/**
 * A row of the list.
 * @typedef {object} Entry
 * @property {string} key the key or the folder's prefix, as a byte string
 * @property {KeyRange} range the readable range that contains the entry
 * @property {KeyValue} [record] without its value; a folder has none
 * @property {{ start: string, size: number }} [value]
 */

const pageRows = 100;
const maxKeyBytes = 4096;
/** A page stops reading values once it has read this many bytes. One response can add 2 MiB. */
const maxValueBytesPerPage = 1 << 20;

/**
 * Reads the keys from one key up to, but excluding, another. An empty `to` means no upper limit.
 * @param {string} from
 * @param {string} to
 * @param {boolean} keysOnly
 * @returns {Promise<RangeResponse>}
 */
function readRange(from, to, keysOnly) {
  const single = to === `${from}\0`; // such an end is too long if the key has the maximum size
  return call('Range', { key: btoa(from || '\0'), rangeEnd: single ? '' : btoa(to || '\0'), limit: pageRows + 1, keysOnly, noCount: true });
}

/** Returns the smallest valid key after a key, or '' if there is none. @param {string} key */
const keyAfter = (key) => (key.length < maxKeyBytes ? `${key}\0` : prefixEnd(key));

/**
 * Reads a page of entries, and one more if there is a next page. It skips the contents of folders, so it needs at most one request
 * for each entry or range.
 * @param {KeyRange[]} ranges
 * @param {string} prefix
 * @param {string} first the first key of the page
 * @param {AbortSignal} signal
 */
async function readEntries(ranges, prefix, first, signal) {
  /** @type {Entry[]} */
  const entries = [];
  const end = prefixEnd(prefix);
  let cursor = first > prefix ? first : prefix;
  for (const range of ranges) {
    const to = !end || range.to && range.to < end ? range.to : end;
    if (cursor < range.from) cursor = range.from;
    for (let more = true; more && (!to || cursor < to);) {
      signal.throwIfAborted();
      const response = await readRange(cursor, to, true);
      for (const record of response.kvs ?? []) {
        const key = atob(record.key), folder = key.slice(0, key.indexOf('/', prefix.length) + 1);
        if (key < cursor) continue; // in the folder that was just added
        entries.push(folder ? { key: folder, range } : { key, range, record });
        cursor = folder ? prefixEnd(folder) : keyAfter(key);
        if (entries.length > pageRows || !cursor) return entries;
      }
      more = response.more ?? false;
    }
  }
  return entries;
}

/**
 * Adds values to entries, with one request for each run of adjacent keys.
 * @param {Entry[]} entries
 * @param {AbortSignal} signal
 */
async function addValues(entries, signal) {
  for (let i = 0, budget = maxValueBytesPerPage; i < entries.length && budget > 0; i++) {
    if (!entries[i].record) continue;
    const first = i;
    while (entries[i + 1]?.record && entries[i + 1].range === entries[i].range) i++;
    signal.throwIfAborted();
    const { kvs = [] } = await readRange(entries[first].key, first === i ? `${entries[i].key}\0` : keyAfter(entries[i].key), false);
    for (const { value: base64 = '', ...record } of kvs) {
      const value = atob(base64), entry = entries.find((e) => e.record?.key === record.key);
      if (entry) Object.assign(entry, { record, value: { start: value.slice(0, maxPreviewBytes), size: value.length } });
      budget -= value.length;
    }
  }
}

/** @param {string} prefix @param {string} first @param {AbortSignal} signal */
async function readPage(prefix, first, signal) {
  const ranges = await readableRanges(), found = await readEntries(ranges, prefix, first, signal), entries = found.slice(0, pageRows);
  await addValues(entries, signal);
  return { entries, next: found.at(pageRows)?.key, restricted: !ranges.some((r) => !r.from && !r.to) };
}

/** @type {Query<Awaited<ReturnType<typeof readPage>>>} */
const page = new Query();

/** @param {Entry} entry @param {string} folder the part of the key that the breadcrumbs show */
function entryLink({ key, record }, folder) {
  const name = escapeKey(key.slice(folder.length) || key);
  return record ? html`<a class="name" href=${address({ view: 'key', name: escapeKey(key) })}>${name}</a>`
    : html`<a class="name" href=${listAddress(key)} @click=${focusView}>${name}</a>`;
}

/** @param {Entry} entry */
function valueCell({ record, value }) {
  return value ? preview(value.start, value.size) : html`<span class="quiet">${record ? 'not loaded' : 'folder'}</span>`;
}

/** @type {(v: View, folder: string) => Column<Entry>[]} */
const columns = (v, folder) => [
  { head: 'Key', class: 'key', show: (e) => entryLink(e, folder) },
  { head: 'Value', class: 'sub cut preview', show: valueCell },
  { head: 'Size', optional: true, class: 'right top', show: (e) => e.value && bytes(e.value.size) },
  { head: 'Version', optional: true, class: 'right rest', show: (e) => e.record?.version },
  { head: 'Revision', optional: true, class: 'right rest spare', show: (e) => e.record?.modRevision },
  { head: 'Session', optional: true, class: 'low', label: 'session', show: (e) => e.record?.session && sessionLink(v, e.record.session) },
];

/** @param {Route} route */
const prefixOf = (route) => unescapeKey(route.params.get('prefix') ?? route.search);

/** @param {Route} route */
export const parent = (route) => listAddress(folderOf(prefixOf(route).slice(0, -1)));

/** @param {View} v */
export function draw(v) {
  const prefix = prefixOf(v.route), first = unescapeKey(v.route.params.get('from') ?? ''), folder = folderOf(prefix);
  const current = listAddress(prefix, first);
  page.update(v, current, (signal) => readPage(prefix, first, signal));
  const { entries, next, restricted } = page.result ?? {};
  return html`<h1 class="hidden">Keys</h1>
    ${filterForm(v, { prefix: escapeKey(prefix) }, filterField('Key prefix', 'prefix', escapeKey(prefix), 'config/'))}
    ${prefix ? breadcrumbs(folder) : nothing}${page.status()}
    ${entries?.length ? steadyTable(v, 'keys', 'Keys', columns(v, folder), new Map(entries.map((e) => [e.key, e]))) : nothing}
    ${entries?.length === 0 ? html`<p class="none">${first ? 'No more keys.' : prefix ? 'No keys have this prefix.' : 'No keys.'}</p>` : nothing}
    ${pageLinks({ first: listAddress(prefix), current, next: next && listAddress(prefix, next) }, ['First', 'Previous', 'Next'])}
    ${restricted ? html`<p class="none quiet">Only the keys that you have permission to read are listed.</p>` : nothing}
    ${entries?.length === 0 && !prefix && v.picture.cell?.mayTryKeys ? commands(v, [['Create a key', conch(v, 'kv put', 'config/limit', '12')]]) : nothing}`;
}
