// The list of the jobs of conch once. The node searches the jobs, and sends one page of their summaries.

/** @import { Column, Job, View } from './types.js' */
import { html, nothing } from './html.js';
import { notice, pauseState, schedule } from './jobparts.js';
import { hostLink, jobLink } from './links.js';
import { commands, conch } from './shell.js';
import { pages, table } from './table.js';
import { count, moment } from './words.js';

/** The same number as in jobs.go. */
const jobsPerPage = 500;

/** @param {Job} job */
const lastResult = (job) => job.last?.result ?? (job.invalid ? 'unknown' : 'never run');

/** @type {(v: View) => Column<Job>[]} */
const columns = (v) => [
  { head: 'Job', class: 'wrap', show: (j) => jobLink(j.name) },
  { head: 'Last run', class: 'top right', label: 'last run', show: (j) => j.last && moment(j.last.started, v.now) },
  { head: 'Result', class: 'sub', mark: (j) => (j.invalid || j.last?.failed ? 'red' : ''), show: lastResult },
  { head: 'Host', class: 'rest wrap', show: (j) => hostLink(j.last?.host) },
  { head: 'Schedule', class: 'quiet rest spare', show: schedule },
  { head: 'Next due', class: 'right rest', show: (j) => j.next && moment(j.next, v.now) },
  { head: 'Failed', class: 'right low', label: 'failed', show: (j) => j.failed && count(j.failed) },
  { head: 'Missed', class: 'right full', label: 'missed', mark: () => 'amber', show: (j) => j.missed && count(j.missed) },
  {
    head: 'State', optional: true, class: 'full wrap', mark: () => 'amber',
    show: (j) => [pauseState(v, j), j.problem].filter(Boolean).join('; '),
  },
];

/** @param {View} v */
export function draw(v) {
  const { jobs } = v.picture.tables, title = html`<h1 class="hidden">Jobs</h1>`;
  if (!jobs) return title;
  const list = [...jobs.rows.values()];
  const example = list.length ? ['Show the runs of a job', conch(v, 'once status', (list.find((j) => j.problem) ?? list[0]).name)]
    : ['Run a job once a day', conch(v, 'once', 'report', '--every 24h -- date')];
  return html`${title}${notice(v)}${pages(v, 'jobs', jobsPerPage)}
    ${list.length ? table(v, 'Jobs', columns(v), list, jobs.keys) : nothing}
    ${list.length || v.picture.jobsNotice ? nothing : html`<p class="none">${v.route.search ? 'No matches in this view.' : 'No jobs.'}</p>`}
    ${commands(v, [example])}`;
}
