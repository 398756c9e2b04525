// One call of a once-per-period job.

import { performance } from "node:perf_hooks";
import { checkString, checkWork, readOptions } from "./arguments.mjs";
import { Claim } from "./claim.mjs";
import { Lost, NotGranted, invalid, warn } from "./errors.mjs";
import { lockJob, lockJobUnless } from "./job-lock.mjs";
import { clockSkewError, maxWriteAttempts, recordConflictError, warnNotRecorded, writeRecord } from "./job-outcome.mjs";
import { JobRecord } from "./job-record.mjs";
import { checkLabels, processLabels, withDefaultLabels } from "./labels.mjs";
import { ClaimOptions } from "./options.mjs";
import { PlannedJobCall } from "./planned-job.mjs";
import { Schedule, maxSkewMs } from "./schedule.mjs";
import { keepingProcessAlive, pause } from "./timing.mjs";
import { textOf } from "./wire.mjs";

/** @import { Core } from "./core.mjs" */
/** @import { Hold } from "./hold.mjs" */
/** @import { JobResult, JobRun, OnceOptions } from "./types.mjs" */

const onceOptionTypes = {
  cron: "string",
  graceMs: "number",
  attempts: "number",
  retry: "boolean",
  signal: "AbortSignal",
  // Schedule and ClaimOptions check these options.
  everyMs: "any",
  at: "any",
  timeZone: "any",
  ttlMs: "any",
  labels: "any",
  lockDelayMs: "any",
  atMostMs: "any",
};

/** @param {Record<string, any>} run @returns {JobRun} */
const jobRun = ({ begin, end, attempt, missed, host = "", started, exit }) => ({
  begin: new Date(begin),
  end: new Date(end),
  attempt,
  missed,
  host,
  started: new Date(started),
  exit: exit ?? undefined,
});

/** A job's record and both clocks, as one read has found them. */
class JobState {
  /**
   * @param {string} key @param {any} response The response to a Range request with the clock.
   * @param {Schedule} schedule @param {number} grantedAt The time to use if the node does not report its clock; 0 if it is unknown.
   */
  constructor(key, { kvs, clock }, schedule, grantedAt) {
    const clusterTime = Number(clock?.unixMs ?? grantedAt);
    this.record = new JobRecord(key, textOf(key, kvs?.[0]) ?? "");
    this.revision = kvs?.[0]?.modRevision ?? "0"; // at which the record was last changed
    this.called = Date.now(); // on this machine's clock
    this.time = clusterTime || this.called; // on the cluster's clock
    this.moved = Number(clock?.movedMs ?? 0); // the sum of the corrections of the cluster's clock
    this.callTime = schedule.callTime(this.called, this.time);
    this.paused = this.time < this.record.pausedUntil;
    if (clusterTime) this.record.correct(schedule.zone, clusterTime, this.moved);
  }
}

/**
 * One call of once that works with nodes of every version: it acquires the job's lock, records the run that is due, runs the job, and
 * records the result.
 */
class JobCall {
  #core;
  #name;
  #retryLog;
  #key;
  #schedule;
  #retry;
  #lockOptions;
  #signal; // ends waits and retries
  /** @type {{ error: unknown, attempt: number } | undefined} */
  #failure; // of the last attempt, if it may be retried

  /** @param {Core} core @param {string} name @param {OnceOptions} options @param {AbortSignal} signal */
  constructor(core, name, options, signal) {
    const { everyMs, at, timeZone, retry = false, ttlMs, labels = {}, lockDelayMs, atMostMs } = options;
    this.#core = core;
    this.#retryLog = core.newRetryLog("ATTEMPT_FAILED");
    this.#signal = signal;
    this.#name = name;
    this.#key = `once/${name}`;
    this.#schedule = Schedule.of(name, { everyMs, at, timeZone });
    this.#retry = retry;
    checkLabels(name, labels);
    // By the label once, conch once tells other calls of a job from ordinary waiters.
    const labelled = withDefaultLabels(labels, { once: `${this.#schedule.every / 1000}s` });
    this.#lockOptions = { ttlMs, labels: labelled, lockDelayMs, atMostMs };
  }

