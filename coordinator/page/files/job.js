// The view of one job: its schedule, its pause and its stored runs.

/** @import { Column, Job, JobRun, OnDemandView, View } from './types.js' */
import { html, nothing } from './html.js';
import { hasFailed, interval, pauseState, readJobs, schedule } from './jobrecord.js';
import { hostLink, lockLink } from './links.js';
import { Query } from './query.js';
import { commands, conch } from './shell.js';
import { table } from './table.js';
import { count, lasting, moment, took } from './words.js';

/** @type {Query<{ list: Job[] }>} */
const jobs = new Query();

/** @param {View} v @param {JobRun} run */
function duration(v, run) {
  const started = Date.parse(run.started);
  if (run.ended) return took(Date.parse(run.ended) - started);
  return run.result === 'running' ? lasting(v.now - started) : '';
}

/** @param {JobRun} run */
const attempt = (run) => (run.max_attempts ? `${run.attempt} of ${run.max_attempts}` : run.attempt > 1 && run.attempt);

/** @type {(v: View) => Column<JobRun>[]} */
const columns = (v) => [
  { head: 'Started', show: (r) => moment(Date.parse(r.started), v.now) },
  { head: 'Result', class: 'top', mark: (r) => (hasFailed(r) ? 'red' : ''), show: (r) => r.result },
  { head: 'Host', class: 'sub wrap', show: (r) => hostLink(r.host) },
  { head: 'Duration', class: 'right low', label: 'took', show: (r) => duration(v, r) },
  { head: 'Due', class: 'right quiet rest', show: (r) => moment(Date.parse(r.begin), v.now) },
  { head: 'Attempt', optional: true, class: 'right full', label: 'attempt', show: attempt },
  {
    head: 'Missed before', optional: true, class: 'right full', label: 'missed before', mark: () => 'amber',
    show: (r) => r.missed && count(r.missed),
  },
];

/** @param {View} v @param {Job} job @param {number | undefined} next */
function facts(v, job, next) {
  const paused = pauseState(v, job), { pause, last } = job;
  const relative = next && (next > v.now ? `in ${lasting(next - v.now)}` : `${lasting(v.now - next)} ago`);
  return html`<h2>Schedule</h2><dl>
    <dt>Runs</dt><dd>${schedule(job)}</dd>
    ${last?.grace_ms ? html`<dt>Grace time</dt><dd>${interval(last.grace_ms)}</dd>` : nothing}
    ${next ? html`<dt>Next due</dt><dd>${moment(next, v.now)} (${relative})</dd>` : nothing}
    ${pause && paused ? html`<dt>Pause</dt><dd><span class="amber">${paused}</span>, since ${moment(pause.from, v.now)}${
    pause.user && `, by ${pause.user}`}${pause.reason && `: ${pause.reason}`}</dd>` : nothing}
    <dt>Lock</dt><dd>${lockLink(job.name)}</dd></dl>`;
}

/** Renders the standard error that a failed run has kept. @param {View} v @param {Job} job */
function keptOutput(v, job) {
  const run = job.runs.findLast((r) => r.stderr);
  if (!run?.stderr) return nothing;
  const lines = run.stderr.trimEnd().split(/\r?\n/).map((line) => html`${line.replaceAll('\t', '    ')}<br>`);
  return html`<h2>Standard error <small>of the run at ${moment(Date.parse(run.started), v.now)}</small></h2>
    <div class="value" role="region" aria-label="Standard error" tabindex="0">${lines}</div>`;
}

/** @type {OnDemandView['streamRequest']} */
export const streamRequest = () => ({ view: 'jobs' });

/** @param {View} v */
export function draw(v) {
  const { name } = v.route, title = html`<h1 class="title">${name}</h1>`;
  jobs.update(v, name, () => readJobs(name, 1));
  const job = jobs.result?.list[0], state = v.picture.tables.jobs?.rows.get(name);
  if (!job) return html`${title}${jobs.status()}${jobs.result ? html`<p class="answer">No job has this name.</p>` : nothing}`;
  const runs = [...job.runs].reverse();
  return html`${title}${jobs.status()}
    ${state?.problem ? html`<p class="warning">This job ${state.problem}.</p>` : nothing}
    ${facts(v, job, state?.next)}${keptOutput(v, job)}
    <h2>Runs <small>newest first</small></h2>
    ${runs.length ? table(v, 'Runs', columns(v), runs, runs.map((r) => r.begin)) : html`<p class="none">The job has not run yet.</p>`}
    ${commands(v, [
    ['Show the runs', conch(v, 'once status', name)],
    pauseState(v, job) ? ['Resume the job', conch(v, 'once resume', name)] : ['Pause the job', conch(v, 'once pause', name)],
  ])}`;
}
