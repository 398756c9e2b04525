// Reports the functions of lead that go on after their loss, while a blocked event loop cannot report them.

import { clearTimeout, setTimeout } from "node:timers";
import { describeIgnoredLoss, ignoredLossIntervalMs } from "../ignored-loss.mjs";

const graceMs = 1_000; // by which the callers' own report may be late

/** The losses by the IDs of their holds. They outlast the sessions. */
export class IgnoredLosses {
  #warn;
  /** @type {Map<number, ReturnType<typeof setTimeout>>} */
  #timers = new Map();

  /** @param {(message: string) => void} warn */
  constructor(warn) {
    this.#warn = warn;
  }

  /**
   * Warns from a time on, unless the callers have reported the loss by then, or the function has returned.
   * @param {number} id @param {string} name @param {string} loss @param {number} dueInMs
   */
  expectReport(id, name, loss, dueInMs) {
    const warn = () => {
      this.#warn(describeIgnoredLoss(name, loss));
      this.#timers.set(id, setTimeout(warn, ignoredLossIntervalMs).unref());
    };
    this.forget(id);
    this.#timers.set(id, setTimeout(warn, dueInMs + graceMs).unref());
  }

  /** @param {number} id */
  forget(id) {
    clearTimeout(this.#timers.get(id));
    this.#timers.delete(id);
  }
}
