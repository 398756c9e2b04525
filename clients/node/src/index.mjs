// The public names, and the functions that use the client of the environment.

import { Client } from "./client.mjs";

export * from "./types.mjs";
export { Claim } from "./claim.mjs";
export { ConchError, Lost, NotGranted } from "./errors.mjs";
export { Client };

/** @import { Claim } from "./claim.mjs" */
/** @import { CronOptions, ElectOptions, JobResult, JobRun, Lead, LockOptions, OnceOptions, Take } from "./types.mjs" */

const settingVariables = ["CONCH_ENDPOINTS", "CONCH_CELL", "CONCH_CREDENTIAL_FILE", "CONCH_CACERT", "CONCH_CERT"];

/** @type {{ environment: string, client: Client } | undefined} */
let cached;

/** Returns the same client while the environment stays the same, so that its limits hold for all callers together. */
function defaultClient() {
  const environment = JSON.stringify(settingVariables.map((name) => process.env[name]));
  if (cached?.environment !== environment) cached = { environment, client: new Client() };
  return cached.client;
}

/** @param {"lock" | "elect" | "lead"} method @param {string} name @param {unknown[]} rest @returns {Promise<any>} */
const callDefault = (method, name, rest) => Reflect.apply(defaultClient()[method], undefined, [name, ...rest]);

/**
 * Client.lock, for the cluster of the environment.
 * @type {Take<LockOptions>}
 */
export const lock = async (/** @type {string} */ name, /** @type {any[]} */ ...rest) => callDefault("lock", name, rest);

/**
 * Client.elect, for the cluster of the environment.
 * @type {Take<ElectOptions>}
 */
export const elect = async (/** @type {string} */ name, /** @type {any[]} */ ...rest) => callDefault("elect", name, rest);

/**
 * Client.lead, for the cluster of the environment.
 * @type {Lead}
 */
export const lead = async (/** @type {string} */ name, /** @type {any[]} */ ...rest) => callDefault("lead", name, rest);

/**
 * Client.once, for the cluster of the environment.
 * @template T
 * @param {string} name @param {OnceOptions | CronOptions} options @param {(lock: Claim, run: JobRun) => T} job
 * @returns {Promise<JobResult<Awaited<T>>>}
 */
export async function once(name, options, job) {
  return defaultClient().once(name, options, job);
}

/**
 * Client.resize, for the cluster of the environment.
 * @param {string} name @param {number} capacity @param {{ reason?: string }} [options]
 */
export async function resize(name, capacity, options) {
  return defaultClient().resize(name, capacity, options);
}

/**
 * Client.get, for the cluster of the environment.
 * @param {string} key
 */
export async function get(key) {
  return defaultClient().get(key);
}
