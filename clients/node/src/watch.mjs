// Watches of keys and leaders. The engine's Subscription delivers the values.

import { readOptions } from "./arguments.mjs";
import { now } from "./clock.mjs";
import { linkSignals, onAbort } from "./timing.mjs";
import { textOf, toError } from "./wire.mjs";

/** @import { Core } from "./core.mjs" */
/** @import { WatchOptions } from "./types.mjs" */

const slowCallerMs = 1_000; // a caller that takes longer for one value of a key is given the newest value next

/** Ends the subscription of a generator that its caller has dropped without calling return. */
const droppedWatches = new FinalizationRegistry((/** @type {() => void} */ unsubscribe) => unsubscribe());

/** Follows a key or a leader, with one subscription after the other. */
export class Watch {
  #core;
  #space;
  #name;
  /** @type {WatchOptions} */
  #options;
  #skipLog;
  #subscription = 0; // the ID of the running one
  /** @type {object | undefined} */
  #position; // up to which the events are consumed; undefined: the next subscription reads the current value
  /** @type {any[]} */
  #events = [];
  #wake = () => {};
  #isFirst = true;
  #isConnected = true;

  /** @param {Core} core @param {"KEYS" | "ELECTIONS"} space @param {string} name @param {WatchOptions} options */
  constructor(core, space, name, options) {
    this.#core = core;
    this.#space = space;
    this.#name = name;
    this.#options = readOptions(name, options, { signal: "AbortSignal", onConnection: "function" });
    this.#skipLog = core.newRetryLog("VALUES_SKIPPED");
  }

  values() {
    const values = this.#generate();
    droppedWatches.register(values, this.#unsubscribe.bind(this));
    return values;
  }

  /** @returns {AsyncGenerator<string | undefined, void, void>} */
  async *#generate() {
    /** @type {string | undefined | null} */
    let last = null;
    try {
      for (;;) {
        for (const bytes of await this.#nextValues()) {
          const value = bytes && textOf(this.#name, bytes);
          if (value === last) continue;
          last = value;
          const yieldedAt = now();
          yield value;
          if (this.#space === "ELECTIONS" || now() - yieldedAt <= slowCallerMs) continue;
          this.#unsubscribe();
          this.#position = undefined;
          break;
        }
      }
    } finally {
      this.#unsubscribe();
    }
  }

  /** Handles events until one has values. It leaves no listener on a signal. @returns {Promise<(Uint8Array | undefined)[]>} */
  async #nextValues() {
    const { thread } = this.#core;
    const { signal, unlink } = linkSignals(this.#core.signal, this.#options.signal);
    const unsubscribe = onAbort(signal, () => this.#wake());
    thread.retain();
    try {
      for (;;) {
        await thread.yieldIfDue();
        signal.throwIfAborted();
        const event = this.#events.shift();
        if (event?.type === "values") return this.#accept(event);
        if (event) this.#handle(event);
        else await this.#awaitEvent();
      }
    } finally {
      thread.release();
      unsubscribe();
      unlink();
    }
  }

  #awaitEvent() {
    const state = { position: this.#position, isFirst: this.#isFirst, isConnected: this.#isConnected };
    this.#subscription ||= this.#core.start({ op: "watch", space: this.#space, key: this.#name, ...state }, (event) => {
      if (event.last) this.#subscription = 0;
      if (event.type === "rejected") return this.#onRejected(event.failure);
      this.#events.push(event);
      this.#wake();
    });
    return new Promise((resolve) => {
      this.#wake = () => resolve(undefined);
    });
  }

  /** @param {any} event */
  #accept({ values, position, gap }) {
    if (gap) this.#skipLog.warn("watch", this.#name, toError(gap), "skipping any missed values");
    this.#position = position;
    this.#isFirst = false;
    return values;
  }

  /** @param {any} event */
  #handle({ failure, isConnected }) {
    if (failure) throw toError(failure);
    this.#isConnected = isConnected;
    this.#options.onConnection?.(isConnected);
  }

  /** @param {Record<string, any>} failure */
  #onRejected(failure) {
    this.#core.refreshSettings();
    this.#core.credentialLog.warn("watch", this.#name, toError(failure), "retrying until the credential is accepted");
  }

  #unsubscribe() {
    this.#core.thread.cancel(this.#subscription);
    this.#subscription = 0;
    this.#events = [];
  }
}
