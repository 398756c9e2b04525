// The public client.

import { types } from "node:util";
import { Core } from "./core.mjs";
import { processLabels } from "./labels.mjs";
import { JobCall } from "./once.mjs";
import { take } from "./take.mjs";
import { KeySource, LeaderSource, Watch } from "./watch.mjs";
import { textOf } from "./wire.mjs";

/** @import { Claim } from "./claim.mjs" */
/** @import { ClientOptions, ElectOptions, JobResult, JobRun, LockOptions, OnceOptions, Take, WatchOptions } from "./types.mjs" */

/** A client of one cluster. Any number of tasks can share it. */
export class Client {
  #core;

  /**
   * The environment provides the settings that are not given.
   * @param {string} [endpoints] host:port, with commas between them.
   * @param {ClientOptions} [options]
   */
  constructor(endpoints, options = {}) {
    this.#core = new Core(endpoints, options);
  }

  /** @type {Take<LockOptions>} */
  lock = (/** @type {string} */ name, /** @type {any[]} */ ...rest) => take(this.#core, "locks", name, rest);

  /** @type {Take<ElectOptions>} */
  elect = (/** @type {string} */ name, /** @type {any[]} */ ...rest) => take(this.#core, "elections", name, rest);

  /**
   * Calls job under the lock name, unless the job already ran in this period on any machine. The job shares its lock and history
   * with conch once. An error from the job is recorded as a failure, and thrown. If this machine's clock is so wrong that the
   * call counts for another period, it ends with the code CLOCK_SKEW. A process warning of the type ConchWarning reports a result
   * that could not be recorded, and the clock skew of a job that failed.
   * @template T
   * @param {string} name @param {OnceOptions} options @param {(lock: Claim, run: JobRun) => T} job
   * @returns {Promise<JobResult<Awaited<T>>>}
   */
  async once(name, options, job) {
    if (typeof job !== "function") throw new TypeError(`${name}: the job is ${typeof job}, not a function`);
    if (types.isGeneratorFunction(job)) {
      throw new TypeError(`${name}: the job is a generator function, so calling it runs nothing: pass an ordinary or async function`);
    }
    return new JobCall(this.#core, name, options ?? {}).call(job);
  }

  /**
   * Changes the capacity of a semaphore, even while it is in use. Growing admits waiters immediately. Shrinking takes nothing
   * from holders, and rejects waiters that need more than the new capacity. Callers that still pass the old capacity keep working.
   * If the response is lost, the code is UNKNOWN_OUTCOME, and the resize may still take effect.
   * @param {string} name @param {number} capacity
   * @param {{ reason?: string }} [options] The reason goes to the audit log.
   * @returns {Promise<void>}
   */
  async resize(name, capacity, { reason = "" } = {}) {
    const { user, host } = processLabels();
    const by = [user, host]
      .filter(Boolean)
      .join("@")
      .replace(/[^ -~]/g, "?")
      .slice(0, 128);
    await this.#core.transport.writeAtMostOnce("ResizeSemaphore", { name, capacity, reason, by });
  }

  /**
   * Returns the text of a key, or undefined if there is no such key.
   * @param {string} key
   * @returns {Promise<string | undefined>}
   */
  async get(key) {
    const { kvs } = await this.#core.transport.request("Range", { key });
    return textOf(key, kvs?.[0]);
  }

  /**
   * Yields the text of a key, and again whenever it has changed; undefined if there is no such key.
   * @param {string} key
   * @param {WatchOptions} [options]
   * @returns {AsyncGenerator<string | undefined, void, void>}
   */
  watch(key, options = {}) {
    return new Watch(this.#core, new KeySource(key), options).values();
  }

  /**
   * Yields the value of an election's leader, and again whenever it has changed; undefined if nobody leads.
   * @param {string} name
   * @param {WatchOptions} [options]
   * @returns {AsyncGenerator<string | undefined, void, void>}
   */
  watchLeader(name, options = {}) {
    return new Watch(this.#core, new LeaderSource(name), options).values();
  }

}
