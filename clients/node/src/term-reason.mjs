// How a leader tells the cluster whether its work has failed. docs/wire-protocol.md describes the reasons.

/** @import { Hold } from "./hold.mjs" */

const failedPrefix = "failed: ";
const stoppedReason = "stopped";
/** The reason with which a holder closes a session that it has lost, or given up. */
export const lostReason = "lost";

/**
 * Calls a leader's work, and notes its outcome for the resignation.
 * @template T @param {Hold} hold @param {() => T} work @param {AbortSignal} stop Aborts if the application stops the work.
 */
export async function reportingOutcome(hold, work, stop) {
  const { reason = "", ended } = hold.predecessor ?? {};
  // The cluster may be counting failures, and only a success ends them.
  const followsFailure = reason.startsWith(failedPrefix) || [stoppedReason, lostReason].includes(reason) || ended === "expired";
  try {
    const result = await work();
    if (followsFailure) hold.resignWith(stop.aborted ? stoppedReason : "");
    return result;
  } catch (error) {
    if (!stop.aborted && !isCancellation(error)) hold.resignWith(`${failedPrefix}the function threw ${typeNameOf(error)}`);
    else if (followsFailure) hold.resignWith(stoppedReason);
    throw error;
  }
}

/** Node also wraps the timeout of a signal in an AbortError. @param {any} error */
const isCancellation = (error) => error?.name === "AbortError" && error.cause?.name !== "TimeoutError";

/** Returns a short name for what was thrown. An error's message may contain secrets. @param {unknown} error */
const typeNameOf = (error) => (error instanceof Error && /^\w{1,100}$/.test(error.name) ? error.name : "an error");
