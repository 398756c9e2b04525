// The parts that the locks, jobs and watches of one client share, and how they are closed.

import { AsyncResource } from "node:async_hooks";
import { debuglog } from "node:util";
import { Config } from "./config.mjs";
import { ConchError, warn } from "./errors.mjs";
import { RetryLog } from "./retry-log.mjs";
import { callerThread, workerThread } from "./thread.mjs";
import { linkSignals, nextTurn, onAbort } from "./timing.mjs";
import { toError } from "./wire.mjs";

/** @import { Hold } from "./hold.mjs" */
/** @import { ClientOptions } from "./types.mjs" */

const closeGraceMs = 1_000; // for which close waits for the functions that run under locks, and for overdue releases
const debug = debuglog("conch");
let lastClientID = 0;

/** Waits until promises have settled, but at most for the grace of close. @param {Iterable<Promise<unknown>>} promises */
function settleWithinGrace(promises) {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, closeGraceMs);
    Promise.allSettled(promises)
      .then(resolve)
      .finally(() => clearTimeout(timer));
  });
}

/** The private state of a Client. */
export class Core {
  /** The holds that the engine still has, from their request until their session is closed. @type {Set<Hold>} */
  holds = new Set();
  /** @type {Set<Promise<unknown>>} */
  #calls = new Set();
  #closing = new AbortController();
  #id = ++lastClientID;
  #config;

  /** @param {string | readonly string[]} [endpoints] @param {ClientOptions} [options] */
  constructor(endpoints, options = {}) {
    this.#config = new Config(endpoints, options);
    this.thread = this.#config.needsCallerThread ? callerThread : workerThread;
    /** Aborts when the client is closed. */
    this.signal = this.#closing.signal;
    onAbort(this.signal, () => {}); // keeps the shared listener, which each call would otherwise add and remove
    /** All watches share one rate limit, because they share the credential. */
    this.credentialLog = this.newRetryLog("UNAUTHENTICATED");
  }

  /** Returns a log that writes to the application's logger, or else emits process warnings with a code. @param {string} code */
  newRetryLog(code) {
    return new RetryLog((message) => this.warn(message, code));
  }

  /** Writes a warning to the application's logger, or else emits a process warning. @param {string} message @param {string} code */
  warn(message, code) {
    if (this.#config.logger) this.log("warn", message);
    else warn(message, code);
  }

  /** Is warn, but prefers the logger's method error. @param {string} message @param {string} code */
  error(message, code) {
    if (typeof this.#config.logger?.error === "function") this.log("error", message);
    else this.warn(message, code);
  }

  /** Reports whether messages of the level info go anywhere. */
  get logsInformation() {
    return Boolean(this.#config.logger) || debug.enabled;
  }

  /** @param {"info" | "warn" | "error"} level @param {string} message */
  log(level, message) {
    debug("%s", message);
    try {
      this.#config.logger?.[level]?.(`conch: ${message}`);
    } catch {
      // A faulty logger must not keep a holder from learning of its loss.
    }
  }

  /** Passes a token or certificate on to the engine, if the program has replaced it in the options. */
  refreshSettings() {
    if (this.#config.refresh()) this.thread.post({ op: "reconfigure", client: this.#id, ...this.#config.engineFields });
  }

  /**
   * Sends a command to the engine, and returns its ID.
   * @param {Record<string, unknown>} command @param {(event: any) => void} listener
   * @param {AsyncResource} [context] The AsyncLocalStorage context of the listener and the logger; by default the current context.
   */
  start(command, listener, context = new AsyncResource("conch")) {
    this.refreshSettings();
    command.client = this.#id;
    Object.assign(command, this.#config.engineFields);
    const handle = (/** @type {any} */ event) => {
      if (event.type !== "log") listener(event);
      else if (event.code) this.warn(event.message, event.code);
      else this.log(event.level ?? "warn", event.message);
    };
    return this.thread.start(command, (event) => {
      if (event.type === "granted" || event.type === "closed") listener(event); // these events run no code of the user
      else context.runInAsyncScope(handle, undefined, event);
    });
  }

  /**
   * Returns the response to a request. The engine repeats the request until a node decides it, or the cluster counts as unavailable.
   * @param {string} operation @param {object} body @param {AbortSignal} [signal] @param {number} [hold] Makes it a write of that hold.
   * @returns {Promise<any>}
   */
  async request(operation, body, signal, hold) {
    signal?.throwIfAborted();
    let unsubscribe = () => {};
    this.thread.retain();
    try {
      /** @type {any} */
      const event = await new Promise((resolve, reject) => {
        const id = this.start({ op: hold ? "write" : "call", hold, operation, body }, resolve);
        unsubscribe = onAbort(signal, () => {
          this.thread.cancel(id);
          reject(signal?.reason);
        });
      });
      await this.thread.yieldIfDue();
      if (event.failure) throw toError(event.failure);
      return event.result;
    } finally {
      unsubscribe();
      this.thread.release();
    }
  }

  /**
   * Runs a call of the public API, with a signal that also aborts when the client is closed. The process stays alive meanwhile, also
   * if the caller's function only waits for the loss of its lock.
   * @template T @param {AbortSignal | undefined} callerSignal @param {(signal: AbortSignal) => Promise<T>} run
   */
  async call(callerSignal, run) {
    this.signal.throwIfAborted();
    const { signal, unlink } = linkSignals(this.signal, callerSignal);
    const running = run(signal);
    this.#calls.add(running);
    this.thread.retain();
    try {
      return await running;
    } finally {
      this.thread.release();
      this.#calls.delete(running);
      unlink();
    }
  }

  /** Implements Client.close. */
  async close() {
    this.#closing.abort(new ConchError("CLOSED", "the client is closed"));
    const released = () => [...this.holds].filter((hold) => hold.released);
    const overdue = settleWithinGrace(released().map((hold) => hold.finished));
    for (const hold of this.holds) if (!hold.hasWork) hold.delayConfirmation(); // work that was cancelled earlier may still be stopping
    for (const hold of this.holds) {
      hold.end("CLOSED", "the client is closed");
      if (!hold.hasWork) hold.close(); // a lock must not change hands while its function still runs
    }
    await settleWithinGrace(this.#calls);
    this.thread.retain(); // a delayed release does not keep the process alive
    await overdue;
    // More functions may end while a release waits for its lock delay.
    const unsettled = () => released().filter((hold) => !hold.isSettled);
    while (unsettled().length) await Promise.all(unsettled().map((hold) => hold.settled));
    this.thread.release();
    await this.thread.disconnect({ client: this.#id, ...this.#config.engineFields });
    await nextTurn(); // Node emits warnings asynchronously, and the caller may exit at once
  }
}
