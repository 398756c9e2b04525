// The public client.

import { checkString, isMapCallback, readOptions, typeName } from "./arguments.mjs";
import { Core } from "./core.mjs";
import { processLabels } from "./labels.mjs";
import { runLead } from "./lead.mjs";
import { runOnce } from "./once.mjs";
import { checkWholeNumbers } from "./options.mjs";
import { take } from "./take.mjs";
import { Watch } from "./watch.mjs";
import { textOf } from "./wire.mjs";

/** @import { Claim } from "./claim.mjs" */
/** @import { ClientOptions, CronOptions, ElectOptions, JobResult, JobRun } from "./types.mjs" */
/** @import { Lead, LockOptions, OnceOptions, Take, WatchOptions } from "./types.mjs" */

/** Returns the options of a watch, without the index that map passes. @param {IArguments} given @param {WatchOptions} options */
function watchOptions([name, ...rest], options) {
  return isMapCallback(name, rest) ? {} : options;
}

/** A client of one cluster. Any number of tasks can share it. */
export class Client {
  #core;

  /**
   * Creates a client, which connects at its first call. Environment variables provide the settings that are not given.
   * @param {string | readonly string[] | ClientOptions} [endpoints] A URL from conch access, or host:port as a list or with commas
   *   between them. The options may stand here instead.
   * @param {ClientOptions} [options]
   */
  constructor(endpoints, options) {
    const hasOnlyOptions = options === undefined && typeName(endpoints) === "object";
    const first = /** @type {any} */ (endpoints);
    this.#core = hasOnlyOptions ? new Core(undefined, first) : new Core(first, options);
  }

  /**
   * Waits for the lock name, calls the function with the claim, releases the lock, and returns the function's result. Without a
   * function, it returns the claim, which the caller must release. The lock is exclusive unless the options say otherwise.
   *
   * It throws NotGranted if the option waitMs is over, and Lost if the lock was lost before the function returned.
   * @type {Take<LockOptions>}
   */
  lock = (/** @type {string} */ name, /** @type {any[]} */ ...rest) => take(this.#core, "locks", name, rest);

  /**
   * Waits until this process leads the election name, calls the function with the claim, resigns, and returns the function's result.
   * Without a function, it returns the claim, which the caller must release. To campaign again after a loss, use lead.
   *
   * It throws NotGranted if the option waitMs is over, and Lost if the leadership was lost before the function returned.
   * @type {Take<ElectOptions>}
   */
  elect = (/** @type {string} */ name, /** @type {any[]} */ ...rest) => take(this.#core, "elections", name, rest);

  /**
   * Runs a singleton worker: it campaigns, calls work while this process leads, and resigns. The signal that work gets aborts when the
   * leadership is lost, or when the option signal aborts. work must then stop; lead always waits for it. If work has not returned one
   * lock delay after a loss, lead logs an error, or emits a process warning with the code LOSS_IGNORED.
   *
   * If work returns while it still leads, lead returns its result. After a loss, an outage or an error from work, lead campaigns again,
   * with a pause that grows from 0.1 s to 15 s. Errors are reported as process warnings of the type ConchWarning. lead throws only
   * if the option signal aborts, the client is closed, waitMs is over, or the options are invalid.
   *
   * With the option healthCheck, only a healthy process campaigns, and a leader whose work or event loop hangs is replaced.
   * @type {Lead}
   */
  lead = (/** @type {string} */ name, /** @type {any[]} */ ...rest) => runLead(this.#core, name, rest);

  /**
   * Calls job under the lock name, unless the job already ran in this period on any machine. The job shares its lock and history
   * with conch once. An error from the job is recorded as a failure, and thrown. If this machine's clock is so wrong that the
   * call counts for another period, it ends with the code CLOCK_SKEW. A process warning of the type ConchWarning reports a result
   * that could not be recorded, and the clock skew of a job that failed.
   * @template T
   * @param {string} name @param {OnceOptions | CronOptions} options @param {(lock: Claim, run: JobRun) => T} job
   * @returns {Promise<JobResult<Awaited<T>>>}
   */
  async once(name, options, job) {
    return runOnce(this.#core, name, options, job);
  }

  /**
   * Changes the capacity of a semaphore, even while it is in use. Growing admits waiters immediately. Shrinking takes nothing
   * from holders, and rejects waiters that need more than the new capacity. Callers that still pass the old capacity keep working.
   * If the response is lost, the code is UNKNOWN_OUTCOME, and the resize may still take effect.
   * @param {string} name @param {number} capacity
   * @param {{ reason?: string }} [options] The reason goes to the audit log.
   * @returns {Promise<void>}
   */
  async resize(name, capacity, options = {}) {
    checkString("the name", name);
    const { reason = "" } = readOptions(name, options, { reason: "string" });
    this.#core.signal.throwIfAborted();
    const { user, host } = processLabels();
    const by = [user, host]
      .filter(Boolean)
      .join("@")
      .replace(/[^ -~]/g, "?")
      .slice(0, 128);
    const body = { name, capacity: Number(capacity), reason, by };
    checkWholeNumbers(name, { capacity: body.capacity });
    await this.#core.request("whoAmI", {}); // finds a node with a quorum, because the resize is sent only once
    await this.#core.request("resizeSemaphore", body);
  }

  /**
   * Returns the text of a key, or undefined if there is no such key.
   * @param {string} key
   * @returns {Promise<string | undefined>}
   */
  async get(key) {
    checkString("the key", key);
    const { kvs } = await this.#core.request("range", { key }, this.#core.signal);
    return kvs && textOf(key, kvs[0].value);
  }

  /**
   * Yields the text of a key, and again whenever it has changed; undefined if there is no such key.
   * @param {string} key
   * @param {WatchOptions} [options]
   * @returns {AsyncGenerator<string | undefined, void, void>}
   */
  watch(key, options = {}) {
    checkString("the key", key);
    return new Watch(this.#core, "KEYS", key, watchOptions(arguments, options)).values();
  }

  /**
   * Yields the value of an election's leader, and again whenever it has changed; undefined if nobody leads.
   * @param {string} name
   * @param {WatchOptions} [options]
   * @returns {AsyncGenerator<string | undefined, void, void>}
   */
  watchLeader(name, options = {}) {
    checkString("the name", name);
    return new Watch(this.#core, "ELECTIONS", name, watchOptions(arguments, options)).values();
  }

  /**
   * Closes the client. Waits, watches and later calls throw a ConchError with the code CLOSED, and the signals of held locks abort.
   * The locks are released, but a lock with a function only when that function returns. close waits up to 1 s for such functions.
   * If a cancellation has ended a function with an exception, its lock is released one lock delay later, and close waits for that.
   * The same holds for a lock without a function that was lost before, or whose option signal has aborted.
   * When close returns, every waiting request has been withdrawn, or a process warning of the type ConchWarning has named its lock.
   * @returns {Promise<void>}
   */
  close() {
    return this.#core.close();
  }

  /** Closes the client at the end of a block with await using. */
  [Symbol.asyncDispose]() {
    return this.close();
  }
}