  /** @param {(lock: Claim, run: JobRun) => unknown} job @returns {Promise<JobResult<any>>} */
  async call(job) {
    const { every } = this.#schedule;
    let lock;
    try {
      lock = await this.#lock(0);
    } catch (held) {
      if (!(held instanceof NotGranted)) throw held;
      const state = await this.#read(undefined, this.#signal);
      const last = state.record.runs.at(-1);
      const running = last && String(last.token) === String(held.details.token) && state.callTime < last.end;
      // With retry, the call may have to take over from the holder.
      if ((running && !this.#retry) || !this.#dueRun(state)) return this.#skipped(state);
      const waited = await lockJobUnless(this.#core, this.#claimOptions(every), this.#signal, async (signal) => {
        const latest = await this.#read(undefined, signal);
        return this.#dueRun(latest) ? undefined : latest;
      });
      if (!waited.lock) return this.#skipped(waited.skip);
      lock = waited.lock;
    }
    for (;;) {
      try {
        const result = await keepingProcessAlive(this.#runIfDue(lock, job));
        if (result) return result;
      } finally {
        await lock.close(); // a lost lock is reported as the failure of the attempt
      }
      await pause(Math.min(1000 * 2 ** ((this.#failure?.attempt ?? 1) - 1), 300_000, every / 10), this.#signal);
      lock = await this.#lock(every);
    }
  }

  /** @param {number} waitMs */
  #claimOptions(waitMs) {
    return new ClaimOptions("locks", this.#name, { ...this.#lockOptions, waitMs });
  }

  /** @param {number} waitMs */
  async #lock(waitMs) {
    return lockJob(this.#core, this.#claimOptions(waitMs), this.#signal);
  }

  /**
   * Runs the job under its lock, if this period needs a run. undefined: the attempt has failed, and may be retried.
   * @param {Hold} lock @param {(lock: Claim, run: JobRun) => unknown} job
   * @returns {Promise<JobResult<unknown> | undefined>}
   */
  async #runIfDue(lock, job) {
    let state, run;
    try {
      [state, run] = await this.#recordStart(lock);
    } catch (e) {
      if (!(e instanceof Lost)) throw e;
      return this.#fail(e, 1);
    }
    if (!run) return this.#skipped(state);
    const began = performance.now();
    const [outcome] = await Promise.allSettled([(async () => job(new Claim(lock), jobRun(run)))()]);
    const held = lock.remainingMs() > 0;
    const exit = outcome.status === "fulfilled" ? 0 : 1;
    const recordError = held && (await this.#recordEnd(lock, state, Math.floor(performance.now() - began), exit).catch((e) => e));
    if (recordError) warnNotRecorded(this.#name, recordError);
    const skew = this.#skewError(state, true);
    if (outcome.status === "rejected" || !held) {
      if (skew) warn(skew.message, skew.code); // the caller gets the job's own error
      return this.#fail(outcome.status === "rejected" ? outcome.reason : lock.signal.reason, run.attempt);
    }
    if (skew) throw skew;
    return { ran: true, paused: false, value: outcome.value, run: jobRun({ ...run, exit }), ...(recordError && { recordError }) };
  }

  /** Returns the run that the call may start. undefined: the job is paused, or already ran in this period. @param {JobState} state */
  #dueRun(state) {
    return state.paused ? undefined : state.record.nextRun(this.#schedule, state.callTime, this.#retry);
  }

  /**
   * Records and returns the run that is due, if any. It throws the last failure if that cannot be retried any more.
   * @param {Hold} lock
   * @returns {Promise<[JobState, Record<string, any> | undefined]>}
   */
  async #recordStart(lock) {
    const { host = "", user = "" } = { ...processLabels(), ...this.#lockOptions.labels };
    for (let i = 0; i < maxWriteAttempts; i++) {
      const state = await this.#read(lock, this.#signal);
      const { record } = state;
      const run = this.#dueRun(state);
      if (this.#failure && (state.paused || run?.attempt === 1)) {
        this.#retry = false;
        throw this.#failure.error;
      }
      if (!run) return [state, undefined];
      Object.assign(run, {
        token: lock.token,
        host,
        user,
        started: state.time,
        ended: null,
        exit: null,
        called: state.called,
        moved_ms: state.moved,
      });
      record.put(this.#schedule, run);
      const written = await this.#write(lock, state);
      if (written) return [state, run];
    }
    throw recordConflictError(this.#name);
  }

  /** @param {Hold} lock @param {JobState} state @param {number} elapsedMs @param {number} exit */
  async #recordEnd(lock, state, elapsedMs, exit) {
    for (let i = 0; i < maxWriteAttempts; i++) {
      const last = state.record.runs.at(-1);
      if (last?.token !== lock.token) return; // the job was removed while it ran
      Object.assign(last, { ended: last.started + elapsedMs, exit });
      const written = await this.#write(lock, state);
      if (written) return;
      state = await this.#read(lock);
    }
    throw recordConflictError(this.#name);
  }

  /** Writes the record. false: it has changed since it was read. @param {Hold} lock @param {JobState} state */
  async #write(lock, state) {
    const revision = await writeRecord(lock, { value: state.record.encode() }, state.revision);
    if (revision) state.revision = revision;
    return Boolean(revision);
  }

  /** @param {JobState} state @returns {JobResult<never>} */
  #skipped(state) {
    if (state.paused) return { ran: false, paused: true };
    const skew = this.#skewError(state, false);
    if (skew) throw skew;
    return { ran: false, paused: false, run: jobRun(state.record.runs[state.record.runs.length - 1]) };
  }

  /**
   * Returns the error CLOCK_SKEW if the call has counted for another period than its caller meant.
   * @param {JobState} state @param {boolean} ran
   */
  #skewError({ called, time, callTime }, ran) {
    const skewMs = Math.abs(called - time);
    if (skewMs <= maxSkewMs || this.#schedule.period(called).begin === this.#schedule.period(callTime).begin) return undefined;
    return clockSkewError(this.#name, called - time, ran);
  }

  /** Throws an error, unless the job is to be retried. @param {unknown} error @param {number} attempt @returns {undefined} */
  #fail(error, attempt) {
    if (!this.#retry || this.#signal.aborted) throw error;
    this.#failure = { error, attempt };
    this.#retryLog.warn("job", this.#name, error, "this attempt has failed");
  }

  /** @param {Hold} [lock] @param {AbortSignal} [signal] */
  async #read(lock, signal) {
    const { transport } = this.#core;
    const response = await transport.request("Range", { key: this.#key, clock: true }, { signal }).catch((e) => {
      if (e.code !== "NOT_ENABLED") throw e;
      return transport.request("Range", { key: this.#key }, { signal });
    });
    return new JobState(this.#key, response, this.#schedule, lock?.since ?? 0);
  }
}

/**
 * Implements Client.once.
 * @param {Core} core @param {string} name @param {unknown} options @param {(lock: Claim, run: JobRun) => unknown} job
 */
export async function runOnce(core, name, options, job) {
  checkString("the name", name);
  checkWork(name, "job", job);
  const checked = readOptions(name, options, onceOptionTypes);
  if ((checked.cron ?? checked.everyMs) === undefined) throw invalid(name, "cron or everyMs is required, such as { cron: '30 2 * * *' }");
  const Call = (checked.cron ?? checked.graceMs ?? checked.attempts) === undefined ? JobCall : PlannedJobCall;
  return core.call(checked.signal, async (signal) => new Call(core, name, checked, signal).call(job));
}
