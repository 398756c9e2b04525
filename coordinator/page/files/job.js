// The view of one job: its schedule, its pause and its stored runs.

/** @import { Column, Job, JobRun, OnDemandView, View } from './types.js' */
import { html, nothing } from './html.js';
import { interval, notice, pauseState, schedule } from './jobparts.js';
import { hostLink, lockLink } from './links.js';
import { commands, conch } from './shell.js';
import { table } from './table.js';
import { count, lasting, moment, took } from './words.js';

/** @param {View} v @param {JobRun} run */
function duration(v, run) {
  if (run.ended) return took(run.ended - run.started);
  return run.result === 'running' ? lasting(v.now - run.started) : '';
}

/** @param {JobRun} run */
const attempt = ({ attempt: n = 0, attempts }) => (attempts ? `${n} of ${attempts}` : n > 1 && n);

/** Describes the failed attempt that a run has replaced. @param {View} v @param {JobRun} run */
function earlierFailure(v, { replaced }) {
  return replaced && `${replaced.result}${replaced.host ? ` on ${replaced.host}` : ''} at ${moment(replaced.started, v.now)}`;
}

/** @type {(v: View) => Column<JobRun>[]} */
const columns = (v) => [
  { head: 'Started', show: (r) => moment(r.started, v.now) },
  { head: 'Result', class: 'top', mark: (r) => (r.failed ? 'red' : ''), show: (r) => r.result },
  { head: 'Host', class: 'sub wrap', show: (r) => hostLink(r.host) },
  { head: 'Duration', class: 'right low', label: 'took', show: (r) => duration(v, r) },
  { head: 'Due', class: 'right quiet rest', show: (r) => moment(r.due, v.now) },
  { head: 'Attempt', optional: true, class: 'right full', label: 'attempt', show: attempt },
  { head: 'Earlier failure', optional: true, class: 'full wrap', label: 'earlier', mark: () => 'amber', show: (r) => earlierFailure(v, r) },
  {
    head: 'Missed before', optional: true, class: 'right full', label: 'missed before', mark: () => 'amber',
    show: (r) => r.missed && count(r.missed),
  },
];

/** @param {View} v @param {Job} job */
function facts(v, job) {
  const { pause, grace, next, declared } = job;
  const relative = next && (next > v.now ? `in ${lasting(next - v.now)}` : `${lasting(v.now - next)} ago`);
  return html`<h2>Schedule</h2><dl>
    <dt>Runs</dt><dd>${schedule(job)}</dd>
    ${declared ? html`<dt>Scheduled since</dt><dd>${moment(declared, v.now)}</dd>` : nothing}
    ${grace ? html`<dt>Grace time</dt><dd>${interval(grace)}</dd>` : nothing}
    ${next ? html`<dt>Next due</dt><dd>${moment(next, v.now)} (${relative})</dd>` : nothing}
    ${pause ? html`<dt>Pause</dt><dd><span class="amber">${pauseState(v, job)}</span>, since ${moment(pause.from, v.now)}${
    pause.user ? `, by ${pause.user}` : ''}${pause.reason ? `: ${pause.reason}` : ''}</dd>` : nothing}
    <dt>Lock</dt><dd>${lockLink(job.name)}</dd></dl>`;
}

/** Renders the standard error that a failed run has kept. @param {View} v @param {JobRun[]} runs */
function keptOutput(v, runs) {
  const run = runs.flatMap((r) => [r, r.replaced]).find((r) => r?.stderr);
  if (!run?.stderr) return nothing;
  const lines = run.stderr.trimEnd().split(/\r?\n/).map((line) => html`${line.replaceAll('\t', '    ')}<br>`);
  return html`<h2>Standard error <small>of the run at ${moment(run.started, v.now)}</small></h2>
    <div class="value" role="region" aria-label="Standard error" tabindex="0">${lines}</div>`;
}

/** @type {OnDemandView['streamRequest']} */
export const streamRequest = () => ({ view: 'jobs' });

/** @param {View} v */
export function draw(v) {
  const { name } = v.route, title = html`<h1 class="title">${name}</h1>`;
  const { jobs, runs } = v.picture.tables, job = jobs?.rows.get(name);
  if (!jobs || !runs) return title;
  if (!job) return html`${title}${v.picture.jobsNotice ? notice(v) : html`<p class="answer">No job has this name.</p>`}`;
  const problem = job.problem ? html`<p class="warning">This job ${job.problem}.</p>` : nothing;
  if (job.invalid) return html`${title}${problem}<p>The job cannot run until its key <code>once/${name}</code> is deleted.</p>`;
  const list = [...runs.rows.values()];
  return html`${title}${problem}${facts(v, job)}${keptOutput(v, list)}
    <h2>Runs <small>newest first</small></h2>
    ${list.length ? table(v, 'Runs', columns(v), list, runs.keys) : html`<p class="none">This job has never run.</p>`}
    ${commands(v, [
    ['Show the runs', conch(v, 'once status', name)],
    job.pause ? ['Resume the job', conch(v, 'once resume', name)] : ['Pause the job', conch(v, 'once pause', name)],
  ])}`;
}
