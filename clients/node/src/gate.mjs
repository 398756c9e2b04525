// Limits on how many callers do something at the same time.

import { maxTimerMs, onAbort } from "./timing.mjs";

/** Admits perKey callers for each key, and more while fewer than total are inside. The others wait in order, urgent ones first. */
export class Gate {
  /** How many callers wait. */
  waiting = 0;
  #perKey;
  #total;
  #inside = 0;
  /** @type {Map<string, { inside: number, urgent: Set<() => void>, queue: Set<() => void> }>} */
  #keys = new Map();

  /** @param {number} perKey @param {number} [total] */
  constructor(perKey, total = 0) {
    this.#perKey = perKey;
    this.#total = total;
  }

  /** Reports whether a caller would have to wait. */
  full(key = "") {
    const state = this.#keys.get(key);
    return !!state && (state.urgent.size + state.queue.size > 0 || (state.inside >= this.#perKey && this.#inside >= this.#total));
  }

  /** Admits the caller if it need not wait. A caller that was admitted must call leave. */
  tryEnter(key = "") {
    if (this.full(key)) return false;
    const state = this.#keys.get(key) ?? { inside: 0, urgent: new Set(), queue: new Set() };
    this.#keys.set(key, state);
    state.inside++;
    this.#inside++;
    return true;
  }

  /**
   * Reports whether the caller was admitted before the timeout.
   * @param {string} key @param {AbortSignal} [signal] @param {number} [timeoutMs] @param {boolean} [urgent]
   * @returns {Promise<boolean>}
   */
  async enter(key, signal, timeoutMs = Infinity, urgent = false) {
    signal?.throwIfAborted();
    const queue = this.tryEnter(key) ? undefined : this.#keys.get(key)?.[urgent ? "urgent" : "queue"];
    if (!queue) return true;
    return new Promise((resolve, reject) => {
      const end = (/** @type {() => void} */ settle) => {
        queue.delete(admit);
        this.waiting--;
        clearTimeout(timer);
        unsubscribe();
        settle();
      };
      const admit = () => end(() => resolve(true));
      const timer = timeoutMs <= maxTimerMs ? setTimeout(end, timeoutMs, () => resolve(false)) : undefined;
      const unsubscribe = onAbort(signal, () => end(() => reject(signal?.reason)));
      queue.add(admit);
      this.waiting++;
    });
  }

  leave(key = "") {
    const state = this.#keys.get(key);
    if (!state) return;
    const [admit] = state.urgent.size ? state.urgent : state.queue;
    if (admit) return admit();
    this.#inside--;
    state.inside--;
    if (!state.inside) this.#keys.delete(key);
  }

  /**
   * Returns the result of work, which runs once it is admitted.
   * @template T @param {() => Promise<T>} work @param {AbortSignal} [signal]
   */
  async run(work, signal) {
    await this.enter("", signal);
    try {
      return await work();
    } finally {
      this.leave();
    }
  }
}
