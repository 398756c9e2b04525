// The list of jobs. The node searches, filters and sorts the jobs, and sends one page of their summaries.

/** @import { Column, Job, OnDemandView, View } from './types.js' */
import { html, nothing } from './html.js';
import { legend, stateMark, stateOf, strip } from './jobmarks.js';
import { missedPeriods, nextAttempt, notice, pauseState, schedule, skippedByPause } from './jobparts.js';
import { hostLink, jobLink } from './links.js';
import { address } from './route.js';
import { commands, conch } from './shell.js';
import { live, pages } from './table.js';
import { count, moment, relative, withLocalTimes } from './words.js';

const filterLabels = {
  all: 'All', attention: 'Needs attention', failed: 'Failed', late: 'Overdue', invalid: 'Invalid', paused: 'Paused',
  running: 'Running', new: 'Never run', ok: 'OK',
};

/** @param {View} v */
function filters({ route, picture: { jobCounts } }) {
  if (!jobCounts?.all && !route.state) return nothing;
  const shown = Object.entries(filterLabels).filter(([state]) => state !== 'invalid' || jobCounts?.invalid);
  return html`<nav class="states" aria-label="Filter by state">${shown.map(([state, label]) => html`
    <a href=${address({ ...route, state: state === 'all' ? '' : state, first: 0 })}
      aria-current=${state === (route.state || 'all') ? 'true' : nothing}>${label} <b>${count(jobCounts?.[state] ?? 0)}</b></a>`)}</nav>`;
}

/** @param {View} v @param {number} [at] */
const time = (v, at) => at && html`<span title=${moment(at, v.now)}>${relative(v, at)}</span>`;

/** @param {View} v @param {Job} job */
function details(v, job) {
  const reason = job.pause?.reason ? `: ${job.pause.reason}` : '';
  const retry = job.retry && `next attempt ${nextAttempt(v, job.retry)}`;
  return [job.position, withLocalTimes(job.problem ?? '', v.now), retry, pauseState(v, job) + reason, skippedByPause(job)].filter(Boolean).join('; ');
}

/** @type {(v: View) => Column<Job>[]} */
const columns = (v) => [
  { head: 'Job', class: 'wrap job', show: (j) => html`${stateMark(j)}${jobLink(j.name)}` },
  { head: 'State', class: 'top', mark: (j) => stateOf(j).colour, show: (j) => stateOf(j).word },
  { head: 'Recent runs', class: 'sub right', show: (j) => j.recent && strip(j.recent) },
  { head: 'Last run', class: 'right rest spare', show: (j) => time(v, j.last?.started) },
  { head: 'Next due', class: 'right low', label: 'due', show: (j) => time(v, j.next) },
  {
    head: 'Missed', class: 'right full', label: 'missed', mark: (j) => (j.overdue && j.problem ? 'amber' : ''),
    show: (j) => missedPeriods(j) && count(missedPeriods(j)),
  },
  { head: 'Schedule', class: 'quiet rest spare cut', show: schedule },
  { head: 'Host', class: 'rest spare cut host', show: (j) => hostLink(j.last?.host) },
  { head: 'Details', optional: true, class: 'full wrap', show: (j) => details(v, j) },
];

/** @type {OnDemandView['streamRequest']} */
export const streamRequest = ({ state }) => ({ order: 'urgent', state: state || undefined });

/** @param {View} v */
export function draw(v) {
  const { jobs } = v.picture.tables, title = html`<h1 class="hidden">Jobs</h1>`;
  const list = [...jobs?.rows.values() ?? []], empty = v.route.search || v.route.state ? 'No matches in this view.' : 'No jobs.';
  const example = list.length ? ['Show the runs of a job', conch(v, 'jobs status', list[0].name)]
    : !!v.picture.cell?.mayTryLocks && ['Run a job once a day', conch(v, 'once', 'report', '--every 24h -- date')];
  return html`${title}${notice(v)}<div class="toolbar">${filters(v)}${legend(list)}</div>
    ${live(v, 'jobs', 'Jobs', columns(v), { kind: 'jobs', news: (j) => (j.problem ? j.state : '') })}${pages(v, 'jobs')}
    ${list.length || !jobs || v.picture.jobsNotice ? nothing : html`<p class="none">${empty}</p>`}
    ${commands(v, [example, ['Check all jobs', conch(v, 'jobs ls', '', '--check')]])}`;
}
