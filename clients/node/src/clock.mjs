// The clock of all deadlines, and the lengths of pauses.

import { uptime } from "node:os";

export const clockErrorMs = 12; // a margin for the rounding of the cluster's clock and of timers

const fineUptimeStepMs = 10;
const coarseUptimeStepMs = 1_000; // without /proc/uptime, as under systemd's ProcSubset=pid
const maxReadingAgeMs = 100;
const wallClockNoiseMs = 2;
const minRetryPauseMs = 100; // the longest pause after a first failure
const maxRetryPauseMs = 500;

/**
 * Reads the uptime and the wall clock. The monotonic clock is read before and after, because the process may be paused in between.
 * @param {() => number} monotonicNow @param {() => number} wallNow
 */
function readClocks(monotonicNow, wallNow) {
  const beforeMs = monotonicNow();
  const uptimeMs = uptime() * 1000;
  const wallMs = wallNow();
  return { beforeMs, uptimeMs, wallMs, afterMs: monotonicNow() };
}

/**
 * The monotonic clock plus the time for which the machine was suspended. On Linux, the monotonic clock stands still in a suspension.
 * The uptime goes on, but its steps are too large for deadlines, so it only measures suspensions, and they are rounded up.
 */
export class SuspendAwareClock {
  /** By how much the suspensions may have been rounded up in total. */
  errorMs = 0;
  #monotonicNow;
  #wallNow = Date.now; // so that a test that replaces Date later has no effect
  #last;
  #baseline; // the first reading after the last suspension
  #offsetMs;
  #uptimeStepMs = coarseUptimeStepMs; // until a reading has a fraction of a second

  /** @param {() => number} monotonicNow */
  constructor(monotonicNow) {
    this.#monotonicNow = monotonicNow;
    this.#last = readClocks(monotonicNow, this.#wallNow);
    this.#baseline = this.#last;
    this.#offsetMs = this.#last.uptimeMs - this.#last.afterMs;
  }

  now() {
    const monotonicMs = this.#monotonicNow();
    // Node reads the uptime from a file, which is slow. After a suspension, the wall clock shows that a reading is old.
    const ageMs = monotonicMs - this.#last.afterMs;
    const fresh = ageMs < maxReadingAgeMs && Math.abs(this.#wallNow() - this.#last.wallMs - ageMs) <= wallClockNoiseMs;
    if (!fresh) this.#countSuspension(readClocks(this.#monotonicNow, this.#wallNow));
    return monotonicMs + this.#offsetMs;
  }

  /** @param {ReturnType<typeof readClocks>} reading */
  #countSuspension(reading) {
    const baseline = this.#baseline;
    if (reading.uptimeMs % 1000 || baseline.uptimeMs % 1000) this.#uptimeStepMs = fineUptimeStepMs;
    const elapsedMs = reading.uptimeMs - baseline.uptimeMs;
    const minMs = elapsedMs - this.#uptimeStepMs - (reading.afterMs - baseline.beforeMs);
    const maxMs = elapsedMs + this.#uptimeStepMs - (reading.beforeMs - baseline.afterMs);
    // A coarse uptime can hide a short suspension, which then shows only as a jump of the wall clock.
    const jumpMs = reading.wallMs - this.#last.wallMs - (reading.afterMs - this.#last.beforeMs);
    const mayBeHidden = this.#uptimeStepMs === coarseUptimeStepMs && jumpMs > wallClockNoiseMs;
    this.#last = reading;
    if (minMs <= 0 && !mayBeHidden) return;
    this.#offsetMs += minMs > 0 ? maxMs : Math.min(jumpMs, maxMs);
    this.errorMs += minMs > 0 ? maxMs - minMs : Math.min(jumpMs, maxMs);
    this.#baseline = reading;
  }
}

// The fake timers of Sinon, Jest and Vitest replace performance.now and process.hrtime, but not process.uptime.
const processUptime = process.uptime.bind(process);
const unfrozenNow = () => processUptime() * 1000;
const clock = process.platform === "linux" ? new SuspendAwareClock(unfrozenNow) : { now: unfrozenNow, errorMs: 0 };

/** Returns milliseconds on a clock that goes on while the machine is suspended. */
export const now = () => clock.now();

/** Returns by how much the clock may have overstated suspensions. */
export const suspensionErrorMs = () => clock.errorMs;

/** Returns a random time between half of the given time and all of it. @param {number} ms */
export const jitter = (ms) => (ms * (1 + Math.random())) / 2;

/** Returns the pause after a number of failures in a row. Clients that fail together retry at different times. @param {number} failures */
export const retryPauseMs = (failures) => jitter(Math.min(minRetryPauseMs * failures, maxRetryPauseMs));
