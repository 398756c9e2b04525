// The view of one job: its failure, its schedule, its pause, its replicas and its stored runs.

/** @import { Column, Job, JobReplica, JobRun, OnDemandView, View } from './types.js' */
import { html, nothing } from './html.js';
import { durationOf, durationPlot, stateMark, stateOf, strip } from './jobmarks.js';
import { missedPeriods, nextAttempt, notice, pauseState, schedule, skippedByPause } from './jobparts.js';
import { requestStatus, runQuestion, stopQuestion } from './jobrun.js';
import { hostLink, lockLink } from './links.js';
import { isBlocked, jobLockState, title } from './lock.js';
import { commands, conch } from './shell.js';
import { table } from './table.js';
import { ended, operator } from './tenures.js';
import { count, interval, moment, relative, sentence, took, withLocalTimes } from './words.js';

/** @param {View} v @param {JobRun} run */
function duration(v, run) {
  const ms = durationOf(v, run);
  return ms === undefined ? '' : took(ms);
}

/** @param {JobRun} run */
const attempt = ({ attempt: n = 0, attempts }) => (attempts ? `${n} of ${attempts}` : n > 1 && n);

/** @param {JobRun} run */
const attemptAndGap = (run) => (run.unkept ? `${attempt(run)} (${count(run.unkept)} earlier not kept)` : attempt(run));

/** Counts the periods without a run that precede a run. @param {JobRun} run */
function gapBefore({ missed, paused }) {
  return [missed && `${count(missed)} missed`, paused && `${count(paused)} skipped by a pause`].filter(Boolean).join(', ');
}

/** @type {(v: View) => Column<JobRun>[]} */
const columns = (v) => [
  { head: 'Started', show: (r) => moment(r.started, v.now) },
  { head: 'Result', class: 'top', mark: (r) => (r.failed ? 'red' : ''), show: (r) => r.result },
  { head: 'Host', class: 'sub wrap', show: (r) => hostLink(r.host) },
  { head: 'Duration', class: 'right low', label: 'took', show: (r) => duration(v, r) },
  { head: 'Due', class: 'right quiet rest', show: (r) => moment(r.due, v.now) },
  { head: 'Attempt', optional: true, class: 'right full', label: 'attempt', show: attemptAndGap },
  { head: 'Requested by', optional: true, class: 'full wrap', label: 'requested by', show: (r) => r.requestedBy },
  { head: 'Stopped', optional: true, class: 'full wrap', label: 'stopped', show: (r) => r.stopped },
  { head: 'Earlier periods', optional: true, class: 'full wrap', label: 'earlier periods:', mark: (r) => (r.missed ? 'amber' : ''), show: gapBefore },
];

/** @param {View} v @param {Job} job */
function facts(v, job) {
  const { pause, grace, next, declared } = job;
  return html`<h2>Schedule</h2><dl>
    <dt>Runs</dt><dd>${schedule(job)}</dd>
    ${declared ? html`<dt>Scheduled since</dt><dd>${moment(declared, v.now)}</dd>` : nothing}
    ${grace ? html`<dt>Grace time</dt><dd>${interval(grace)}</dd>` : nothing}
    ${job.retry ? html`<dt>Next attempt</dt><dd>${nextAttempt(v, job.retry)}</dd>` : nothing}
    ${job.skipped ? html`<dt>Since the last run</dt><dd>${skippedByPause(job)}</dd>` : nothing}
    ${next ? html`<dt>Next due</dt><dd>${moment(next, v.now)} (${relative(v, next)})</dd>` : nothing}
    ${missedPeriods(job) ? html`<dt>Missed periods</dt><dd>${count(missedPeriods(job))}</dd>` : nothing}
    ${pause ? html`<dt>Pause</dt><dd><span class="amber">${pauseState(v, job)}</span>, since ${moment(pause.from, v.now)}${
    pause.user ? `, by ${pause.user}` : ''}${pause.reason ? `: ${pause.reason}` : ''}</dd>` : nothing}
    <dt>Lock</dt><dd>${lockLink(job.name)}</dd></dl>`;
}

/** @type {(v: View) => Column<JobReplica>[]} */
const replicaColumns = (v) => [
  { head: 'Host', class: 'wrap', show: (r) => hostLink(r.host) },
  { head: 'Role', optional: true, class: 'sub', show: (r) => r.role },
  { head: 'PID', class: 'right quiet top', label: 'pid', show: (r) => r.pid },
  { head: 'Started', class: 'right full', label: 'started', show: (r) => moment(r.started, v.now) },
  { head: 'Line hash', class: 'full', label: 'line hash', show: (r) => html`<code>${r.line}</code>` },
  { head: 'Line loaded', class: 'right full', label: 'line loaded', show: (r) => moment(r.lineSince, v.now) },
];

