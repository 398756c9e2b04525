// Watches of keys and leaders.

import { ConchError, isTransient } from "./errors.mjs";
import { Exchange } from "./exchange.mjs";
import { now, pause } from "./timing.mjs";
import { maxProbeTimeoutMs, probeIntervalMs, retryPauseMs } from "./transport.mjs";
import { allowNotFound, pathOf, textOf } from "./wire.mjs";

/** @import { Core } from "./core.mjs" */
/** @import { WatchOptions } from "./types.mjs" */

const maxMissed = 1000; // values that a watch reads from the history at a time
const slowCallerMs = 1_000; // a caller that takes longer for the values of a key is given the newest value next

/** How a watch reads a key. */
export class KeySource {
  skipsForSlowCallers = true;

  /** @param {string} key */
  constructor(key) {
    this.key = key;
    this.path = pathOf("keys", key);
  }

  /** @param {any} response */
  valueIn(response) {
    return textOf(this.key, response.kvs?.[0]);
  }

  /**
   * Yields the values between two responses, newest first.
   * @param {any} seen @param {any} response @param {(method: string, body: object) => Promise<any>} request
   */
  async *missedValues(seen, response, request) {
    for (let count = 0; count < maxMissed; count++) {
      const revision = Number(response.kvs?.[0]?.modRevision ?? 0) - 1;
      if (revision <= Number(seen.revision)) return;
      response = await request("Range", { key: this.key, revision });
      yield this.valueIn(response);
    }
  }
}

/** How a watch reads the leader of an election. */
export class LeaderSource {
  skipsForSlowCallers = false;

  /** @param {string} name */
  constructor(name) {
    this.name = name;
    this.path = pathOf("elections", name);
  }

  /** @param {any} response */
  valueIn(response) {
    return textOf(this.name, response.election?.leader);
  }

  /**
   * Yields the values of the leaders between two responses, newest first.
   * @param {any} seen @param {any} response @param {(method: string, body: object) => Promise<any>} request
   */
  async *missedValues(seen, { election = {} }, request) {
    const first = seen.election?.createRevision === election.createRevision ? Number(seen.election?.term ?? 0) + 1 : 1;
    const last = Number(election.term ?? 0) - (election.leader ? 1 : 0);
    if (first > last) return;
    const limit = Math.min(last - first + 17, maxMissed); // further leaders may have followed
    const { tenures = [] } = await request("ElectionHistory", { name: this.name, limit });
    for (const tenure of tenures.reverse()) {
      if (tenure.term >= first && tenure.term <= last && tenure.fromRevision > Number(seen.revision)) yield textOf(this.name, tenure);
    }
  }
}

/** Follows a source. A long poll reports a change at once, and after 3 s of silence a linearizable read checks the node. */
export class Watch {
  #core;
  #source;
  #signal;
  #onConnection;
  /** @type {any} */
  #seen; // the last response
  #seenAt = 0;

  /** @param {Core} core @param {KeySource | LeaderSource} source @param {WatchOptions} options */
  constructor(core, source, { signal, onConnection }) {
    this.#core = core;
    this.#source = source;
    this.#signal = signal;
    this.#onConnection = onConnection;
  }

  /** @returns {AsyncGenerator<string | undefined, void, void>} */
  async *values() {
    this.#seen = await this.#core.transport.request(this.#source.path, undefined, { signal: this.#signal }).catch(allowNotFound);
    this.#seenAt = now();
    let last = this.#source.valueIn(this.#seen);
    yield last;
    for (;;) {
      for (const value of (await this.#poll()) ?? (await this.#check())) {
        if (value === last) continue;
        last = value;
        yield value;
      }
    }
  }

  /** Returns the values that a long poll reports, or undefined when it is time for a check. */
  async #poll() {
    const { limits, transport } = this.#core;
    const admitted = limits.listeners.tryEnter();
    if (!admitted) return pause(probeIntervalMs, this.#signal);
    const skip = this.#source.skipsForSlowCallers && now() - this.#seenAt > slowCallerMs;
    try {
      const path = `${this.#source.path}?after=${this.#seen.revision}`;
      const response = await transport.poll(path, undefined, probeIntervalMs, new Exchange(this.#signal)).catch(allowNotFound);
      return response && (await this.#accept(response, transport.timeoutMs(), skip));
    } catch (error) {
      if (!isTransient(error)) throw error;
      return await pause(transport.backoffMs(error), this.#signal);
    } finally {
      limits.listeners.leave();
    }
  }

  /** Reads the present state, from one node after the other, until a node with a quorum responds. Returns the new values. */
  async #check() {
    const { limits, transport } = this.#core;
    const signal = this.#signal;
    const began = now();
    let connected = true;
    for (let failures = 0; ; failures++) {
      const timeoutMs = Math.min(transport.timeoutMs(failures), maxProbeTimeoutMs);
      const read = async () => {
        const response = await transport.attempt(this.#source.path, undefined, timeoutMs, { signal }).catch(allowNotFound);
        return this.#accept(response, timeoutMs, false);
      };
      const values = await limits.requests.run(read, signal).catch((error) => {
        if (!isTransient(error)) throw error;
      });
      if (values) {
        if (!connected) this.#onConnection?.(true);
        return values;
      }
      if (connected && now() - began >= probeIntervalMs) {
        connected = false;
        this.#onConnection?.(false);
      }
      await pause(retryPauseMs(failures + 1), signal);
    }
  }

  /**
   * Advances the watch to a response, and returns the values up to it, oldest first.
   * @param {any} response @param {number} timeoutMs @param {boolean} skip Only the newest value is wanted.
   */
  async #accept(response, timeoutMs, skip) {
    const values = [this.#source.valueIn(response)];
    /** @param {string} method @param {object} body */
    const request = (method, body) => this.#core.transport.attempt(method, body, timeoutMs, { signal: this.#signal });
    try {
      if (!skip) for await (const value of this.#source.missedValues(this.#seen, response, request)) values.push(value);
    } catch (error) {
      if (!(error instanceof ConchError) || isTransient(error)) throw error;
      // After other errors, such as COMPACTED, the history is not available.
    }
    this.#seen = response;
    this.#seenAt = now();
    return values.reverse();
  }
}
