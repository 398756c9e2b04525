// The releases and withdrawals that no node has confirmed in time.

import { isRetryable } from "./errors.mjs";
import { maxRequests } from "./limits.mjs";
import { pause } from "./timing.mjs";
import { maxProbeTimeoutMs, retryPauseMs } from "./transport.mjs";

/** @import { Hold } from "./hold.mjs" */
/** @import { Transport } from "./transport.mjs" */

// A service goes on making calls during an outage, but only the first ones can have reached the cluster.
const maxWithoutSession = 1_000;

/**
 * Repeats releases and withdrawals until the client is closed. Sessions outlive an outage, so the cluster would otherwise keep a
 * lock for a whole TTL, or grant it to a request that nobody waits for. The requests do not keep the process alive.
 */
export class Cleanups {
  #transport;
  #closed;
  /** @type {Set<Hold>} */
  #pending = new Set(); // oldest first
  #running = false;

  /** @param {Transport} transport @param {AbortSignal} closed */
  constructor(transport, closed) {
    this.#transport = transport;
    this.#closed = closed;
  }

  /** @param {Hold} hold */
  add(hold) {
    if (!hold.session && this.#pending.size >= maxWithoutSession) return;
    this.#pending.add(hold);
    if (!this.#running) this.#run();
  }

  /** @param {Hold} hold */
  has(hold) {
    return this.#pending.has(hold);
  }

  /**
   * Works through the pending holds until a request fails, and reports whether none has. The oldest hold goes alone, so that an
   * outage costs one request at a time.
   * @param {number} timeoutMs Of each request.
   */
  async flush(timeoutMs) {
    /** @param {string} method @param {object} body */
    const send = (method, body) => this.#transport.attempt(method, body, timeoutMs, { background: true });
    /** @param {Hold} hold */
    const finish = async (hold) => {
      const isDecided = await hold.repeatCleanup(send).then(() => true, (error) => !isRetryable(error));
      if (isDecided) this.#pending.delete(hold);
      return isDecided;
    };
    for (let size = 1; this.#pending.size; size = maxRequests) {
      const results = await Promise.all([...this.#pending].slice(0, size).map(finish));
      if (results.includes(false)) return false;
    }
    return true;
  }

  async #run() {
    this.#running = true;
    for (let failures = 0; this.#pending.size; ) {
      await pause(retryPauseMs(failures + 1), undefined, true);
      if (this.#closed.aborted) break;
      const succeeded = await this.flush(Math.min(this.#transport.timeoutMs(failures), maxProbeTimeoutMs));
      failures = succeeded ? 0 : failures + 1;
    }
    this.#running = false;
  }
}
