// Times, sizes and names as people read and write them.

/** @import { Labels, Time } from './types.js' */

const two = (/** @type {number} */ n) => String(n).padStart(2, '0');

/**
 * A length of time, such as 14h 22m.
 * @param {number} ms
 */
export function lasting(ms) {
  const s = Math.max(0, Math.floor(ms / 1000)), m = Math.floor(s / 60), h = Math.floor(m / 60);
  if (s < 1) return '<1s';
  if (m < 10) return m ? `${m}m ${two(s % 60)}s` : `${s}s`;
  if (h < 1) return `${m}m`;
  return h < 48 ? `${h}h ${two(m % 60)}m` : `${Math.floor(h / 24)}d ${h % 24}h`;
}

/** A length of time without a trailing zero, such as 24h. @param {number} ms */
export const interval = (ms) => lasting(ms).replace(/ 0+\w$/, '');

/** Says how far away a time is, such as "in 5m". @param {{ now: Time }} v @param {Time} at */
export const relative = (v, at) => (at > v.now ? `in ${lasting(at - v.now)}` : `${lasting(v.now - at)} ago`);

/** A length that is over, and so can be told in milliseconds. @param {number} ms */
export const took = (ms) => (ms >= 1000 ? lasting(ms) : ms < 1 ? '<1ms' : `${Math.round(ms)}ms`);

const dayOf = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' });
const dateOf = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short', year: 'numeric' });
const timeOf = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit', second: '2-digit' });

/**
 * A moment: the time of day, with the date if it is not today, and with the year if it is not this year.
 * @param {Time} at
 * @param {Time} now
 */
export function moment(at, now) {
  if (dateOf.format(at) === dateOf.format(now)) return timeOf.format(at);
  const isThisYear = new Date(at).getFullYear() === new Date(now).getFullYear();
  return `${(isThisYear ? dayOf : dateOf).format(at)} ${timeOf.format(at)}`;
}

/** Turns a message of the node into a sentence. A command at its end gets no full stop, which would be copied with it. @param {string} [text] */
export const sentence = (text) => (text ? text[0].toUpperCase() + text.slice(1) + (/\b(run:?|see|with) conch [^;,]*$/.test(text) ? '' : '.') : '');

/**
 * Converts the times in a node's text, which are in UTC, to the zone of the page.
 * @param {string} text
 * @param {Time} now
 */
export const withLocalTimes = (text, now) => text.replace(/(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d) UTC/g, (match, day, time) => {
  const at = Date.parse(`${day}T${time}Z`);
  return Number.isNaN(at) ? match : moment(at, now);
});

/** The units of a duration, by their names. @type {[RegExp, number][]} */
const units = [[/^ms$/, 1], [/^s(ec(ond)?s?)?$/, 1e3], [/^m(in(ute)?s?)?$/, 6e4], [/^h((ou)?rs?)?$/, 36e5], [/^d(ays?)?$/, 864e5], [/^w(eeks?)?$/, 6048e5]];
export const timestamp = /^(\d{4}-\d\d-(\d\d))(?:[ T]((?:[01]\d|2[0-3]):\d\d(?::\d\d(?:\.\d+)?)?)(Z|[+-]\d\d:\d\d)?)?$/;

/**
 * Parses a duration that counts back from now, or a timestamp, as conch audit does. A timestamp without a zone is local time.
 * @param {string} since
 * @param {number} now
 * @returns {number} Unix milliseconds; 0 for no limit, and NaN if the text is invalid
 */
export function parseSince(since, now) {
  if (/^(\d+(\.\d+)? *[a-z]+ *)+$/.test(since)) {
    const parts = [...since.matchAll(/([\d.]+) *([a-z]+)/g)].map(([, n, unit]) => Number(n) * (units.find(([name]) => name.test(unit))?.[1] ?? NaN));
    return Math.max(0, Math.round(parts.reduce((t, part) => t - part, now)));
  }
  const [, day, dayOfMonth, time = '00:00', offset = ''] = timestamp.exec(since) ?? [], at = Date.parse(`${day}T${time}${offset}`);
  if (at > 0 && new Date(day).getUTCDate() === Number(dayOfMonth)) return at; // Date.parse accepts February 30.
  return since ? NaN : 0;
}

/** @param {Time} at */
export const date = (at) => dateOf.format(at);

/** The zone that moments are in, such as Europe/Berlin. An abbreviation would be wrong for half of the year. */
export const zone = timeOf.resolvedOptions().timeZone;

/**
 * A size, such as 412 MiB.
 * @param {number} n
 */
export function bytes(n) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  let i = 0;
  for (; n >= 1000 && i < units.length - 1; i++) n /= 1024;
  return `${n < 9.95 && i > 1 ? n.toFixed(1) : Math.round(n)} ${units[i]}`;
}

/** @param {number} n */
export const count = (n) => n.toLocaleString('en-GB').replaceAll(',', ' ');

/**
 * Who a claim or session belongs to: its host or, without one, its session.
 * @param {Labels | null | undefined} labels
 * @param {string} [session]
 */
export const host = (labels, session) => labels?.host || (session ? `session ${session}` : '');

/**
 * The program: the name that it gives itself, if any, and its command on one line.
 * @param {Labels | null | undefined} labels
 */
export const command = (labels) => [labels?.client, labels?.cmd].filter(Boolean).join(': ').replace(/\s*\n\s*/g, ' ');
