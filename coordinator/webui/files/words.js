// Times, sizes and names as people read them.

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
