// Pauses and cancellation.

import { setTimeout as sleep } from "node:timers/promises";
import { MessageChannel } from "node:worker_threads";

export const maxTimerMs = 2 ** 31 - 1; // Node fires a longer timer at once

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
 * Returns a signal that aborts with the first of two signals, until unlink is called. AbortSignal.any cannot be unlinked.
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

/** Waits for the next turn of the event loop. It uses no timer, because a program's tests may have replaced all timers with fakes. */
export function nextTurn() {
  return new Promise((resolve) => {
    const { port1, port2 } = new MessageChannel();
    port1.once("message", () => {
      port1.close(); // Waiting for this event instead would hang in Bun.
      resolve(undefined);
    });
    port2.postMessage(null);
  });
}