/** Lists the live replicas of conch cron that have the job's line. @param {View} v */
function replicaList(v) {
  const { replicas } = v.picture.tables, list = [...replicas?.rows.values() ?? []];
  if (!replicas || !list.length) return nothing;
  const differ = new Set(list.flatMap((r) => r.line ?? [])).size > 1;
  return html`<h2>Replicas <small>${count(list.length)} live${differ ? ', with different lines' : ''}</small></h2>
    ${table(v, 'Replicas', replicaColumns(v), list, replicas.keys)}`;
}

/**
 * Renders the output that failed attempts have kept, each at its end. An output may be older than the job's present failure.
 * @param {View} v @param {Job} job @param {JobRun[]} runs the newest first
 */
function keptOutput(v, job, runs) {
  const newest = runs.findIndex((r) => r.failed), success = runs.findIndex((r, i) => i > newest && r.result === 'succeeded');
  const oldest = runs.findLastIndex((r, i) => r.failed && r.due === runs[newest].due && (success < 0 || i < success));
  /** @param {number} i */
  const subject = (i) => {
    if (job.failing && i === newest) return 'the last failure';
    return job.failing && i === oldest ? 'the first failure' : 'an earlier failure';
  };
  return runs.map((run, i) => {
    const heading = `Output of ${subject(i)}`;
    return run.stderr ? html`<h2>${heading} <small>${run.result}, started ${moment(run.started, v.now)}${run.host ? ` on ${run.host}` : ''}</small></h2>
      <div class="value tail" role="region" aria-label=${heading} tabindex="0"><div>${run.stderr.trimEnd()}</div></div>` : nothing;
  }).reverse();
}

/** Whether the record lacks the cause of a loss, or who has stopped the run. Only a live replica records those. @param {JobRun} run */
const isUnexplained = (run) => run.result.startsWith('lost') && !run.stopped && !/expired|restored|not started/.test(run.result);

/** @type {OnDemandView['needsHistory']} */
export const needsHistory = ({ tables }) => [...tables.runs?.rows.values() ?? []].some(isUnexplained);

/** Adds what the history of the job's lock knows about a stopped run. @param {View} v @param {JobRun} run @returns {JobRun} */
function explained(v, run) {
  const t = isUnexplained(run) && v.history.tenures.find((x) => x.token === run.token && ['broken', 'ended'].includes(ended(x)));
  if (!t) return run;
  return { ...run, result: 'lost (broken by an operator)', stopped: [`by ${operator(t) || 'an operator'}`, t.reason].filter(Boolean).join(': ') };
}

/** Says how and where the latest failure ended, and where its output is. @param {View} v @param {JobRun[]} runs */
function lastFailure(v, runs) {
  const run = runs.find((r) => r.failed);
  if (!run) return nothing;
  return html`<h2>Last failure</h2><dl>
    <dt>Result</dt><dd><span class="red">${run.result}</span>${run.ended ? ` after ${duration(v, run)}` : ''}${
    attempt(run) ? `, attempt ${attempt(run)}` : ''}</dd>
    <dt>Host</dt><dd>${hostLink(run.host) || 'unknown'}</dd>
    <dt>Started</dt><dd>${moment(run.started, v.now)} (${relative(v, run.started)})</dd>
    ${run.requestedBy ? html`<dt>Requested by</dt><dd>${run.requestedBy}</dd>` : nothing}
    ${run.stopped ? html`<dt>Stopped</dt><dd>${run.stopped}</dd>` : nothing}
    ${run.noOutput ? html`<dt>Output</dt><dd>${run.noOutput}</dd>` : nothing}</dl>`;
}

/** Says how to run a job that conch cron does not schedule. The cluster does not know its command. @param {View} v @param {Job} job */
function rerun(v, { name, cron, last }) {
  if (cron || !last || last.result === 'running' || name.startsWith('-')) return nothing;
  return commands(v, [['With its command CMD', conch(v, 'once run', name, '-- CMD')]], 'Run the job now');
}

/** Says what is wrong with a job, in the colour of its state, and what the CLI advises. @param {View} v @param {Job} job */
function problemBanner(v, job) {
  const problem = withLocalTimes(job.problem ?? '', v.now);
  return html`<p class="warning ${stateOf(job).colour === 'red' ? 'failure' : ''}">This job ${problem}. ${job.advice?.map(sentence).join(' ')}</p>`;
}

