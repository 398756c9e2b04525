// How a call of once stores and reports its outcome.

import { ConchError, warn } from "./errors.mjs";

const maxWriteAttempts = 10; // while operators keep changing a record

/**
 * Returns the transaction that writes the record of a plan. It fails if the record has changed since it was read, because conch once
 * pause and rm do not take the lock.
 * @param {string} name @param {Record<string, any>} plan @param {boolean} [wantsPrevious] The result has the record that was replaced.
 */
export function recordTxn(name, { record, modRevision }, wantsPrevious) {
  const key = `once/${name}`;
  return { compares: [{ target: "MOD", key, number: modRevision }], success: [{ put: { key, value: record, prev: wantsPrevious } }] };
}

/**
 * Returns the transaction that takes a run out of the record again, unless the record has changed since.
 * @param {string} name @param {Record<string, any>} plan With the key that its record has replaced, if any, in replaced.
 */
export function undoTxn(name, { record, replaced }) {
  const key = `once/${name}`;
  const undo = replaced ? { put: { key, value: replaced.value } } : { delete: { key } };
  return { compares: [{ target: "VALUE", key, value: record }], success: [undo] };
}

/**
 * Returns the first plan whose record was written.
 * @param {string} name @param {() => Promise<Record<string, any> | undefined>} tryPlan undefined: the record has changed meanwhile.
 */
export async function retryOnConflict(name, tryPlan) {
  for (let i = 0; i < maxWriteAttempts; i++) {
    const plan = await tryPlan();
    if (plan) return plan;
  }
  const problem = `key once/${name} changed during each of ${maxWriteAttempts} attempts to record the run`;
  throw new ConchError("UNAVAILABLE", `${problem}: stop what writes it`);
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
