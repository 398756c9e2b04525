// The parts that the locks, jobs and watches of one client share, and how they are closed.

import { debuglog } from "node:util";
import { Cleanups } from "./cleanups.mjs";
import { Config } from "./config.mjs";
import { CredentialExpiry } from "./credential-expiry.mjs";
import { ConchError, warn } from "./errors.mjs";
import { closingSessions } from "./hold.mjs";
import { KeepAlives } from "./keep-alives.mjs";
import { Limits } from "./limits.mjs";
import { Monitor } from "./monitor.mjs";
import { RetryLog } from "./retry-log.mjs";
import { keepingProcessAlive, linkSignals, nextTurn } from "./timing.mjs";
import { Transport } from "./transport.mjs";

/** @import { Hold } from "./hold.mjs" */
/** @import { ClientOptions } from "./types.mjs" */

const closeGraceMs = 1_000; // for which close waits for the functions that run under locks
const debug = debuglog("conch");

/** The private state of a Client. */
export class Core {
  /** Until when sessions open without their claims, because a node has rejected the combination. */
  separateClaimsUntil = -Infinity;
  /** When a watch last gave up on a history that did not respond. */
  historyFailedAt = -Infinity;
  /** The holds that were granted, and that the cluster may keep until their release. @type {Set<Hold>} */
  held = new Set();
  /** The waits and acquisitions in progress. @type {Set<Promise<Hold>>} */
  acquisitions = new Set();
  /** The releases and withdrawals in progress. @type {Set<Promise<void>>} */
  releases = new Set();
  /** @type {Set<Promise<unknown>>} */
  #calls = new Set();
  #closing = new AbortController();
  #logger;

  /** @param {string | readonly string[]} [endpoints] @param {ClientOptions} [options] */
  constructor(endpoints, options = {}) {
    const config = new Config(endpoints, options);
    this.#logger = config.logger;
    /** Aborts when the client is closed. */
    this.signal = this.#closing.signal;
    this.limits = new Limits();
    this.transport = new Transport(config, this.limits, (message) => this.log("warn", message));
    this.cleanups = new Cleanups(this.transport, this.signal);
    const expiry = new CredentialExpiry(config, this.transport, (message) => this.warn(message, "CREDENTIAL_EXPIRES"));
    /** @type {Monitor} */
    this.monitor = new Monitor(this.transport, this.limits, expiry, (dueAt) => this.keepAlives.delaysProbe(dueAt));
    this.keepAlives = new KeepAlives(this.transport, this.monitor);
    /** All watches share one rate limit, because they share the credential. */
    this.credentialLog = this.newRetryLog("UNAUTHENTICATED");
  }

  /** Returns a log that writes to the application's logger, or else emits process warnings with a code. @param {string} code */
  newRetryLog(code) {
    return new RetryLog((message) => this.warn(message, code));
  }

  /** Writes a warning to the application's logger, or else emits a process warning. @param {string} message @param {string} code */
  warn(message, code) {
    if (this.#logger) this.log("warn", message);
    else warn(message, code);
  }

  /** @param {"info" | "warn"} level @param {string} message */
  log(level, message) {
    debug("%s", message);
    try {
      this.#logger?.[level](`conch: ${message}`);
    } catch {
      // A faulty logger must not keep a holder from learning of its loss.
    }
  }

  /**
   * Runs a call of the public API, with a signal that also aborts when the client is closed.
   * @template T @param {AbortSignal | undefined} callerSignal @param {(signal: AbortSignal) => Promise<T>} run
   */
  async call(callerSignal, run) {
    this.signal.throwIfAborted();
    const { signal, unlink } = linkSignals(this.signal, callerSignal);
    const running = run(signal);
    this.#calls.add(running);
    try {
      return await running;
    } finally {
      this.#calls.delete(running);
      unlink();
    }
  }

  /** Implements Client.close. */
  async close() {
    this.#closing.abort(new ConchError("CLOSED", "the client is closed"));
    const flushed = keepingProcessAlive(this.cleanups.flush(this.transport.timeoutMs()));
    for (const hold of this.held) {
      hold.end("CLOSED", "the client is closed");
      if (!hold.hasWork) hold.close(); // a lock must not change hands while its function still runs
    }
    await new Promise((resolve) => {
      const timer = setTimeout(resolve, closeGraceMs);
      Promise.allSettled(this.#calls)
        .then(resolve)
        .finally(() => clearTimeout(timer));
    });
    await Promise.allSettled(this.acquisitions); // each starts its withdrawal before it ends
    await Promise.all(this.releases);
    await Promise.all([...closingSessions, flushed]);
    await nextTurn(); // Node emits warnings asynchronously, and the caller may exit at once
    this.monitor.abandonPolls();
    this.keepAlives.standby.close();
    this.transport.closeIdleConnections();
  }
}
