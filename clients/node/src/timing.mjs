// The clock, pauses, and cancellation.

import { uptime } from "node:os";
import { performance } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { MessageChannel } from "node:worker_threads";

export const clockErrorMs = 12; // a margin for the rounding of the cluster's clock and of timers
export const maxTimerMs = 2 ** 31 - 1; // Node fires a longer timer at once

const fineUptimeStepMs = 10;
const coarseUptimeStepMs = 1_000; // without /proc/uptime, as under systemd's ProcSubset=pid
const maxReadingAgeMs = 100;
const wallClockNoiseMs = 2;

/** Reads the uptime and the wall clock. The monotonic clock is read before and after, because the process may be paused in between. */
function readClocks() {
  const beforeMs = performance.now();
  const uptimeMs = uptime() * 1000;
  const wallMs = Date.now();
  return { beforeMs, uptimeMs, wallMs, afterMs: performance.now() };
}

/**
 * The monotonic clock plus the time for which the machine was suspended. On Linux, the monotonic clock stands still in a suspension.
 * The uptime goes on, but its steps are too large for deadlines, so it only measures suspensions, and they are rounded up.
 */
export class SuspendAwareClock {
  #last = readClocks();
  #baseline = this.#last; // the first reading after the last suspension
  #offsetMs = this.#last.uptimeMs - this.#last.afterMs;
  #uptimeStepMs = coarseUptimeStepMs; // until a reading has a fraction of a second

  now() {
    const monotonicMs = performance.now();
    // Node reads the uptime from a file, which is slow. After a suspension, the wall clock shows that a reading is old.
    const ageMs = monotonicMs - this.#last.afterMs;
    const fresh = ageMs < maxReadingAgeMs && Math.abs(Date.now() - this.#last.wallMs - ageMs) <= wallClockNoiseMs;
    if (!fresh) this.#countSuspension(readClocks());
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
    this.#baseline = reading;
  }
}

const clock = process.platform === "linux" ? new SuspendAwareClock() : performance;

/** Returns milliseconds on a clock that goes on while the machine is suspended. */
export const now = () => clock.now();

/** Returns a random time between half of the given time and all of it. @param {number} ms */
export const jitter = (ms) => (ms * (1 + Math.random())) / 2;

/** @type {WeakMap<AbortSignal, { callbacks: Set<() => void>, listener: () => void }>} */
const subscriptions = new WeakMap();

/**
 * Calls a function when a signal aborts, until the returned function is called. All callers share one listener of the signal,
 * because Node warns of more than ten.
 * @param {AbortSignal | undefined} signal @param {() => void} callback
 */
export function onAbort(signal, callback) {
  if (signal?.aborted) callback();
  if (!signal || signal.aborted) return () => {};
  const callbacks = subscriptions.get(signal)?.callbacks ?? new Set();
  const listener = subscriptions.get(signal)?.listener ?? (() => callbacks.forEach((call) => call()));
  subscriptions.set(signal, { callbacks, listener });
  if (!callbacks.size) signal.addEventListener("abort", listener);
  callbacks.add(callback);
  return () => {
    callbacks.delete(callback);
    if (!callbacks.size) signal.removeEventListener("abort", listener);
  };
}

/**
 * Returns a signal that aborts with the first of two signals, until unlink is called. Node 18 lacks AbortSignal.any.
 * @param {AbortSignal} first @param {AbortSignal | undefined} second
 * @returns {{ signal: AbortSignal, unlink: () => void }}
 */
export function linkSignals(first, second) {
  if (!second) return { signal: first, unlink: () => {} };
  const linked = new AbortController();
  const subscribed = [first, second].map((signal) => onAbort(signal, () => linked.abort(signal.reason)));
  return { signal: linked.signal, unlink: () => subscribed.forEach((unsubscribe) => unsubscribe()) };
}

/**
 * Waits for a time, or throws the reason of the signal.
 * @param {number} ms @param {AbortSignal} [signal]
 * @param {boolean} [background] The pause does not keep the process alive.
 */
export async function pause(ms, signal, background) {
  if (!signal) return sleep(ms, undefined, { ref: !background });
  const stop = new AbortController();
  const unsubscribe = onAbort(signal, () => stop.abort());
  try {
    await sleep(ms, undefined, { signal: stop.signal, ref: !background });
  } catch {
    signal.throwIfAborted();
  } finally {
    unsubscribe();
  }
}

/**
 * Keeps the process alive until a promise settles. Background requests do not, so Node would otherwise exit while work only
 * waits for the loss of its lock.
 * @template T @param {T} promise
 */
export async function keepingProcessAlive(promise) {
  const timer = setInterval(() => {}, maxTimerMs);
  try {
    return await promise;
  } finally {
    clearInterval(timer);
  }
}

/** Waits for the next turn of the event loop. It uses no timer, because a program's tests may have replaced all timers with fakes. */
export function nextTurn() {
  return new Promise((resolve) => new MessageChannel().port1.once("close", resolve).close());
}
