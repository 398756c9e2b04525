// What the list of jobs and the view of one job have in common.

/** @import { Job, View } from './types.js' */
import { html, nothing } from './html.js';
import { count, interval, lasting, moment, sentence } from './words.js';

const dayMillis = 864e5;

/** @param {number} ms since midnight */
const clock = (ms) => new Date(ms).toISOString().slice(11, 16);

/**
 * Returns the zone of an interval's time of day, such as UTC+09:00. The job's record has no zone, but a due time reveals its offset.
 * @param {number} every @param {number} at @param {number} due
 */
function impliedZone(every, at, due) {
  const cycle = dayMillis % every ? dayMillis : every, east = ((at - due) % cycle + cycle) % cycle;
  if (!east) return 'UTC';
  // Few people live east of UTC+13:30.
  return east < cycle * 9 / 16 ? `UTC+${clock(east)}` : `UTC−${clock(cycle - east)}`;
}

/** @param {Job} job */
export function schedule({ cron, tz, every, at, last }) {
  if (cron) return html`<code>${cron}</code> ${tz || 'UTC'}`;
  if (!every) return '';
  const hasTimeOfDay = last && at !== undefined && (at > 0 || every % dayMillis === 0);
  return `every ${interval(every)}${hasTimeOfDay ? ` at ${clock(at)} ${impliedZone(every, at, last.due)}` : ''}`;
}

/** Says how many due times a pause has skipped since the last run, or returns ''. @param {Job} job */
export const skippedByPause = ({ skipped }) => (skipped ? `${count(skipped)} due ${skipped === 1 ? 'time' : 'times'} skipped by the pause` : '');

/** Says when a retry is expected. @param {View} v @param {number} at */
export const nextAttempt = (v, at) => (at > v.now ? `in ${lasting(at - v.now)}, at ${moment(at, v.now)}` : `due since ${moment(at, v.now)}`);

/** Describes a job's pause, or returns '' if it has none. @param {View} v @param {Job} job */
export function pauseState(v, { pause }) {
  if (!pause) return '';
  return pause.until ? `paused until ${moment(pause.until, v.now)}` : 'paused';
}

/** Counts missed periods as conch jobs ls does. @param {Job} job */
export const missedPeriods = ({ missed = 0, overdue = 0 }) => missed + overdue;

/** Says which jobs the node has left out. @param {View} v */
export function notice({ picture: { jobsNotice: text } }) {
  return text ? html`<p class="warning" role="status">${sentence(text)}</p>` : nothing;
}
