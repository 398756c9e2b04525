// The options of locks and elections.

import { checkString, readOptions } from "./arguments.mjs";
import { Claim } from "./claim.mjs";
import { ConchError, invalid } from "./errors.mjs";
import { checkLabels } from "./labels.mjs";

/** @import { HealthCheck } from "./health-check.mjs" */
/** @import { Hold } from "./hold.mjs" */
/** @import { ElectOptions, LockOptions } from "./types.mjs" */

const defaultTtlMs = 10_000;
const minTtlMs = 500; // as the cluster allows
const maxTtlMs = 86_400_000;
const defaultLockDelayMs = 5_500; // a holder that has lost its lock gets 5 s to stop

const optionTypes = {
  waitMs: "number",
  ttlMs: "number",
  signal: "AbortSignal",
  shared: "boolean",
  preempt: "boolean",
  value: "string",
  // claimFields checks these options.
  labels: "any",
  lockDelayMs: "any",
  atLeastMs: "any",
  atMostMs: "any",
  or: "any",
  and: "any",
  under: "any",
  permits: "any",
  capacity: "any",
  priority: "any",
  tenureMs: "any",
  agingMs: "any",
};

const leadOptionTypes = {
  ...optionTypes,
  healthCheck: "function",
  healthIntervalMs: "number",
  healthTimeoutMs: "number",
  healthFailures: "number",
};

/** Checks the types of the options of lead, and separates those of the health check. @param {string} name @param {unknown} given */
export function readLeadOptions(name, given) {
  const { healthCheck, healthIntervalMs, healthTimeoutMs, healthFailures, ...election } = readOptions(name, given, leadOptionTypes);
  return { election, health: { healthCheck, healthIntervalMs, healthTimeoutMs, healthFailures } };
}

/** The checked options of one call of lock or elect. */
export class ClaimOptions {
  /** The caller is lead, whose function must return after a loss. */
  isLead = false;
  /** @type {HealthCheck | undefined} */
  health;

  /** @param {"locks" | "elections"} kind @param {string} name @param {unknown} given */
  constructor(kind, name, given) {
    if (!name) throw new ConchError("INVALID_ARGUMENT", "name: it is empty: 1 to 512 bytes are allowed");
    checkString("the name", name);
    /** @type {LockOptions & ElectOptions} */
    const options = readOptions(name, given, optionTypes);
    const { waitMs, ttlMs = defaultTtlMs } = options;
    if (!((waitMs ?? 0) >= 0 && ttlMs > 0 && ttlMs < Infinity)) throw invalid(name, `waitMs ${waitMs}, ttlMs ${ttlMs}: want milliseconds`);
    this.kind = kind;
    this.name = name;
    /** undefined: for ever. */
    this.waitMs = waitMs === Infinity ? undefined : waitMs;
    /** The TTL that the client counts. */
    this.ttlMs = ttlMs;
    this.signal = options.signal;
    /** The request without its session and its timeout. */
    this.fields = claimFields(kind, name, options);
    // The default lock delay is a longer session, because a claim's delay costs memory and a request. An invalid TTL stays invalid.
    const extendsSession = options.lockDelayMs === undefined && !this.fields.lockDelayMs && ttlMs >= minTtlMs && ttlMs <= maxTtlMs;
    /** The TTL that the cluster counts. */
    this.sessionTtlMs = extendsSession ? Math.min(ttlMs + defaultLockDelayMs, maxTtlMs) : ttlMs;
    /** Without a response, a claim in OpenSession cannot be cancelled. So it must not block others for long, or depose a leader. */
    this.opensWithClaim = ttlMs <= defaultTtlMs && !this.fields.atLeastMs && !this.fields.preempt;
    /** The locks that the caller holds while it waits, or has lost. @type {Hold[]} */
    this.under = options.under?.map(Claim.holdOf).filter((hold) => !hold.isOver() || hold.isLost) ?? [];
    /** A grant beside a leader of the same name is an error. Otherwise, such a conflict is a warning. */
    this.failsOnConflict = kind === "locks";
  }
}

