// The health check of lead. It runs on the event loop, but the engine decides when it is overdue, because that loop may hang.

import { now } from "./clock.mjs";
import { ConchError, invalid, messageOf } from "./errors.mjs";
import { warningIntervalMs } from "./retry-log.mjs";
import { stackLinesOf } from "./stack.mjs";
import { maxTimerMs, onAbort, pause } from "./timing.mjs";

/** @import { Core } from "./core.mjs" */
/** @import { HealthOptions } from "./types.mjs" */

/** Waits for a promise, but at most until a signal aborts. @template T @param {Promise<T>} promise @param {AbortSignal} signal */
async function unlessAborted(promise, signal) {
  /** @type {PromiseWithResolvers<T | undefined>} */
  const first = Promise.withResolvers();
  const unsubscribe = onAbort(signal, () => first.resolve(undefined));
  promise.then(first.resolve);
  return first.promise.finally(unsubscribe);
}

/** Runs the checks of one call of lead, one at a time, from start until stop. */
export class HealthCheck {
  /** Is called after each check. */
  onResult = () => {};

  #core;
  #name;
  #check;
  #intervalMs;
  #timeoutMs;
  #maxFailures;
  #stop = new AbortController();
  #failures = 0; // in a row
  #cause = ""; // of the last failure
  #checkedAt = -Infinity; // when the last check ended
  #warnedAt = -Infinity;
  #isRunning = false; // also after the timeout
  #wakeNextCheck = () => {}; // is called when a check returns
  #wakeCandidate = () => {}; // is called after each result

  /** @param {Core} core @param {string} name @param {HealthOptions} options */
  constructor(core, name, { healthCheck, healthIntervalMs = 0, healthTimeoutMs = 0, healthFailures = 0 }) {
    for (const [option, ms] of Object.entries({ healthIntervalMs, healthTimeoutMs })) {
      if (!(ms >= 0 && ms <= maxTimerMs)) throw invalid(name, `${option} must be between 0 and ${maxTimerMs} milliseconds, got ${ms}`);
    }
    if (!(Number.isInteger(healthFailures) && healthFailures >= 0)) {
      throw invalid(name, `healthFailures must be a non-negative whole number, got ${healthFailures}`);
    }
    this.#core = core;
    this.#name = name;
    this.#check = healthCheck;
    this.#intervalMs = healthIntervalMs || 2_000;
    this.#timeoutMs = healthTimeoutMs || 5_000;
    this.#maxFailures = healthFailures || 3;
  }

  async start() {
    const { signal } = this.#stop;
    while (!signal.aborted) {
      const failure = await this.#checkInTime();
      if (signal.aborted) return;
      this.#record(failure);
      await pause(this.#intervalMs, signal).catch(() => {}); // an abort ends the loop
    }
  }

  stop() {
    this.#stop.abort();
  }

  /** Says for how long a candidate and a leader stay healthy without another result. Each missing result counts as a timeout. */
  get limits() {
    const roundMs = this.#intervalMs + this.#timeoutMs;
    const leftMs = (/** @type {number} */ maxFailures) => this.#checkedAt + (maxFailures - this.#failures) * roundMs - now();
    const cause = this.#failures >= this.#maxFailures ? this.#cause : "it did not return in time, or the event loop is blocked";
    return { candidateMs: leftMs(1), leaderMs: leftMs(this.#maxFailures), cause };
  }

  /**
   * Waits until the last check has passed. After the deadline, a failed check ends the wait with an error.
   * @param {AbortSignal} signal @param {number} deadline
   */
  async waitUntilHealthy(signal, deadline) {
    while (this.limits.candidateMs <= 0) {
      if (this.#failures && now() >= deadline) throw new ConchError("UNHEALTHY", `${this.#name}: the health check failed: ${this.#cause}`);
      /** @type {PromiseWithResolvers<void>} */
      const { promise, resolve } = Promise.withResolvers();
      this.#wakeCandidate = resolve;
      const leftMs = this.#failures ? deadline - now() : Infinity;
      const timer = leftMs < maxTimerMs ? setTimeout(resolve, Math.max(0, leftMs)) : undefined;
      await unlessAborted(promise, signal);
      clearTimeout(timer);
      signal.throwIfAborted();
    }
  }

  /**
   * A check that has timed out must return before the next check starts.
   * @returns {Promise<{ cause: string, error?: unknown } | undefined>} The failure, if any.
   */
  async #checkInTime() {
    const timeout = { cause: `timed out after ${this.#timeoutMs / 1000} s` };
    const deadline = now() + this.#timeoutMs;
    const round = new AbortController();
    const abort = () => round.abort(this.#stop.signal.reason ?? new DOMException(`the health check ${timeout.cause}`, "TimeoutError"));
    const timer = setTimeout(abort, this.#timeoutMs);
    const unsubscribe = onAbort(this.#stop.signal, abort);
    /** @type {PromiseWithResolvers<void>} */
    const returned = Promise.withResolvers();
    this.#wakeNextCheck = returned.resolve;
    if (this.#isRunning) await unlessAborted(returned.promise, round.signal);
    const failure = round.signal.aborted ? timeout : await unlessAborted(this.#call(round.signal), round.signal);
    clearTimeout(timer);
    unsubscribe();
    return round.signal.aborted || now() > deadline ? timeout : failure; // no timer ends a check that blocks the event loop
  }

  /** @param {AbortSignal} signal @returns {Promise<{ cause: string, error?: unknown } | undefined>} */
  async #call(signal) {
    const check = this.#check;
    this.#isRunning = true;
    try {
      return (await check?.(signal)) === false ? { cause: "it returned false" } : undefined;
    } catch (error) {
      return { cause: messageOf(error), error };
    } finally {
      this.#isRunning = false;
      this.#wakeNextCheck();
    }
  }

  /** @param {{ cause: string, error?: unknown } | undefined} failure */
  #record(failure) {
    this.#checkedAt = now();
    this.#failures = failure ? this.#failures + 1 : 0;
    this.#cause = failure?.cause ?? "";
    this.onResult();
    this.#wakeCandidate();
    if (!failure || now() - this.#warnedAt < warningIntervalMs) return;
    this.#warnedAt = now();
    const message = `election ${JSON.stringify(this.#name)}: the health check failed: ${failure.cause}`;
    this.#core.warn(message + stackLinesOf(failure.error), "UNHEALTHY");
  }
}
