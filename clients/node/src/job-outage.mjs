// How a call of once waits for an unavailable cluster.

import { now } from "./clock.mjs";
import { hasCode, retryableCodes } from "./errors.mjs";
import { linkSignals, maxTimerMs, pause } from "./timing.mjs";

export const outagePauseMs = 1000; // between two tries during an outage

/** Reports whether an error may end with the outage that caused it. @param {any} error */
export const isOutage = (error) => hasCode(error, ...retryableCodes) && !error.details.tls_mismatch;

/**
 * Repeats a request during an outage, until a time or until a signal aborts, and then throws the outage's error. Neither of them
 * interrupts the first try.
 * @template T
 * @param {(signal?: AbortSignal) => Promise<T>} request @param {number} giveUpAt @param {AbortSignal} stop
 * @param {(error: unknown) => void} onOutage Is called before the second try.
 */
export async function retryThroughOutage(request, giveUpAt, stop, onOutage) {
  let outage;
  try {
    return await request();
  } catch (error) {
    if (!isOutage(error) || stop.aborted || now() >= giveUpAt) throw error;
    outage = error;
  }
  onOutage(outage);
  const { signal, unlink } = linkSignals(stop, AbortSignal.timeout(Math.min(Math.max(0, Math.ceil(giveUpAt - now())), maxTimerMs)));
  try {
    while (!signal.aborted) {
      try {
        return await request(signal);
      } catch (error) {
        if (signal.aborted) break;
        if (!isOutage(error)) throw error;
        outage = error;
      }
      await pause(outagePauseMs, signal).catch(() => {}); // an abort ends the loop
    }
    throw outage;
  } finally {
    unlink();
  }
}
