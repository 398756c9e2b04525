// The key ranges that the viewer may read. The node denies a range read that exceeds them, so the key browser reads each separately.

import { call } from './call.js';
import { prefixEnd, unescapeKey } from './bytes.js';

/** @typedef {{ from: string, to: string }} KeyRange Half-open, in byte strings. An empty `to` means no upper limit. */

/** A permission on a lock also covers the record of the job with that name, which has this prefix (see coordinator/rbac/jobrecords.go). */
const jobRecordPrefix = 'once/';

/** @param {string} name as a rule has it: plain, or quoted as in Go */
const parseName = (name) => unescapeKey(name.startsWith('"') ? name.slice(1, -1) : name.replaceAll('\\', '\\\\'));

/**
 * Parses the names of a rule, as rights.Range formats them.
 * @param {string} names
 * @returns {KeyRange}
 */
function parseNames(names) {
  const [, form, name] = /^(exactly|under) (.*)$/.exec(names) ?? [];
  if (form === 'exactly') return { from: parseName(name), to: `${parseName(name)}\0` };
  if (form === 'under') return { from: `${parseName(name)}/`, to: prefixEnd(`${parseName(name)}/`) };
  const [from = '', to = ''] = (names.match(/"(?:\\.|[^"\\])*"/g) ?? []).map(parseName);
  return { from, to };
}

/**
 * Returns the key ranges that rules allow reading, sorted and without overlaps.
 * @param {string[]} rules as WhoAmI returns them
 */
export function rangesOfRules(rules) {
  const ranges = rules.flatMap((rule) => {
    const [, verbs = '', kind, names = ''] = /^(\S+) (\S+) (.*)$/.exec(rule) ?? [], { from, to } = parseNames(names);
    if (kind === 'keys' && verbs.includes('read')) return [{ from, to }];
    if (kind !== 'locks' || !/observe|acquire/.test(verbs)) return [];
    return [{ from: jobRecordPrefix + from, to: to ? jobRecordPrefix + to : prefixEnd(jobRecordPrefix) }];
  });
  /** @type {KeyRange[]} */
  const merged = [];
  for (const range of ranges.toSorted((a, b) => (a.from < b.from ? -1 : 1))) {
    const last = merged.at(-1);
    if (!last || last.to && last.to < range.from) merged.push(range);
    else if (last.to && (!range.to || range.to > last.to)) last.to = range.to;
  }
  return merged;
}

/** @returns {Promise<KeyRange[]>} */
export async function readableRanges() {
  const { mode, rules = [] } = await call('WhoAmI', {});
  return mode === 'RIGHTS_ON' ? rangesOfRules(rules) : [{ from: '', to: '' }];
}
