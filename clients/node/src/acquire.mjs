// Acquiring a lock or a leadership: waiting for the grant, and withdrawing the request after an error.

import { now } from "./clock.mjs";
import { ConchError, NotGranted, invalid, warn } from "./errors.mjs";
import { Hold } from "./hold.mjs";
import { onAbort } from "./timing.mjs";
import { describeRejection, detailsOf, toError } from "./wire.mjs";

/** @import { Core } from "./core.mjs" */
/** @import { ClaimOptions } from "./options.mjs" */

const firstTakeTimeoutMs = 15_000; // after which the engine gives back a grant that the caller has not taken
const minRequeuedHoldMs = 1_000; // a shorter maximum hold time may be over before any grant arrives, so a retry might never succeed
/** After this many grants that came too late for their work, a call that may not wait any longer fails. */
export const maxMissedGrants = 10;

/**
 * Waits for a grant, and returns the result of begin. After an error, the request is withdrawn. A waiter outlasts an outage and a
 * blocked event loop: if its session is gone or its grant was given back, it queues again with a new session.
 * @template T
 * @param {Core} core @param {ClaimOptions} options @param {AbortSignal} signal Ends the waiting.
 * @param {(hold: Hold) => T} begin Is called as soon as the grant is taken, so that no other code can block in between.
 * @param {number} [waitMs] Replaces the option.
 * @returns {Promise<Awaited<T>>}
 */
export async function acquire(core, options, signal, begin, waitMs = options.waitMs) {
  const waitDeadline = waitMs ? now() + waitMs : Infinity;
  const throwIfEnded = () => {
    signal.throwIfAborted();
    for (const outer of options.under) if (outer.isOver() && outer.isLost) throw outer.reason;
  };
  const { atMostMs = Infinity } = options.fields; // an untaken grant uses up its maximum hold time
  let takeTimeoutMs = Math.min(firstTakeTimeoutMs, atMostMs / 10);
  let missedGrants = 0;
  for (let hasWaited = false; ; hasWaited = true) {
    throwIfEnded();
    if (options.health) {
      await options.health.waitUntilHealthy(signal, waitMs === 0 ? -Infinity : waitDeadline);
      waitMs &&= Math.max(0, waitDeadline - now());
    }
    const hold = new Hold(core, options, waitMs, { hasWaited, takeTimeoutMs });
    const unsubscribe = withdrawOnEnd(hold, options.under, signal);
    await core.thread.yieldIfDue(); // before the grant, because the next turn of the event loop may block for long
    await hold.decided;
    const isGranted = hold.mayBeTaken();
    for (const outer of options.under) outer.isOver(); // a loss that shows only now withdraws the request too
    unsubscribe();
    if (hold.released) throwIfEnded();
    if (isGranted && hold.hasConflict && options.failsOnConflict) {
      await hold.close();
      throw invalid(hold.name, describeConflict(hold));
    }
    if (isGranted && hold.take()) {
      if (hold.hasConflict) core.warn(`${hold.name}: ${describeConflict(hold)}`, "NAME_CONFLICT");
      if (hold.kind === "elections") core.log("info", `election ${JSON.stringify(hold.name)}: elected with token ${hold.token}`);
      return await begin(hold);
    }
    const { ending } = hold;
    const { mayStayHeld, hasSession } = await hold.close();
    throwIfEnded();
    // Without the engine's event, the grant has ended before this thread could use it.
    const { failure, mayRequeue: isGone } = hold.failed ?? { failure: ending, mayRequeue: ending?.code === "SESSION_OVER" };
    const hasExpired = failure.code === "CLAIM_EXPIRED";
    const mayRequeue = isGone || (hasExpired && atMostMs >= minRequeuedHoldMs);
    const error = requestError(hold, failure);
    const hasMissedGrant = Boolean(hold.token) || hasExpired;
    if (hasMissedGrant) missedGrants++;
    if (hasMissedGrant) takeTimeoutMs = Math.min(2 * takeTimeoutMs, Math.max(atMostMs / 5, minRequeuedHoldMs));
    // Only the cluster can say that a lock is held, so a call whose wait is over still tries the lock.
    const wasLastTry = hasWaited && waitMs === 0 && (!hasMissedGrant || missedGrants >= maxMissedGrants);
    waitMs &&= Math.max(0, waitDeadline - now());
    if (!mayRequeue || wasLastTry || options.under.some((outer) => outer.isOver())) {
      if (mayStayHeld && hasSession) error.message = error.message.replace(/(?= \(\w+\)$)/, () => `; ${hold.describeLeftBehind()}`);
      throw error;
    }
    const when = failure.code === "UNHEALTHY" ? " after a successful check" : hasMissedGrant ? "" : " when the cluster is back";
    const message = `${error.message}; requesting ${JSON.stringify(hold.name)} again${when}`;
    if (hasMissedGrant && missedGrants === maxMissedGrants) core.warn(`${message}: the event loop is blocked for too long`, "CLAIM_EXPIRED");
    else core.log("info", message);
  }
}

/**
 * Withdraws a request when a signal aborts or an enclosing lock is lost, until the returned function is called.
 * @param {Hold} hold @param {Hold[]} under @param {AbortSignal} signal
 */
function withdrawOnEnd(hold, under, signal) {
  if (!under.length) return onAbort(signal, () => withdraw(hold));
  const unsubscribes = under.map((outer) => onAbort(outer.signal, () => outer.isLost && withdraw(hold)));
  unsubscribes.push(onAbort(signal, () => withdraw(hold)));
  return () => unsubscribes.forEach((unsubscribe) => unsubscribe());
}

/** Withdraws a request in the background. @param {Hold} hold */
async function withdraw(hold) {
  if (hold.released) return;
  const { mayStayHeld, hasSession } = await hold.close();
  // A request without a session blocks others for at most the default TTL, so only close reports it.
  if (mayStayHeld && (hasSession || hold.core.signal.aborted)) warn(hold.describeLeftBehind());
}

/** Says that a lock and an election share a name, and do not exclude each other. @param {Hold} hold */
function describeConflict({ kind, names }) {
  if (kind === "elections") return "a lock of this name is held, which does not exclude the leader: rename the lock";
  const which = names.length > 1 ? `with one of the names ${names.join(", ")}` : "of this name";
  return `an election ${which} has a leader, which the lock does not exclude: rename the lock`;
}

/** Returns the error for a caller that never had the lock, so it is never Lost. @param {Hold} hold @param {any} failure */
function requestError({ name, token, failed }, failure) {
  const { code, message } = failure;
  const details = detailsOf(failure);
  if (code === "HELD" || code === "WAIT_TIMED_OUT") return new NotGranted(code, `${name}: ${describeRejection(details)}`, details);
  return token || failed?.wasGranted ? new ConchError(code, `${name}: ${message}`, details) : toError(failure);
}
