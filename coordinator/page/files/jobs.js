// The list of the jobs of conch once. The JSON API delivers their records, and the stream their problems and due times.

/** @import { Column, Job, OnDemandView, View } from './types.js' */
import { html, nothing } from './html.js';
import { hasFailed, pauseState, readJobs, schedule } from './jobrecord.js';
import { hostLink, jobLink } from './links.js';
import { Query } from './query.js';
import { commands, conch } from './shell.js';
import { table } from './table.js';
import { count, moment } from './words.js';

const maxJobs = 500;

/** @type {Query<{ list: Job[], more: boolean }>} */
const jobs = new Query();

const failures = (/** @type {Job} */ job) => job.runs.filter(hasFailed).length;
const missed = (/** @type {Job} */ job) => job.runs.reduce((sum, run) => sum + run.missed, job.pause?.missed ?? 0);

/** @param {View} v @returns {Column<Job>[]} */
function columns(v) {
  const state = (/** @type {Job} */ job) => v.picture.tables.jobs?.rows.get(job.name);
  const next = (/** @type {Job} */ job) => state(job)?.next;
  return [
    { head: 'Job', class: 'wrap', show: (j) => jobLink(j.name) },
    { head: 'Last run', class: 'top right', label: 'last run', show: (j) => j.last && moment(Date.parse(j.last.started), v.now) },
    { head: 'Result', class: 'sub', mark: (j) => (j.last && hasFailed(j.last) ? 'red' : ''), show: (j) => j.last?.result },
    { head: 'Host', class: 'rest wrap', show: (j) => hostLink(j.last?.host) },
    { head: 'Schedule', class: 'quiet rest spare', show: schedule },
    { head: 'Next due', class: 'right rest', show: (j) => next(j) && moment(next(j) ?? 0, v.now) },
    { head: 'Failed', class: 'right low', label: 'failed', show: (j) => failures(j) && count(failures(j)) },
    { head: 'Missed', class: 'right full', label: 'missed', mark: () => 'amber', show: (j) => missed(j) && count(missed(j)) },
    {
      head: 'State', optional: true, class: 'full wrap', mark: () => 'amber',
      show: (j) => [pauseState(v, j), state(j)?.problem].filter(Boolean).join('; '),
    },
  ];
}

/** @type {OnDemandView['streamRequest']} */
export const streamRequest = () => ({ view: 'jobs' });

/** @param {View} v */
export function draw(v) {
  jobs.update(v, '', () => readJobs('', maxJobs));
  const words = v.route.search.toLowerCase().split(/\s+/);
  const list = jobs.result?.list.filter((j) => words.every((w) => `${j.name} ${j.last?.host ?? ''}`.toLowerCase().includes(w)));
  const example = list?.length ? ['Show the runs of a job', conch(v, 'once status', (list.find(failures) ?? list[0]).name)]
    : ['Run a job once a day', conch(v, 'once', 'report', '--every 24h -- date')];
  return html`<h1 class="hidden">Jobs</h1>
    ${jobs.status()}
    ${jobs.error && v.picture.cell?.part
    ? html`<p><code>conch once ls PREFIX</code> lists the jobs under a prefix that you have permission to read.</p>` : nothing}
    ${list?.length ? table(v, 'Jobs', columns(v), list, list.map((j) => j.name)) : nothing}
    ${list?.length === 0 ? html`<p class="none">${v.route.search ? 'No matches in this view.' : 'No jobs.'}</p>` : nothing}
    ${jobs.result?.more ? html`<p>Showing the first ${count(maxJobs)}. <code>conch once ls</code> lists all jobs.</p>` : nothing}
    ${list ? commands(v, [example]) : nothing}`;
}