/**
 * @param {"locks" | "elections"} kind @param {string} name @param {LockOptions & ElectOptions} options
 * @returns {Record<string, any>}
 */
function claimFields(kind, name, options) {
  // A longer session would not extend the maximum hold time, so such a claim carries the default lock delay.
  const { labels = {}, atLeastMs, atMostMs, lockDelayMs = atMostMs ? defaultLockDelayMs : 0 } = options;
  const { shared, or = [], and = [], under = [], permits, capacity, value, priority, preempt, tenureMs, agingMs } = options;
  for (const [option, names] of Object.entries({ or, and })) {
    if (!Array.isArray(names) || names.some((n) => typeof n !== "string")) throw new TypeError(`${name}: ${option} is not a list of names`);
  }
  if (!Array.isArray(under) || under.some((c) => !(c instanceof Claim))) throw new TypeError(`${name}: under is not a list of claims`);
  checkLabels(name, labels);
  checkWholeNumbers(name, { permits, capacity, priority });
  const names = [name, ...or, ...and];
  const common = { labels: { ...labels }, ...durationFields(name, { lockDelayMs, atLeastMs, atMostMs, tenureMs, agingMs }) };

  if (kind === "elections") {
    if (names.length > 1 || under.length || (permits ?? capacity) !== undefined) {
      throw invalid(name, "and, or, under, permits and capacity are options of locks");
    }
    return { ...common, name, value, priority, preempt };
  }
  if (priority || preempt || tenureMs || agingMs) throw invalid(name, "priority, preempt, tenureMs and agingMs are options of elections");
  if (or.length && and.length) throw invalid(name, "and cannot be combined with or: request all of the locks, or one of them");
  const mode = modeFields(name, { shared, permits, capacity });
  const items = names.map((each) => ({ name: each, ...mode }));
  const tokens = under.filter((claim) => claim.remainingMs() > 0).map((claim) => claim.token);
  return { ...common, items, ...(or.length && { any: true }), ...(tokens.length && { under: tokens }) };
}

/** @param {string} name @param {Record<string, number | undefined>} numbers By option. */
export function checkWholeNumbers(name, numbers) {
  for (const [option, count = 0] of Object.entries(numbers)) {
    if (Number.isInteger(count) && Math.abs(count) < 2 ** 32) continue;
    const wanted = Number.isInteger(count) ? "less than 2^32" : "a whole number";
    throw invalid(name, `${option} must be ${wanted}, got ${typeof count === "number" ? count : JSON.stringify(count)}`);
  }
}

/** Returns the durations that are set, in whole milliseconds. @param {string} name @param {Record<string, number | undefined>} durations */
function durationFields(name, durations) {
  /** @type {Record<string, number>} */
  const fields = {};
  for (const [option, ms = 0] of Object.entries(durations)) {
    if (!Number.isFinite(ms) || ms < 0) throw invalid(name, `${option} must be a non-negative number of milliseconds, got ${ms}`);
    if (ms) fields[option] = Math.ceil(ms);
  }
  return fields;
}

/** @param {string} name @param {LockOptions} options */
function modeFields(name, { shared, permits, capacity }) {
  if (capacity === undefined) {
    if (permits !== undefined) throw invalid(name, "permits requires capacity, the semaphore's total number of permits");
    return { mode: shared ? "SHARED" : "EXCLUSIVE" };
  }
  if (shared) throw invalid(name, "shared and capacity cannot be combined: request a shared lock, or permits of a semaphore");
  const count = permits ?? 1;
  if (count < 1 || count > capacity) {
    throw invalid(name, `cannot request ${count} of ${capacity} permits: must be between 1 and the capacity`);
  }
  return { mode: "PERMITS", permits: count, capacity };
}
