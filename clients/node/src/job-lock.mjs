// How a call of once acquires its job's lock.

import { acquire } from "./acquire.mjs";
import { linkSignals, pause } from "./timing.mjs";

/** @import { Core } from "./core.mjs" */
/** @import { Hold } from "./hold.mjs" */
/** @import { ClaimOptions } from "./options.mjs" */

const checkIntervalMs = 1000; // between two looks at the job while a call is queued

/** @param {Core} core @param {ClaimOptions} options @param {AbortSignal} signal */
export async function lockJob(core, options, signal) {
  options.failsOnConflict = false; // so that no schedule stops
  return acquire(core, options, signal, (lock) => {
    lock.hasWork = true;
    lock.needsRelease = true;
    return lock;
  });
}

/**
 * Is lockJob, but leaves the queue once findSkip returns a value, because the call has nothing to run any more. An error of findSkip is
 * ignored: the call keeps its place, and looks at the job again once it has the lock.
 * @template T
 * @param {Core} core @param {ClaimOptions} options @param {AbortSignal} signal
 * @param {(signal: AbortSignal) => Promise<T | undefined>} findSkip
 * @returns {Promise<{ lock: Hold, skip?: undefined } | { lock?: undefined, skip: T }>}
 */
export async function lockJobUnless(core, options, signal, findSkip) {
  const [leave, stopChecks] = [new AbortController(), new AbortController()];
  const waiting = linkSignals(signal, leave.signal);
  /** @type {T | undefined} */
  let skip;
  const check = async () => {
    while (!skip) {
      await pause(checkIntervalMs, stopChecks.signal, true);
      skip = await findSkip(stopChecks.signal).catch(() => undefined);
    }
    leave.abort();
  };
  check().catch(() => {}); // only the end of the wait rejects the pause
  try {
    return { lock: await lockJob(core, options, waiting.signal) };
  } catch (error) {
    if (!skip || signal.aborted) throw error;
    return { skip };
  } finally {
    stopChecks.abort();
    waiting.unlink();
  }
}
