// Acquiring a lock or a leadership: waiting for the grant, and withdrawing the request after an error.

import { now } from "./clock.mjs";
import { Lost, NotGranted, warn } from "./errors.mjs";
import { Hold } from "./hold.mjs";
import { onAbort } from "./timing.mjs";
import { describeRejection, detailsOf, toError } from "./wire.mjs";

/** @import { Core } from "./core.mjs" */
/** @import { ClaimOptions } from "./options.mjs" */

/**
 * Returns a granted hold. After an error, the request is withdrawn. A waiter outlasts an outage: if its session expires, it queues
 * again with a new session.
 * @param {Core} core @param {ClaimOptions} options @param {AbortSignal} signal Ends the waiting.
 */
export async function acquire(core, options, signal) {
  const waitDeadline = options.waitMs ? now() + options.waitMs : Infinity;
  for (let { waitMs } = options, hasWaited = false; ; hasWaited = true) {
    signal.throwIfAborted();
    const hold = new Hold(core, options, waitMs, hasWaited);
    const unsubscribe = onAbort(signal, () => withdrawAborted(hold, core));
    const failed = await hold.decided;
    await core.thread.yieldIfDue();
    const isGranted = !hold.isOver();
    unsubscribe();
    signal.throwIfAborted();
    if (isGranted) {
      hold.wasUsed = true;
      return hold;
    }
    const error = failed ? requestError(hold, failed) : /** @type {Lost} */ (hold.reason);
    const { mayStayHeld, hasSession } = await hold.close();
    // Without the engine's event, the grant has expired before this thread could use it.
    const mayRequeue = failed ? failed.mayRequeue : error.code === "SESSION_OVER";
    waitMs &&= Math.max(0, waitDeadline - now());
    if (!mayRequeue || waitMs === 0 || options.under.some((claim) => claim.remainingMs() === 0)) {
      if (mayStayHeld && hasSession) error.message = error.message.replace(/(?= \(\w+\)$)/, () => `; ${hold.describeLeftBehind()}`);
      throw error;
    }
    core.log("info", `${error.message}; requesting ${JSON.stringify(hold.name)} again when the cluster is back`);
  }
}

/** Withdraws a request in the background. @param {Hold} hold @param {Core} core */
async function withdrawAborted(hold, core) {
  const { mayStayHeld, hasSession } = await hold.close();
  // A request without a session blocks others for at most the default TTL, so only close reports it.
  if (mayStayHeld && (hasSession || core.signal.aborted)) warn(hold.describeLeftBehind());
}

/** @param {Hold} hold @param {{ failure: Record<string, any>, wasGranted?: boolean }} event */
function requestError({ name }, { failure, wasGranted }) {
  const { code, message } = failure;
  const details = detailsOf(failure);
  if (code === "HELD" || code === "WAIT_TIMED_OUT") return new NotGranted(code, `${name}: ${describeRejection(details)}`, details);
  return wasGranted && code.startsWith("CLAIM_") ? new Lost(code, `${name}: ${message}`, details) : toError(failure);
}
