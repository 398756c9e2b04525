// What the list of jobs and the view of one job have in common.

/** @import { Job, View } from './types.js' */
import { html, nothing } from './html.js';
import { lasting, moment } from './words.js';

/** A length of time without a trailing zero, such as 24h. @param {number} ms */
export const interval = (ms) => lasting(ms).replace(/ 0+\w$/, '');

/** @param {Job} job */
export function schedule({ cron, tz, every, at }) {
  if (cron) return html`<code>${cron}</code> ${tz}`;
  return every ? `every ${interval(every)}${at ? ` at ${new Date(at).toISOString().slice(11, 16)}` : ''}` : '';
}

/** Describes a job's pause, or returns '' if it has none. @param {View} v @param {Job} job */
export function pauseState(v, { pause }) {
  if (!pause) return '';
  return pause.until ? `paused until ${moment(pause.until, v.now)}` : 'paused';
}

/** Says how far away a time is, such as "in 5m". @param {View} v @param {number} at */
export const relative = (v, at) => (at > v.now ? `in ${lasting(at - v.now)}` : `${lasting(v.now - at)} ago`);

/** Counts missed periods as conch jobs ls does. @param {Job} job */
export const missedPeriods = ({ missed = 0, overdue = 0 }) => missed + overdue;

/** Says which jobs the node has left out. @param {View} v */
export function notice({ picture: { jobsNotice: text } }) {
  return text ? html`<p class="warning" role="status">${text[0].toUpperCase() + text.slice(1)}.</p>` : nothing;
}
