// Reports the errors that a call retries, which its caller never sees.

import { now } from "./clock.mjs";
import { messageOf } from "./errors.mjs";
import { stackLinesOf } from "./stack.mjs";

export const warningIntervalMs = 30_000; // after which the same cause is reported again

/** Reports a new cause at once, and a lasting cause at a low rate. */
export class RetryLog {
  #report;
  #cause = "";
  #reportedAt = -Infinity;

  /** @param {(message: string) => void} report */
  constructor(report) {
    this.#report = report;
  }

  /**
   * @param {string} kind @param {string} name @param {unknown} error @param {string} consequence
   * @param {{ hasThrown?: boolean }} [origin] A function of the user has thrown the error, so the report has its stack.
   */
  warn(kind, name, error, consequence, { hasThrown } = {}) {
    const cause = messageOf(error);
    if (cause === this.#cause && now() - this.#reportedAt < warningIntervalMs) return;
    this.#cause = cause;
    this.#reportedAt = now();
    this.#report(`${kind} ${JSON.stringify(name)}: ${cause}; ${consequence}${hasThrown ? stackLinesOf(error) : ""}`);
  }
}
