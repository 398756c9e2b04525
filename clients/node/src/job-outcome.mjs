// How a call of once stores and reports its outcome.

import { ConchError, warn } from "./errors.mjs";

/** @import { Hold } from "./hold.mjs" */

export const maxWriteAttempts = 10; // while operators keep changing a record

/**
 * Writes a job's record, and returns its new revision. undefined: the record has changed since it was read, because conch once
 * pause and rm do not take the lock.
 * @param {Hold} lock @param {Uint8Array} record @param {number | undefined} revision At which it was last changed.
 * @returns {Promise<number | undefined>}
 */
export async function writeRecord(lock, record, revision) {
  const key = `once/${lock.name}`;
  const txn = { compares: [{ target: "MOD", key, number: revision }], success: [{ put: { key, value: record } }] };
  const response = await lock.writeKey(key, { txn });
  return response.results[0].txn.succeeded ? response.revision : undefined;
}

/** @param {string} name */
export function recordConflictError(name) {
  const problem = `key once/${name} changed during each of ${maxWriteAttempts} attempts to record the run`;
  return new ConchError("UNAVAILABLE", `${problem}: stop what writes it`);
}

/** @param {string} name @param {ConchError} error */
export function warnNotRecorded(name, error) {
  const problem = `job ${JSON.stringify(name)} finished, but its result could not be recorded, so the run counts as lost`;
  warn(`${problem}: ${error.message}`, error.code);
}

/** @param {string} name @param {number} aheadMs How far this machine's clock is ahead of the cluster's clock. @param {boolean} ran */
export function clockSkewError(name, aheadMs, ran) {
  const seconds = Math.floor(Math.abs(aheadMs) / 1000);
  const problem = `this machine's clock is ${seconds} s ${aheadMs > 0 ? "ahead of" : "behind"} the cluster's clock`;
  const effect = `the call counted for another period; the job ${ran ? "ran" : "was skipped"}`;
  return new ConchError("CLOCK_SKEW", `${name}: ${problem}, so ${effect}: correct the clock that is wrong`, { ran });
}