/** Says why Run now is missing for a job with a cron schedule, or returns ''. @param {View} v @param {Job} job */
function runObstacle(v, job) {
  const listed = [...v.picture.tables.replicas?.rows.values() ?? []];
  if (!job.cron || listed.some((r) => r.allowsRun)) return '';
  return `Run now needs ${listed.length ? 'CONCH_ALLOW_RUN=true above the job’s line in the crontab' : 'a listed replica of conch cron'}.`;
}

/** Offers the actions that the user may take. @param {View} v @param {Job} job */
function buttons(v, job) {
  if (!v.acts) return nothing;
  const { mayRun, mayPause, mayStop } = v.picture, running = job.last?.result === 'running' ? job.last : undefined;
  const run = () => v.ask({ does: 'ask', question: (current) => runQuestion(current, job) });
  const pause = () => v.ask({ does: 'pause', job, hours: 0 });
  const stop = () => running && v.ask({ does: 'ask', question: (current) => stopQuestion(current, job, running) });
  return html`<span class="buttons">${mayRun && job.cron && !runObstacle(v, job) ? html`<button class="button ${job.problem && !running ? 'primary' : ''}"
    ?disabled=${!!running || isBlocked(v) || requestStatus(v, job)?.isPending} @click=${run}>Run now…</button>` : nothing}
    ${mayPause ? html`<button class="button" @click=${pause}>${job.pause ? 'Resume' : 'Pause'}…</button>` : nothing}
    ${mayStop && running?.token ? html`<button class="button ${job.shouldStop ? 'primary' : ''}" @click=${stop}>Stop run…</button>` : nothing}</span>`;
}

/** Names the permissions for the buttons that are missing. @param {View} v @param {Job} job */
function missingPermissions({ picture: { mayRun, mayPause, mayStop } }, { cron, last }) {
  const denied = [!mayRun && cron && 'run', !mayPause && 'pause'].filter(Boolean).join(' or ');
  /** @param {string} action @param {string} permission */
  const note = (action, permission) => html`<p class="act quiet">To ${action}, you need the permission “${permission}” for its name.</p>`;
  return html`${denied ? note(`${denied} this job`, 'acquire locks') : nothing}
    ${!mayStop && last?.result === 'running' ? note('stop this job’s run', 'break locks') : nothing}`;
}

/** @type {OnDemandView['streamRequest']} */
export const streamRequest = () => ({ view: 'jobs' });

/** @param {View} v */
export function draw(v) {
  const { name } = v.route;
  const { jobs, runs, replicas } = v.picture.tables, job = jobs?.rows.get(name);
  if (!jobs || !runs) return title(v);
  if (!job) return html`${title(v)}${v.picture.jobsNotice ? notice(v) : html`<p class="answer">No job has this name.</p>`}`;
  const problem = job.problem ? problemBanner(v, job) : nothing;
  if (job.invalid) return html`${title(v)}${problem}<p>The job cannot run until its key <code>once/${name}</code> is deleted.</p>`;
  const list = [...runs.rows.values()].map((run) => explained(v, run)), request = requestStatus(v, job), obstacle = runObstacle(v, job);
  const mayHaveUnlistedReplica = !job.deserted && !replicas?.total;
  return html`${title(v, job.position)}
    <p class="act summary"><span class=${stateOf(job).colour}>${stateMark(job)}${stateOf(job).word}</span>
      ${job.recent ? strip(job.recent) : nothing}${buttons(v, job)}
      <span role="status" class=${request?.isWarning ? 'amber' : ''}>${request?.text}</span></p>
    ${problem}${jobLockState(v)}${missingPermissions(v, job)}${obstacle ? html`<p class="act quiet">${obstacle}</p>` : nothing}
    ${job.failing ? lastFailure(v, list) : nothing}${keptOutput(v, job, list)}
    ${job.problem && v.picture.mayRun ? rerun(v, job) : nothing}${facts(v, job)}${replicaList(v)}${durationPlot(v, list)}
    <h2>Runs <small>newest first</small></h2>
    ${list.length ? table(v, 'Runs', columns(v), list, runs.keys) : html`<p class="none">This job has never run.</p>`}
    ${commands(v, [
    ['Show the runs', conch(v, 'jobs status', name)],
    !!job.cron && !!v.picture.mayRun && (!obstacle || mayHaveUnlistedReplica) && ['Run the job now', conch(v, 'jobs run', name)],
    !!v.picture.mayPause && (job.pause ? ['Resume the job', conch(v, 'jobs resume', name)] : ['Pause the job', conch(v, 'jobs pause', name)]),
  ])}`;
}
