// The public names, and the functions that use the client of the environment.

import { Client } from "./client.mjs";

export * from "./types.mjs";
export { Claim } from "./claim.mjs";
export { ConchError, Lost, NotGranted } from "./errors.mjs";
export { Client };

/** @import { Claim } from "./claim.mjs" */
/** @import { CronOptions, ElectOptions, JobResult, JobRun, Lead, LockOptions, OnceOptions, Take } from "./types.mjs" */

const settingNames = ["URL", "ENDPOINTS", "CELL", "CREDENTIAL_FILE", "CACERT", "CERT", "KEY", "TLS_KEY", "INSECURE"];
const settingVariables = settingNames.map((name) => `CONCH_${name}`);

/** @type {{ environment: string, client: Client } | undefined} */
let cached;

/** Returns the same client while the environment stays the same, so that its settings are read once. */
function defaultClient() {
  const environment = JSON.stringify(settingVariables.map((name) => process.env[name]));
  if (cached?.environment !== environment) cached = { environment, client: new Client() };
  return cached.client;
}

/** @param {"lock" | "elect" | "lead"} method @param {string} name @param {unknown[]} rest @returns {Promise<any>} */
const callDefault = (method, name, rest) => Reflect.apply(defaultClient()[method], undefined, [name, ...rest]);

/**
 * Waits for the lock name, calls the function with the claim, releases the lock, and returns the function's result. Without a
 * function, it returns the claim, which the caller must release. The lock is exclusive unless the options say otherwise.
 *
 * It throws NotGranted if the option waitMs is over, and Lost if the lock was lost before the function returned.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @type {Take<LockOptions>}
 */
export const lock = async (/** @type {string} */ name, /** @type {any[]} */ ...rest) => callDefault("lock", name, rest);

/**
 * Waits until this process leads the election name, calls the function with the claim, resigns, and returns the function's result.
 * Without a function, it returns the claim, which the caller must release. To campaign again after a loss, use lead.
 *
 * It throws NotGranted if the option waitMs is over, and Lost if the leadership was lost before the function returned.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @type {Take<ElectOptions>}
 */
export const elect = async (/** @type {string} */ name, /** @type {any[]} */ ...rest) => callDefault("elect", name, rest);

/**
 * Runs a singleton worker: it campaigns, calls work while this process leads, and resigns. The signal that work gets aborts when the
 * leadership is lost, or when the option signal aborts. work must then stop; lead always waits for it. If work has not returned one
 * lock delay after a loss, lead logs an error, or emits a process warning with the code LOSS_IGNORED.
 *
 * If work returns while it still leads, lead returns its result. After a loss, an outage or an error from work, lead campaigns again,
 * with a pause that grows from 0.1 s to 15 s. Errors are reported as process warnings of the type ConchWarning. lead throws only
 * if the option signal aborts, the client is closed, waitMs is over, or the options are invalid.
 *
 * With the option healthCheck, only a healthy process campaigns, and a leader whose work or event loop hangs is replaced.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @type {Lead}
 */
export const lead = async (/** @type {string} */ name, /** @type {any[]} */ ...rest) => callDefault("lead", name, rest);

/**
 * Calls job under the lock name, unless the job already ran in this period on any machine. The job shares its lock and history
 * with conch once. An error from the job is recorded as a failure, and thrown. If this machine's clock is so wrong that the
 * call counts for another period, it ends with the code CLOCK_SKEW. A process warning of the type ConchWarning reports a result
 * that could not be recorded, and the clock skew of a job that failed.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @template T
 * @param {string} name @param {OnceOptions | CronOptions} options @param {(lock: Claim, run: JobRun) => T} job
 * @returns {Promise<JobResult<Awaited<T>>>}
 */
export async function once(name, options, job) {
  return defaultClient().once(name, options, job);
}

/**
 * Changes the capacity of a semaphore, even while it is in use. Growing admits waiters immediately. Shrinking takes nothing
 * from holders, and rejects waiters that need more than the new capacity. Callers that still pass the old capacity keep working.
 * If the response is lost, the code is UNKNOWN_OUTCOME, and the resize may still take effect.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @param {string} name @param {number} capacity @param {{ reason?: string }} [options]
 */
export async function resize(name, capacity, options) {
  return defaultClient().resize(name, capacity, options);
}

/**
 * Returns the text of a key, or undefined if there is no such key.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @param {string} key
 */
export async function get(key) {
  return defaultClient().get(key);
}
