// Finds working connections through a load balancer that picks a node at random for each connection.

import { ConchError, isOverloaded, isRetryable } from "./errors.mjs";
import { Abandoned } from "./exchange.mjs";
import { now, onAbort } from "./timing.mjs";

/** @import { Endpoint } from "./endpoint.mjs" */

export const searchIntervalMs = 150; // between probes
const maxSearchProbes = 12; // that overlap; if none succeeds, the whole cluster is probably down or slow, and gets one probe at a time
const slowSearchIntervalMs = 400; // after maxSearchProbes probes without a success
const searchActiveMs = 5_000; // after a failure, which covers the retry of the failed request
const searchLingerMs = 600; // for which probes stay open without a waiter, which covers the pause before a retry

/**
 * While the search is active, requests wait in order for a connection on which a node has responded. Meanwhile the search sends
 * probes, which are quorum reads on new connections. Probes overlap, so a slow node has time to respond.
 */
export class ConnectionSearch {
  /** How long the last successful probe took. */
  latencyMs = 0;
  #hasIdle;
  #sendProbe;
  /** @type {Set<() => void>} */
  #waiters = new Set(); // one for each request, oldest first; the function sends the request
  /** @type {Map<AbortController, number>} */
  #probes = new Map(); // the open probes, oldest first, with their start times
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer; // starts the next probe, or cancels the probes that no request waits for
  #activeUntil = -Infinity;
  #probeDue = -Infinity;
  #started = 0; // probes since the last success
  /** @type {ConchError | undefined} */
  #error; // of the last probe that failed since the last success

  /**
   * @param {() => boolean} hasIdle Reports whether the next request would reuse a connection.
   * @param {(signal: AbortSignal) => Promise<unknown>} sendProbe
   */
  constructor(hasIdle, sendProbe) {
    this.#hasIdle = hasIdle;
    this.#sendProbe = sendProbe;
  }

  isActive() {
    return now() < this.#activeUntil;
  }

  activate() {
    if (!this.isActive()) this.#reset(0);
    this.#activeUntil = now() + searchActiveMs;
  }

  /** Lets requests open their own connections again. */
  stop() {
    this.#activeUntil = -Infinity;
    this.#cancelProbes();
    for (const send of this.#waiters) send();
  }

  /** Gives the idle connections to waiters, and starts a probe if one is needed and due. */
  wake() {
    for (const send of this.#waiters) {
      if (!this.#hasIdle()) break;
      send();
    }
    if (!this.#waiters.size) return;
    if (now() >= this.#probeDue) this.#runProbe();
    this.#schedule(() => this.wake(), Math.max(1, this.#probeDue - now()));
  }

  /**
   * Waits for an idle connection, and returns the result of send. After the timeout, it fails like a request that got no response.
   * @param {() => Promise<any>} send Must take the connection before its first await.
   * @param {Endpoint} endpoint @param {number} timeoutMs @param {{ signal?: AbortSignal, background?: boolean }} options
   * @returns {Promise<any>}
   */
  whenConnected(send, endpoint, timeoutMs, { signal, background }) {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const leave = (lingerMs = 0) => {
        clearTimeout(timer);
        unsubscribe();
        this.#waiters.delete(waiter);
        if (!this.#waiters.size) this.#schedule(() => this.#cancelProbes(), lingerMs);
      };
      const waiter = () => {
        leave();
        resolve(send());
      };
      const timer = setTimeout(() => {
        leave(searchLingerMs);
        reject(this.#timeoutError(endpoint, timeoutMs));
      }, timeoutMs);
      if (background) timer.unref();
      const unsubscribe = onAbort(signal, () => {
        leave();
        reject(signal?.reason);
      });
      this.#waiters.add(waiter);
      this.wake();
    });
  }

  /** Returns a separate error for each waiter, because callers extend the message. @param {Endpoint} endpoint @param {number} timeoutMs */
  #timeoutError(endpoint, timeoutMs) {
    if (this.#error) return Object.assign(new ConchError(this.#error.code, this.#error.message.replace(/ \(\w+\)$/, "")), this.#error);
    const cause = new Abandoned(`no answer within ${Math.round(timeoutMs)} ms`);
    return Object.assign(new ConchError("UNKNOWN_OUTCOME", `${endpoint.text} does not answer: ${cause.message}`), { cause });
  }

  async #runProbe() {
    const exhausted = this.#started >= maxSearchProbes;
    const started = now();
    this.#probeDue = started + (exhausted ? slowSearchIntervalMs : searchIntervalMs);
    if (exhausted && this.#probes.size) return;
    const probe = new AbortController();
    this.#started++;
    this.#probes.set(probe, started);
    try {
      await this.#sendProbe(probe.signal).finally(() => this.#probes.delete(probe));
    } catch (/** @type {any} */ error) {
      if (probe.signal.aborted) return;
      if (isRetryable(error) && !isOverloaded(error)) this.#error = error;
      else this.stop(); // more probes would not help
      return;
    }
    this.#reset(now() - started);
    this.#cancelProbes(started);
    if (this.#hasIdle()) this.wake();
    else this.stop(); // a proxy closes the connection after each response
  }

  #cancelProbes(startedBefore = Infinity) {
    for (const [probe, started] of this.#probes) {
      if (started < startedBefore) this.#cancel(probe);
    }
  }

  /** @param {AbortController} probe */
  #cancel(probe) {
    this.#probes.delete(probe);
    probe.abort();
  }

  /** @param {() => void} step @param {number} delayMs */
  #schedule(step, delayMs) {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(step, delayMs).unref();
  }

  /** @param {number} latencyMs */
  #reset(latencyMs) {
    this.#started = 0;
    this.#probeDue = -Infinity;
    this.#error = undefined;
    this.latencyMs = latencyMs;
  }
}
