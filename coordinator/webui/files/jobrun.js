// Running a job now, and stopping its run. As in the CLI, a request is a short hold of the job's lock, which the replicas watch.

/** @import { Job, JobRun, Question, View } from './types.js' */
import { call } from './call.js';
import { html } from './html.js';
import { conch, quoted } from './shell.js';
import { wasEndedBy } from './tenures.js';
import { lasting, moment } from './words.js';

/** How long after a request its run may start; see RequestTTL in cmd/conch/run. */
const requestTTLMillis = 15_000;
/** How long the view may take to show a run that has started. */
const displayLagMillis = 3000;
/** If the tab closes while it holds the lock, the lock is free again before the request expires. */
const sessionTTLMillis = 5000;

/** This tab's latest request. @type {{ name: string, user: string, token: bigint, granted: number } | undefined} */
let request;

/** @param {View} v */
const userOf = (v) => v.picture.cell?.who || 'web UI';

/** @param {string} name @param {Record<string, string>} labels */
async function requestRun(name, labels) {
  const nonce = btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(16))));
  const { session } = await call('OpenSession', { nonce, ttlMs: sessionTTLMillis, labels });
  try {
    const grant = await call('Acquire', { session, sequence: 1, items: [{ name }], try: true, labels });
    request = { name, user: labels.user, token: BigInt(grant.token), granted: Number(grant.sinceUnixMs) };
  } finally {
    await call('CloseSession', { session }).catch(() => {}); // After a failure, the session expires.
  }
}

/** Throws the error of a request again, in the words of jobs. @param {Error & { code?: string }} error */
function explainRejection(error) {
  if (error.code === 'HELD') error.message = 'The job was not started, because its lock is held. A run may be in progress.';
  if (error.code === 'PERMISSION_DENIED') error.message = 'To run this job, you need the permission “acquire locks” for its name.';
  throw error;
}

/** Returns the dialog that requests a run. @param {View} v @param {Job} job @returns {Question} */
export function runQuestion(v, { name, last, pause }) {
  return {
    verb: 'Run job', subject: name, title: html`Run job <span class="code">${name}</span> now?`,
    isReversible: true, isUnrepeatable: true, reasonNote: 'optional, recorded in the lock’s history',
    facts: [['Last run', last ? `${last.result}, started ${moment(last.started, v.now)}` : 'none']],
    happens: [
      html`<b>One replica runs the job’s line once.</b>`,
      pause ? 'The job stays paused.' : 'If the job has not run in this period yet, this run replaces the scheduled run.',
    ],
    shell: conch(v, 'jobs run', name),
    send: (reason) => requestRun(name, { once: 'request', user: userOf(v), ...(reason && { reason }) })
      .catch(explainRejection),
    stale: 'The job was not started, because the request took too long. Try again.',
  };
}

/** Returns the dialog that stops a run. @param {View} v @param {Job} job @param {JobRun} run @returns {Question} */
export function stopQuestion(v, { name, pause }, { host, started, token }) {
  return {
    verb: 'Stop run', subject: name, title: html`Stop the run of <span class="code">${name}</span>?`,
    facts: [['Host', host || 'unknown'], ['Running for', lasting(v.now - started)]],
    happens: [
      html`<b>The run loses its lock, and counts as failed.</b> Its command receives SIGTERM, then SIGKILL after 5s by default.`,
      pause ? 'No retry follows, also after the pause.' : html`<b>A job with retries starts again.</b> To prevent that, pause the job first.`,
    ],
    shell: conch(v, 'locks break', name, `--token ${quoted(token ?? '')} --reason stopped`),
    send: (reason, by) => call('BreakLock', { name, token, reason, by }),
    done({ picture: { tables } }) {
      const last = tables.jobs?.rows.get(name)?.last, isLast = last?.token === token;
      // The node updates a job's row less often than the stopping holders, so the row can still show the run after its stop.
      const isStopping = tables.stopping?.rows.has(token ?? '') || (isLast && last?.result === 'running');
      if (isStopping) return `Waiting for ${host || 'the host'} to confirm that the run has stopped.`;
      return isLast ? 'The run has lost its lock.' : '';
    },
    wasDone: () => wasEndedBy('LockHistory', name, token, 'broken'),
    stale: 'The run has already ended.',
  };
}

/** Says how far a run has come. A run that was lost may have no recorded end. @param {View} v @param {JobRun} run @param {string} host */
export function describeRun(v, { result, failed, started, ended }, host) {
  const verb = failed ? 'failed' : result;
  if (result === 'running') return `The run started on ${host} at ${moment(started, v.now)}.`;
  if (ended) return `The run ${verb} on ${host} at ${moment(ended, v.now)}.`;
  return `The run that started on ${host} at ${moment(started, v.now)} has ${verb}.`;
}

/** Says what has become of this tab's request for a job, or returns undefined. @param {View} v @param {Job} job */
export function requestStatus(v, { name }) {
  if (request?.name !== name || request.user !== userOf(v)) return undefined;
  const { token, granted } = request, deadline = granted + requestTTLMillis + displayLagMillis;
  const later = [...v.picture.tables.runs?.rows.values() ?? []].filter((r) => BigInt(r.token ?? 0) > token), run = later.at(-1);
  // The first run after a request ends the request, whatever has started that run.
  if (run && run.started < deadline) {
    const host = run.host || 'an unknown host';
    if (!run.requestedBy) return { text: `The request started no run: another run started first, on ${host}.`, isWarning: true };
    return later.length > 1 ? undefined : { text: describeRun(v, run, host) };
  }
  // The replicas take requests again.
  if (later.some((r) => r.requestedBy)) return undefined;
  if (v.now < deadline) return { text: 'Waiting for a replica to start the run…', isPending: true };
  return {
    text: `No replica took the request within ${lasting(requestTTLMillis)}. Check that conch cron is running and has a free slot, `
      + 'and that its crontab sets CONCH_ALLOW_RUN=true above the job’s line.',
    isWarning: true,
  };
}
