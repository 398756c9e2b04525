// Watches of keys and leaders.

import { readOptions } from "./arguments.mjs";
import { ConchError, hasCode, isTransient } from "./errors.mjs";
import { Exchange } from "./exchange.mjs";
import { linkSignals, now, pause } from "./timing.mjs";
import { maxProbeTimeoutMs, pollSilenceMs, probeIntervalMs, retryPauseMs } from "./transport.mjs";
import { allowNotFound, pathOf, textOf } from "./wire.mjs";

/** @import { Core } from "./core.mjs" */
/** @import { WatchOptions } from "./types.mjs" */

const maxMissed = 1000; // values that a watch reads from the history at a time
const historyTimeoutMs = 3_000; // for one response of the history, after which a watch continues with the current value
const slowCallerMs = 1_000; // a caller that takes longer for the values of a key is given the newest value next

/** How a watch reads a key. */
export class KeySource {
  skipsForSlowCallers = true;

  /** @param {string} key */
  constructor(key) {
    this.name = key;
    this.path = pathOf("keys", key);
  }

  /** @param {any} response */
  valueIn(response) {
    return textOf(this.name, response.kvs?.[0]);
  }

  /**
   * Yields the values between two responses, newest first.
   * @param {any} seen @param {any} response @param {(method: string, body: object) => Promise<any>} request
   */
  async *missedValues(seen, response, request) {
    for (let count = 0; count < maxMissed; count++) {
      const revision = Number(response.kvs?.[0]?.modRevision ?? 0) - 1;
      if (revision <= Number(seen.revision)) return;
      response = await request("Range", { key: this.name, revision });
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
    const missed = tenures.filter((/** @type {any} */ t) => t.term >= first && t.term <= last && t.fromRevision > Number(seen.revision));
    for (const tenure of missed.reverse()) yield textOf(this.name, tenure);
    if (missed.length <= last - first) throw new ConchError("COMPACTED", "the history lacks some of the missed leaders");
  }
}

/** A long poll of a watch, which stays open while the watch checks its node. */
class WatchPoll {
  /** @type {PromiseSettledResult<any> | undefined} */
  outcome;
  #onOutcome = () => {};

  /** @param {Core} core @param {string} path @param {string} after The revision that the watch has seen. @param {AbortSignal} signal */
  constructor({ limits, transport }, path, after, signal) {
    this.after = after;
    this.exchange = new Exchange(signal);
    Promise.allSettled([transport.poll(`${path}?after=${after}`, undefined, pollSilenceMs, this.exchange).catch(allowNotFound)]).then(
      ([outcome]) => {
        limits.endOptionalPoll();
        this.outcome = outcome;
        this.#onOutcome();
      },
    );
  }

  /** Waits for the outcome, which an abort also causes, or for a time. @param {number} timeoutMs */
  async wait(timeoutMs) {
    if (this.outcome) return;
    await new Promise((resolve) => {
      const timer = setTimeout(resolve, timeoutMs);
      this.#onOutcome = () => resolve(clearTimeout(timer));
    });
  }
}

/** Follows a source. A long poll reports a change at once, and every 3 s without a change a linearizable read checks the node. */
export class Watch {
  #core;
  #source;
  /** @type {WatchOptions} */
  #options;
  #signal;
  #skipLog;
  /** @type {any} */
  #seen; // the last response
  #seenAt = 0;
  /** @type {WatchPoll | undefined} */
  #poll;

  /** @param {Core} core @param {KeySource | LeaderSource} source @param {WatchOptions} options */
  constructor(core, source, options) {
    this.#core = core;
    this.#source = source;
    this.#options = readOptions(source.name, options, { signal: "AbortSignal", onConnection: "function" });
    this.#signal = core.signal;
    this.#skipLog = core.newRetryLog("VALUES_SKIPPED");
  }

