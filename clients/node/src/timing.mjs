// The clock, pauses, and cancellation.

import { uptime } from "node:os";
import { performance } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";

const reuseUptimeMs = 2;
export const clockStepMs = 10 + reuseUptimeMs; // by which now() can lag
export const maxTimerMs = 2 ** 31 - 1; // Node fires a longer timer at once

let lastReading = { uptimeMs: 0, monotonicMs: -Infinity, wallMs: 0 };

/** Returns milliseconds on a clock that goes on while the machine is suspended. On Linux, only the uptime does. */
export function now() {
  const monotonicMs = performance.now();
  if (process.platform !== "linux") return monotonicMs;
  // Node reads the uptime from a file, which is slow. After a suspension, the wall clock shows that a reading is old.
  const wallMs = Date.now();
  const fresh = monotonicMs - lastReading.monotonicMs < reuseUptimeMs && Math.abs(wallMs - lastReading.wallMs) <= reuseUptimeMs;
  if (!fresh) lastReading = { uptimeMs: uptime() * 1000, monotonicMs, wallMs };
  return lastReading.uptimeMs;
}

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
