// The periods of a once-per-period job. The rules are those of the Go package sdk/once, which explains them.
// Times are Unix milliseconds, and durations are milliseconds.

import { invalid } from "./errors.mjs";

/** @import { ScheduleOptions } from "./types.mjs" */

export const hourMs = 3_600_000;
export const dayMs = 24 * hourMs;
export const maxEveryMs = 366 * dayMs;
export const maxSkewMs = 120_000; // how far the clock of a caller may be from the cluster's clock
const monday = 4 * dayMs; // periods are counted from here, so that weeks start on Monday

/** Divides time into periods. */
export class Schedule {
  /** @param {number} every @param {number} at The start of a period, as an offset from midnight. @param {Intl.DateTimeFormat} [zone] */
  constructor(every, at, zone) {
    this.every = every;
    this.at = at;
    this.zone = zone; // undefined is the zone of this machine
    this.maxSkew = Math.min(maxSkewMs, Math.max(Math.floor(every / 10), 100)); // the limit is lower for short periods
  }

  /** Checks the options of once. @param {string} name @param {ScheduleOptions} options */
  static of(name, { everyMs, at = "00:00", timeZone }) {
    if (!(Number.isInteger(everyMs) && everyMs >= 1000 && everyMs <= maxEveryMs)) {
      throw invalid(name, `everyMs must be a whole number of milliseconds between 1 s and 366 days, got ${everyMs}`);
    }
    const [, hours, minutes] = /^([01]?\d|2[0-3]):([0-5]\d)$/.exec(at) ?? [];
    if (!hours) throw invalid(name, `at must be a time of day such as 02:30, got ${JSON.stringify(at)}`);
    let zone;
    try {
      zone = timeZone === undefined ? undefined : new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" });
    } catch {
      throw invalid(name, `unknown time zone ${JSON.stringify(timeZone)}: use a name such as Europe/Rome`);
    }
    return new Schedule(everyMs, Number(hours) * hourMs + Number(minutes) * 60_000, zone);
  }

  /**
   * Returns the effective time of a call: the caller's time, with its skew against the cluster's time capped.
   * @param {number} caller @param {number} cluster
   */
  callTime(caller, cluster) {
    return Math.min(Math.max(caller, cluster - this.maxSkew), cluster + this.maxSkew);
  }

  /** Returns the period that contains t. @param {number} t */
  period(t) {
    const n = this.#number(t);
    return { begin: this.#begin(n), end: this.#begin(n + 1) };
  }

  /** Counts the whole periods between two times. @param {number} start @param {number} end */
  countBetween(start, end) {
    const n = this.#number(start);
    return Math.max(0, this.#number(end) - n - (this.#begin(n) < start ? 1 : 0));
  }

  /** @param {number} t */
  #number(t) {
    t = Math.min(Math.max(t, -180 * 365 * dayMs), 180 * 365 * dayMs);
    let n = Math.floor((t - monday + this.#offset(t) - this.at) / this.every);
    while (this.#begin(n + 1) <= t) n++; // the clock was turned back across the start of the period
    return n;
  }

  /** Returns when the wall clock first shows the start of period n, or skips it. @param {number} n */
  #begin(n) {
    const wall = monday + n * this.every + this.at;
    for (let t = wall - 26 * hourMs; ;) {
      // no zone is this far from UTC
      const offset = this.#offset(t);
      let begin = wall - offset;
      if (begin < t || this.#offset(begin) === offset) return Math.max(begin, t);
      while (begin - t > 1) {
        // bisect to the change of the offset
        const middle = Math.floor((t + begin) / 2);
        [t, begin] = this.#offset(middle) === offset ? [middle, begin] : [t, middle];
      }
      t = begin;
    }
  }

  /** @param {number} t */
  #offset(t) {
    if (this.every <= hourMs) return 0; // daylight saving time would skip or repeat such a period, so it follows UTC
    if (!this.zone) return -new Date(t).getTimezoneOffset() * 60_000;
    const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d+):(\d+)/.exec(this.zone.format(t)) ?? [];
    return (sign === "-" ? -1 : 1) * (Number(hours) * hourMs + Number(minutes) * 60_000);
  }
}