  /** @returns {AsyncGenerator<string | undefined, void, void>} */
  async *values() {
    await this.#withSignal(async () => {
      this.#seen = await this.#core.transport.request(this.#source.path, undefined, { signal: this.#signal }).catch(allowNotFound);
    });
    this.#seenAt = now();
    let last = this.#source.valueIn(this.#seen);
    yield last;
    for (;;) {
      for (const value of await this.#withSignal(() => this.#waitForChange(last))) {
        if (value === last) continue;
        last = value;
        yield value;
      }
    }
  }

  /**
   * Runs a step of the watch. Nothing stays open between steps, because the caller may drop the watch without ending it.
   * @template T @param {() => Promise<T>} step
   */
  async #withSignal(step) {
    const { signal, unlink } = linkSignals(this.#core.signal, this.#options.signal);
    this.#signal = signal;
    try {
      return await step();
    } finally {
      this.#poll?.exchange.abandon();
      this.#poll = undefined;
      unlink();
    }
  }

  /** Returns the next values, of which one differs from the last value. @param {string | undefined} last */
  async #waitForChange(last) {
    let skip = this.#source.skipsForSlowCallers && now() - this.#seenAt > slowCallerMs;
    let checkAt = now() + probeIntervalMs;
    for (;;) {
      let values = now() < checkAt ? await this.#awaitPoll(checkAt, skip) : undefined;
      if (!values) {
        values = await this.#check();
        checkAt = now() + probeIntervalMs;
        if (this.#poll) this.#core.transport.movePoll(this.#poll.exchange);
      }
      if (values.some((value) => value !== last)) return values;
      skip = false;
    }
  }

  /**
   * Returns the values that the long poll reports, or undefined when it is time for a check.
   * @param {number} checkAt @param {boolean} skip Only the newest value is wanted.
   */
  async #awaitPoll(checkAt, skip) {
    const { limits, transport } = this.#core;
    const admitted = !this.#poll && limits.tryStartOptionalPoll();
    if (admitted) this.#poll = new WatchPoll(this.#core, this.#source.path, this.#seen.revision, this.#signal);
    const poll = this.#poll;
    if (!poll) return pause(Math.max(0, checkAt - now()), this.#signal);
    await poll.wait(Math.max(0, checkAt - now()));
    if (!poll.outcome) return undefined;
    this.#poll = undefined;
    try {
      if (poll.outcome.status === "rejected") throw poll.outcome.reason;
      const response = poll.outcome.value;
      const overtaken = poll.after !== this.#seen.revision && Number(response?.revision) < Number(this.#seen.revision); // by a check
      return !response || overtaken ? [] : await this.#accept(response, now(), skip);
    } catch (error) {
      if (!isTransient(error)) throw error;
      return await pause(transport.backoffMs(error), this.#signal);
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
      const queuedAt = now();
      const read = async () => {
        const response = await transport.attempt(this.#source.path, undefined, timeoutMs, { signal }).catch(allowNotFound);
        // The wait for a slot counts only if the history has failed meanwhile, so that the timeouts of many watches do not add up.
        return this.#accept(response, this.#core.historyFailedAt > queuedAt ? queuedAt : now(), false);
      };
      const values = await limits.requests.run(read, signal).catch((error) => {
        if (!isTransient(error)) throw error;
        // A single rejection can come from a credential that is being replaced.
        if (failures > 0 && hasCode(error, "UNAUTHENTICATED")) {
          this.#core.credentialLog.warn("watch", this.#source.name, error, "retrying until the credential is accepted");
        }
      });
      if (values) {
        if (!connected) this.#options.onConnection?.(true);
        return values;
      }
      if (connected && now() - began >= probeIntervalMs) {
        connected = false;
        this.#options.onConnection?.(false);
      }
      await pause(retryPauseMs(failures + 1), signal);
    }
  }

  /**
   * Reads past events. After a transient error, it tries again if the deadline allows it.
   * @param {string} method @param {object} body @param {number} deadline
   */
  async #readHistory(method, body, deadline) {
    const { transport } = this.#core;
    for (;;) {
      try {
        return await transport.readHistory(method, body, deadline, this.#signal);
      } catch (error) {
        if (!isTransient(error)) throw error;
        const pauseMs = transport.backoffMs(error);
        if (now() + pauseMs >= deadline) throw error;
        await pause(pauseMs, this.#signal);
      }
    }
  }

  /**
   * Advances the watch to a response, and returns the values up to it, oldest first. Catching up takes as long as the history keeps
   * responding. If a node with a quorum does not deliver the missed values, they are skipped. If the node has failed, this throws.
   * @param {any} response @param {number} since When the timeout of the first request starts.
   * @param {boolean} skip Only the newest value is wanted.
   */
  async #accept(response, since, skip) {
    const { transport } = this.#core;
    const values = [this.#source.valueIn(response)];
    /** @param {string} method @param {object} body */
    const request = async (method, body) => {
      const past = await this.#readHistory(method, body, since + historyTimeoutMs);
      since = now();
      return past;
    };
    try {
      if (!skip) for await (const value of this.#source.missedValues(this.#seen, response, request)) values.push(value);
    } catch (error) {
      this.#signal.throwIfAborted();
      if (!(error instanceof ConchError)) throw error;
      if (isTransient(error)) {
        await transport.attempt("WhoAmI", {}, transport.timeoutMs(), { signal: this.#signal });
        this.#core.historyFailedAt = now();
      }
      this.#skipLog.warn("watch", this.#source.name, error, "skipping any missed values");
    }
    this.#seen = response;
    this.#seenAt = now();
    return values.reverse();
  }
}
