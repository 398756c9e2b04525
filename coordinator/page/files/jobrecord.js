// Reads the records that conch once stores for its jobs. internal/jobrecord describes their format.

/** @import { Job, JobPause, JobRecord, JobRun, KeyValue, View } from './types.js' */
import { call } from './actions.js';
import { html } from './html.js';
import { lasting, moment } from './words.js';

const prefix = 'once/';

const encode = (/** @type {string} */ text) => btoa(String.fromCharCode(...new TextEncoder().encode(text)));
const decode = (/** @type {string} */ base64) => new TextDecoder().decode(Uint8Array.from(atob(base64), (c) => c.charCodeAt(0)));

/** Says how a run has ended. @param {JobRun} run @param {boolean} holdsLock */
function result(run, holdsLock) {
  if (!run.ended) return holdsLock ? 'running' : 'lost';
  if (run.exit === null) return 'ended';
  return run.exit === 0 ? 'succeeded' : `exit code ${run.exit}`;
}

/** @param {JobRun} run */
export const hasFailed = (run) => /^exit|^lost/.test(run.result);

/**
 * Separates the runs of a record from its pause entries, whose periods are empty.
 * @param {JobRecord} record
 */
function splitPause(record) {
  /** @type {JobPause | undefined} */
  let pause;
  /** @type {JobRun[]} */
  const runs = [];
  for (const entry of record.runs ?? []) {
    if (entry.begin === entry.end && Date.parse(entry.end) > 0) {
      const until = Math.max(Date.parse(entry.end), Date.parse(entry.ended ?? entry.end));
      pause = { from: Date.parse(entry.started), until, user: entry.user, reason: entry.reason ?? '', missed: entry.missed };
      continue;
    }
    let { missed } = entry;
    if (pause) { // An older client that runs after a pause counts the paused periods as missed.
      const sincePause = Math.max(0, Math.floor((Date.parse(entry.begin) - pause.until) / record.every_ms));
      missed = pause.missed + Math.min(missed, sincePause);
    }
    runs.push({ ...entry, missed, result: result(entry, false) });
    pause = undefined;
  }
  return { runs, pause };
}

/** Returns nothing for a key that another program has written. @param {KeyValue} kv @returns {Promise<Job | undefined>} */
async function parseJob(kv) {
  /** @type {JobRecord | null} */
  let record;
  try {
    record = JSON.parse(decode(kv.value ?? ''));
  } catch {
    return undefined;
  }
  if (!record?.every_ms || !Array.isArray(record.runs ?? [])) return undefined;
  const name = decode(kv.key).slice(prefix.length), { runs, pause } = splitPause(record), last = runs.at(-1);
  if (last && !last.ended) {
    const { current } = await call('CheckToken', { name: last.under || name, token: last.token });
    last.result = result(last, current);
  }
  return { name, every: record.every_ms, at: record.at_ms, runs, last, pause };
}

/** Reads one job or, without a name, the first jobs. @param {string} name @param {number} limit */
export async function readJobs(name, limit) {
  const found = await call('Range', { key: encode(prefix + name), rangeEnd: name ? '' : encode('once0'), limit });
  /** @type {Job[]} */
  const list = [];
  for (const kv of found.kvs ?? []) {
    const job = await parseJob(kv);
    if (job) list.push(job);
  }
  return { list, more: !!found.more };
}

/** A length of time without a trailing zero, such as 24h. @param {number} ms */
export const interval = (ms) => lasting(ms).replace(/ 0+\w$/, '');

/** @param {Job} job */
export function schedule({ last, every, at }) {
  if (last?.cron) return html`<code>${last.cron}</code> ${last.tz}`;
  return `every ${interval(every)}${at ? ` at ${new Date(at).toISOString().slice(11, 16)}` : ''}`;
}

/** Describes a job's pause, or returns '' if it has none now. @param {View} v @param {Job} job */
export function pauseState(v, { pause }) {
  if (!pause || pause.until <= v.now) return '';
  return new Date(pause.until).getUTCFullYear() < 9999 ? `paused until ${moment(pause.until, v.now)}` : 'paused';
}
