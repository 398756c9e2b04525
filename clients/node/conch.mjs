/**
 * Locks and elections of Conch, for Node 18 and later. Copy this file, and conch.d.mts for TypeScript.
 *
 *     import * as conch from "./conch.mjs";
 *
 *     await conch.lock("backup", async (lock) => {
 *       await upload(lock.token, lock.signal);  // the resource gets the token before any read, and with every write
 *       lock.check();                           // throws Lost once the lock may be another's
 *       await lock.put("backup/last", "done");  // sets a key, but only while the lock is held
 *     });
 *
 * In Node 24 and TypeScript a block can hold the lock: `await using lock = await conch.lock("backup");`
 *
 * Set CONCH_URL to the URL that conch access prints, or pass it to new Client. Without a URL, CONCH_ENDPOINTS lists the nodes
 * (host:port, with commas between them), CONCH_CREDENTIAL_FILE names the file with the access token, and CONCH_CACERT, CONCH_CERT and
 * CONCH_KEY name the files for TLS. If the cluster does not respond, a lock counts as lost before another client can get it.
 */

// Generated from the modules in src by make node-client. Do not edit.

// The types of the public API.

/**
 * The options that locks and elections share.
 * @typedef {object} Options
 * @property {number} [waitMs] The longest wait; 0 makes a try-lock. By default the call waits without a limit, also through an outage.
 * @property {number} [ttlMs] How long the lock stays valid without a renewal; 10,000 by default. The lock delay follows.
 * @property {AbortSignal} [signal] Cancels the wait. It does not release a lock that was already granted.
 * @property {Record<string, string>} [labels] Labels for operators and waiters, in addition to host, pid, user and cmd.
 * @property {number} [lockDelayMs] How much longer than the TTL a lost lock stays unavailable, unless its holder releases it; 5,500 by
 *   default.
 * @property {number} [atLeastMs] The minimum hold time, for which nobody else gets the lock, even after an earlier release.
 * @property {number} [atMostMs] The maximum hold time, after which the lock is lost with the code CLAIM_EXPIRED.
 */
/**
 * The options that only locks have.
 * @typedef {object} ModeOptions
 * @property {boolean} [shared] Requests a shared lock, which excludes only exclusive holders.
 * @property {string[]} [or] Accepts one of these locks instead. The claim's name says which lock was granted.
 * @property {string[]} [and] Acquires these locks too, atomically and with one token.
 * @property {Claim[]} [under] The locks that the caller keeps while it waits. A wait that could never end because of them throws a
 *   ConchError with the code DEADLOCK, and the request passes the waiters that they block.
 * @property {number} [capacity] Makes the lock a semaphore with this many permits in total.
 * @property {number} [permits] How many of the semaphore's permits to acquire; 1 by default.
 */
/**
 * The options of lock.
 * @typedef {Options & ModeOptions} LockOptions
 */
/**
 * The options that only elections have.
 * @typedef {object} CandidateOptions
 * @property {string} [value] The value that observers see while this candidate leads, such as its address.
 * @property {number} [priority] The priority, from -1000 to 1000. Candidates with a higher priority are elected first.
 * @property {boolean} [preempt] Replaces a leader that has a lower priority.
 * @property {number} [tenureMs] For how long this leader cannot be preempted.
 * @property {number} [agingMs] How much waiting counts as one priority point; 60,000 by default, and the same for all candidates.
 */
/**
 * The options of elect and lead.
 * @typedef {Options & CandidateOptions} ElectOptions
 */
/**
 * How the previous holder of a lock, or the previous leader of an election, ended.
 * @typedef {object} Predecessor
 * @property {number} token The previous holder's fencing token.
 * @property {string} session The ID of the previous holder's session.
 * @property {string} ended How the hold ended: released, transferred, closed, expired, ended (by an operator) or broken.
 * @property {string} value The last value that the holder set, with invalid UTF-8 replaced.
 * @property {string} reason The operator's reason, if an operator ended the hold, or how a leader's work ended.
 * @property {string} by The name of the operator who ended the hold, as reported by the operator's client.
 * @property {string} byIdentity The authenticated identity of the operator who ended the hold, if it is known.
 */
/**
 * A candidate that waits in an election.
 * @typedef {object} Candidate
 * @property {string} session The ID of the candidate's session.
 * @property {string} value The value that the candidate will have as the leader.
 * @property {number} priority The priority that the candidate requested.
 * @property {Record<string, string>} labels The labels of the candidate's request, such as host and pid.
 */
/**
 * The type of lock and elect. With a function, a call returns the function's result; without a function, it returns the claim.
 * @template {Options} O
 * @typedef {{
 *   (name: string, options?: O): Promise<Claim>;
 *   <T>(name: string, work: (claim: Claim) => T): Promise<Awaited<T>>;
 *   <T>(name: string, options: O, work: (claim: Claim) => T): Promise<Awaited<T>>;
 * }} Take
 */
/**
 * The type of lead, which runs a function whenever this process is the leader.
 * @typedef {{
 *   <T>(name: string, work: (leader: Claim, signal: AbortSignal) => T): Promise<Awaited<T>>;
 *   <T>(name: string, options: ElectOptions, work: (leader: Claim, signal: AbortSignal) => T): Promise<Awaited<T>>;
 * }} Lead
 */
/**
 * When the periods of a job start, and whether a failed job is retried.
 * @typedef {object} ScheduleOptions
 * @property {number} everyMs The length of a period, from 1 s to 366 days.
 * @property {string} [at] The time of day at which a period starts, as HH:MM; 00:00 by default.
 * @property {string} [timeZone] The time zone of cron, and of at for periods over one hour, such as Europe/Rome. The default is the zone
 *   of this machine, or CRON_TZ with cron.
 * @property {number} [graceMs] The job is reported as late if no run has started this long after its due time.
 * @property {number} [attempts] Retries a failed job, with at most this many runs in a period on all machines together.
 * @property {boolean} [retry] Reruns a failed job, here or on another machine, until it succeeds or the period ends.
 */
/**
 * The options of once for a job with periods of a fixed length.
 * @typedef {ScheduleOptions & Pick<Options, "ttlMs" | "signal" | "labels" | "lockDelayMs" | "atMostMs">} OnceOptions
 */
/**
 * The options of once for a job with a cron expression, such as "30 2 * * 1-5". Each due time starts a period.
 * @typedef {{ cron: string } & Omit<OnceOptions, "everyMs" | "at">} CronOptions
 */
/**
 * A run of a once-per-period job.
 * @typedef {object} JobRun
 * @property {Date} begin The start of the period.
 * @property {Date} end The start of the next period.
 * @property {number} attempt Numbers the runs within the period, starting at 1.
 * @property {number} missed How many periods had no run between the previous run and this one.
 * @property {string} host The machine of the run.
 * @property {Date} started When the run started.
 * @property {number} [exit] The exit code; undefined while the job runs, or if its machine or lock was lost.
 */
/**
 * The result of a call of once. value is what the job returned. run is this call's run, or the run because of which the call
 * was skipped. paused is true if the call was skipped because of conch jobs pause. recordError is why the run's result could
 * not be recorded; the run then counts as lost.
 * @template T
 * @typedef {{ ran: true, paused: false, value: T, run: JobRun, recordError?: ConchError }
 *   | { ran: false, paused: boolean, value?: undefined, run?: JobRun, recordError?: undefined }} JobResult
 */
/**
 * The options of watch and watchLeader.
 * @typedef {object} WatchOptions
 * @property {AbortSignal} [signal] Ends the watch.
 * @property {(connected: boolean) => void} [onConnection] Is called with false when no node with a quorum has answered for 3 s,
 *   so that the last value may be stale, and with true when the watch has resumed. Both happen while the next value is awaited.
 */
/**
 * The certificates for TLS, as PEM texts.
 * @typedef {object} TLS
 * @property {string | Buffer} [ca] The CAs of the nodes.
 * @property {string | Buffer} [cert] The client's certificate chain, for mTLS.
 * @property {string | Buffer} [key] The private key of the client's certificate.
 */
/**
 * The settings of a Client. Environment variables provide the settings that are not given.
 * @typedef {object} ClientOptions
 * @property {string} [token] The access token; by default the token in the URL, or else in the file that CONCH_CREDENTIAL_FILE names.
 * @property {TLS} [tls] Enables TLS. Its ca replaces the URL's key. By default CONCH_CACERT, CONCH_CERT and CONCH_KEY name the files.
 * @property {boolean} [insecure] Lets the access token go to other machines without TLS.
 * @property {string} [cell] The name of the cell; by default the cell in the URL, the value of CONCH_CELL, or "default".
 * @property {{ info(message: string): void, warn(message: string): void }} [logger] Logs lost locks, node changes and retried errors.
 */

import { types, isDeepStrictEqual, debuglog } from 'node:util';
import { readFileSync, openSync, closeSync, existsSync } from 'node:fs';
import { uptime, hostname, userInfo } from 'node:os';
import { performance } from 'node:perf_hooks';
import { setTimeout as setTimeout$1 } from 'node:timers/promises';
import { MessageChannel } from 'node:worker_threads';
import { lookup } from 'node:dns';
import http from 'node:http';
import net, { isIPv4 } from 'node:net';
import tls, { createSecureContext } from 'node:tls';
import { X509Certificate, randomUUID } from 'node:crypto';
import { resolve, basename } from 'node:path';

// The errors of the client, and which of them permit a retry.

/** The cluster has rejected a request, or no node responds. */
class ConchError extends Error {
  /**
   * Creates an error whose message ends with its code.
   * @param {string} code The error code of the API, such as HELD.
   * @param {string} message
   * @param {Record<string, any>} [details] Such as holder, since, holder_labels and stopping.
   */
  constructor(code, message, details = {}) {
    super(`${message} (${code})`);
    this.name = new.target.name;
    /** The error code of the API, such as HELD, or one of the client's codes, such as CLOSED. */
    this.code = code;
    /** The fields of the cluster's error response, such as holder, since, holder_labels and stopping. */
    this.details = details;
  }
}

/** Another client holds the lock, and the time for waiting is over. */
class NotGranted extends ConchError {}

/** Another client may hold the lock now: stop the work that it protects. */
class Lost extends ConchError {}

// A minifier renames classes, but programs compare error.name.
for (const [value, type] of Object.entries({ ConchError, NotGranted, Lost })) Object.defineProperty(type, "name", { value });

/** @param {unknown} error @param {...string} codes */
const hasCode = (error, ...codes) => error instanceof ConchError && codes.includes(error.code);

/** @param {unknown} error @param {string} prefix */
const hasCodePrefix = (error, prefix) => error instanceof ConchError && error.code.startsWith(prefix);

/** Reports whether the same request may succeed later, or at another node. @param {unknown} error */
const isRetryable = (error) => hasCode(error, "UNKNOWN_OUTCOME", "NO_LEADER", "OVERLOADED", "UNAVAILABLE");

/** Is isRetryable for sessions and watches, which outlive the renewal of an access token. @param {unknown} error */
const isTransient = (error) => isRetryable(error) || hasCode(error, "UNAUTHENTICATED");

/** @param {unknown} error */
const isOverloaded = (error) => hasCode(error, "OVERLOADED");

/** @param {any} error @returns {string} */
const messageOf = (error) => error?.message || error?.code || String(error);

/** @param {string} name @param {string} problem */
const invalid = (name, problem) => new ConchError("INVALID_ARGUMENT", `${name}: ${problem}`);

/** Reports a problem that the caller's result or error does not show. @param {string} message @param {string} [code] */
const warn = (message, code) => process.emitWarning(message, { type: "ConchWarning", code });

/**
 * Says why each endpoint has failed. Endpoints with the same reason share one entry.
 * @param {Map<string, Error>} errors By endpoint. Each message starts with its endpoint.
 */
function describeSilence(errors) {
  /** @type {Map<string, string[]>} */
  const byReason = new Map();
  for (const [endpoint, { message }] of errors) {
    const reason = message.slice(endpoint.length).replace(/ \(\w+\)$/, "").replace(` ${endpoint}`, "");
    byReason.set(reason, [...(byReason.get(reason) ?? []), endpoint]);
  }
  const entries = [...byReason].map(([reason, nodes]) => nodes.join(", ") + (nodes.length > 1 ? reason.replace(/^ does/, " do") : reason));
  return `${entries.join("; ")}; the nodes are named in CONCH_ENDPOINTS`;
}

// Checks of the arguments of public functions. A misplaced argument must throw, because ignoring it could leave a lock held.


/** Returns a word for the type of a value, also if the value is from another realm, as under Jest. @param {unknown} value */
function typeName(value) {
  if (value === null) return "null";
  if (typeof value !== "object") return typeof value;
  if ("then" in value) return "Promise";
  if ("aborted" in value && "addEventListener" in value) return "AbortSignal";
  const tag = Object.prototype.toString.call(value).slice("[object ".length, -1);
  return tag === "Object" ? "object" : tag;
}

/** @param {string} what @param {unknown} value */
function checkString(what, value) {
  if (typeof value !== "string") throw new TypeError(`${what} is ${typeName(value)}, not a string`);
}

/** Checks a function that is to run under a lock. @param {string} name @param {string} role @param {unknown} work */
function checkWork(name, role, work) {
  if (typeof work !== "function") throw new TypeError(`${name}: the ${role} is ${typeName(work)}, not a function`);
  if (types.isGeneratorFunction(work)) {
    throw new TypeError(`${name}: the ${role} is a generator function, so calling it runs nothing: pass an ordinary or async function`);
  }
}

/**
 * Converts a value whose meaning is clear to a type, such as a number from an environment variable. It returns other values unchanged.
 * @param {any} value @param {string} type
 */
function convert(value, type) {
  const isText = typeof value === "string";
  if (type === "boolean") return isText && /^\s*(false|f|no|n|off|0)\s*$/i.test(value) ? value : Boolean(value);
  if (type === "number" && isText && value.trim() && !Number.isNaN(Number(value))) return Number(value);
  if (type === "string") return value instanceof URL || types.isDate(value) ? value.toJSON() : value;
  return value === false || value === "" ? undefined : value; // from condition && value, or from an empty variable
}

/**
 * Checks options, and returns them as a plain object with the given types. It includes inherited options, so an AbortController
 * stands for { signal }. Except for the type "any", null is the same as undefined.
 * @param {string} name @param {any} options
 * @param {Record<string, string>} known The type of each option, as typeName returns it; "any" if it is checked elsewhere.
 * @returns {any}
 */
function readOptions(name, options, known) {
  if (options === undefined || options === null || options === false || options === "") return {};
  const type = typeName(options);
  if (type === "Promise") throw new TypeError(`${name}: got a Promise in place of the options: pass a function itself, not its result`);
  if (!["object", "Module", "AbortController"].includes(type)) throw new TypeError(`${name}: the options are ${type}, not an object`);
  const unknown = Object.keys(options).find((key) => !Object.hasOwn(known, key));
  if (unknown !== undefined) throw invalid(name, `there is no option ${unknown}`);
  /** @type {Record<string, unknown>} */
  const checked = {};
  for (const [option, wanted] of Object.entries(known)) {
    const given = options[option];
    if (given === undefined || (given === null && wanted !== "any")) continue;
    const value = wanted === "any" ? given : convert(given, wanted);
    if (value !== undefined && wanted !== "any" && typeName(value) !== wanted) {
      throw new TypeError(`${name}: ${option} must be of the type ${wanted}, got ${typeName(given)}`);
    }
    checked[option] = value;
  }
  return checked;
}

/**
 * Reports whether a function was called as in names.map(client.lock), which passes an index and the array after the name.
 * @param {unknown} name @param {unknown[]} rest
 */
function isMapCallback(name, rest) {
  const [index, array] = rest;
  return rest.length === 2 && typeof index === "number" && Array.isArray(array) && array[index] === name;
}

/**
 * Splits the arguments after a name into optional options and an optional final function.
 * @param {string} name @param {unknown[]} rest
 * @returns {{ options: any, work?: (...args: any[]) => unknown }}
 */
function splitArguments(name, rest) {
  if (isMapCallback(name, rest)) return { options: undefined };
  const given = rest.filter((argument) => argument !== undefined && argument !== null); // a wrapper passes on what it did not get
  const [first, second] = given;
  if (given.length > 2 || (given.length === 2 && typeof first === "function")) {
    throw new TypeError(`${name}: the function must be the last argument: pass (name, options, function)`);
  }
  if (given.length < 2 && typeof first !== "function") return { options: first };
  const work = given.length === 2 ? second : first;
  checkWork(name, "last argument", work);
  return { options: given.length === 2 ? first : undefined, work: /** @type {() => unknown} */ (work) };
}

// The clock, pauses, and cancellation.


const clockErrorMs = 12; // a margin for the rounding of the cluster's clock and of timers
const maxTimerMs = 2 ** 31 - 1; // Node fires a longer timer at once

const fineUptimeStepMs = 10;
const coarseUptimeStepMs = 1_000; // without /proc/uptime, as under systemd's ProcSubset=pid
const maxReadingAgeMs = 100;
const wallClockNoiseMs = 2;

/** Reads the uptime and the wall clock. The monotonic clock is read before and after, because the process may be paused in between. */
function readClocks() {
  const beforeMs = performance.now();
  const uptimeMs = uptime() * 1000;
  const wallMs = Date.now();
  return { beforeMs, uptimeMs, wallMs, afterMs: performance.now() };
}

/**
 * The monotonic clock plus the time for which the machine was suspended. On Linux, the monotonic clock stands still in a suspension.
 * The uptime goes on, but its steps are too large for deadlines, so it only measures suspensions, and they are rounded up.
 */
class SuspendAwareClock {
  #last = readClocks();
  #baseline = this.#last; // the first reading after the last suspension
  #offsetMs = this.#last.uptimeMs - this.#last.afterMs;
  #uptimeStepMs = coarseUptimeStepMs; // until a reading has a fraction of a second

  now() {
    const monotonicMs = performance.now();
    // Node reads the uptime from a file, which is slow. After a suspension, the wall clock shows that a reading is old.
    const ageMs = monotonicMs - this.#last.afterMs;
    const fresh = ageMs < maxReadingAgeMs && Math.abs(Date.now() - this.#last.wallMs - ageMs) <= wallClockNoiseMs;
    if (!fresh) this.#countSuspension(readClocks());
    return monotonicMs + this.#offsetMs;
  }

  /** @param {ReturnType<typeof readClocks>} reading */
  #countSuspension(reading) {
    const baseline = this.#baseline;
    if (reading.uptimeMs % 1000 || baseline.uptimeMs % 1000) this.#uptimeStepMs = fineUptimeStepMs;
    const elapsedMs = reading.uptimeMs - baseline.uptimeMs;
    const minMs = elapsedMs - this.#uptimeStepMs - (reading.afterMs - baseline.beforeMs);
    const maxMs = elapsedMs + this.#uptimeStepMs - (reading.beforeMs - baseline.afterMs);
    // A coarse uptime can hide a short suspension, which then shows only as a jump of the wall clock.
    const jumpMs = reading.wallMs - this.#last.wallMs - (reading.afterMs - this.#last.beforeMs);
    const mayBeHidden = this.#uptimeStepMs === coarseUptimeStepMs && jumpMs > wallClockNoiseMs;
    this.#last = reading;
    if (minMs <= 0 && !mayBeHidden) return;
    this.#offsetMs += minMs > 0 ? maxMs : Math.min(jumpMs, maxMs);
    this.#baseline = reading;
  }
}

const clock = process.platform === "linux" ? new SuspendAwareClock() : performance;

/** Returns milliseconds on a clock that goes on while the machine is suspended. */
const now = () => clock.now();

/** Returns a random time between half of the given time and all of it. @param {number} ms */
const jitter = (ms) => (ms * (1 + Math.random())) / 2;

/** @type {WeakMap<AbortSignal, { callbacks: Set<() => void>, listener: () => void }>} */
const subscriptions = new WeakMap();

/**
 * Calls a function when a signal aborts, until the returned function is called. All callers share one listener of the signal,
 * because Node warns of more than ten.
 * @param {AbortSignal | undefined} signal @param {() => void} callback
 */
function onAbort(signal, callback) {
  if (signal?.aborted) callback();
  if (!signal || signal.aborted) return () => {};
  const callbacks = subscriptions.get(signal)?.callbacks ?? new Set();
  const listener = subscriptions.get(signal)?.listener ?? (() => callbacks.forEach((call) => call()));
  subscriptions.set(signal, { callbacks, listener });
  if (!callbacks.size) signal.addEventListener("abort", listener);
  callbacks.add(callback);
  return () => {
    callbacks.delete(callback);
    if (!callbacks.size) signal.removeEventListener("abort", listener);
  };
}

/**
 * Returns a signal that aborts with the first of two signals, until unlink is called. Node 18 lacks AbortSignal.any.
 * @param {AbortSignal} first @param {AbortSignal | undefined} second
 * @returns {{ signal: AbortSignal, unlink: () => void }}
 */
function linkSignals(first, second) {
  if (!second) return { signal: first, unlink: () => {} };
  const linked = new AbortController();
  const subscribed = [first, second].map((signal) => onAbort(signal, () => linked.abort(signal.reason)));
  return { signal: linked.signal, unlink: () => subscribed.forEach((unsubscribe) => unsubscribe()) };
}

/**
 * Waits for a time, or throws the reason of the signal.
 * @param {number} ms @param {AbortSignal} [signal]
 * @param {boolean} [background] The pause does not keep the process alive.
 */
async function pause(ms, signal, background) {
  if (!signal) return setTimeout$1(ms, undefined, { ref: !background });
  const stop = new AbortController();
  const unsubscribe = onAbort(signal, () => stop.abort());
  try {
    await setTimeout$1(ms, undefined, { signal: stop.signal, ref: !background });
  } catch {
    signal.throwIfAborted();
  } finally {
    unsubscribe();
  }
}

/**
 * Keeps the process alive until a promise settles. Background requests do not, so Node would otherwise exit while work only
 * waits for the loss of its lock.
 * @template T @param {T} promise
 */
async function keepingProcessAlive(promise) {
  const timer = setInterval(() => {}, maxTimerMs);
  try {
    return await promise;
  } finally {
    clearInterval(timer);
  }
}

/** Waits for the next turn of the event loop. It uses no timer, because a program's tests may have replaced all timers with fakes. */
function nextTurn() {
  return new Promise((resolve) => new MessageChannel().port1.once("close", resolve).close());
}

// Limits on how many callers do something at the same time.


/** Admits perKey callers for each key, and more while fewer than total are inside. The others wait in order, urgent ones first. */
class Gate {
  /** How many callers wait. */
  waiting = 0;
  #perKey;
  #total;
  #inside = 0;
  /** @type {Map<string, { inside: number, urgent: Set<() => void>, queue: Set<() => void> }>} */
  #keys = new Map();

  /** @param {number} perKey @param {number} [total] */
  constructor(perKey, total = 0) {
    this.#perKey = perKey;
    this.#total = total;
  }

  /** Reports whether a caller would have to wait. */
  full(key = "") {
    const state = this.#keys.get(key);
    return !!state && (state.urgent.size + state.queue.size > 0 || (state.inside >= this.#perKey && this.#inside >= this.#total));
  }

  /** Admits the caller if it need not wait. A caller that was admitted must call leave. */
  tryEnter(key = "") {
    if (this.full(key)) return false;
    const state = this.#keys.get(key) ?? { inside: 0, urgent: new Set(), queue: new Set() };
    this.#keys.set(key, state);
    state.inside++;
    this.#inside++;
    return true;
  }

  /**
   * Reports whether the caller was admitted before the timeout.
   * @param {string} key @param {AbortSignal} [signal] @param {number} [timeoutMs] @param {boolean} [urgent]
   * @returns {Promise<boolean>}
   */
  async enter(key, signal, timeoutMs = Infinity, urgent = false) {
    signal?.throwIfAborted();
    const queue = this.tryEnter(key) ? undefined : this.#keys.get(key)?.[urgent ? "urgent" : "queue"];
    if (!queue) return true;
    return new Promise((resolve, reject) => {
      const end = (/** @type {() => void} */ settle) => {
        queue.delete(admit);
        this.waiting--;
        clearTimeout(timer);
        unsubscribe();
        settle();
      };
      const admit = () => end(() => resolve(true));
      const timer = timeoutMs <= maxTimerMs ? setTimeout(end, timeoutMs, () => resolve(false)) : undefined;
      const unsubscribe = onAbort(signal, () => end(() => reject(signal?.reason)));
      queue.add(admit);
      this.waiting++;
    });
  }

  leave(key = "") {
    const state = this.#keys.get(key);
    if (!state) return;
    const [admit] = state.urgent.size ? state.urgent : state.queue;
    if (admit) return admit();
    this.#inside--;
    state.inside--;
    if (!state.inside) this.#keys.delete(key);
  }

  /**
   * Returns the result of work, which runs once it is admitted.
   * @template T @param {() => Promise<T>} work @param {AbortSignal} [signal]
   */
  async run(work, signal) {
    await this.enter("", signal);
    try {
      return await work();
    } finally {
      this.leave();
    }
  }
}

// How many connections a client uses. Each request in progress takes one, and requests beyond these limits wait in the client.


/** Returns the process's limit of open files. Node raises it to the hard limit, which is small only on Linux. */
function readFileLimit() {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1] ?? Infinity);
  } catch {
    return Infinity;
  }
}

const fileLimit = readFileLimit();

/** Returns a limit, lowered to a share of the file descriptors. @param {number} limit @param {number} share */
const withinFileLimit = (limit, share) => Math.max(1, Math.min(limit, Math.floor(fileLimit * share)));

/** The limit for requests that a node answers at once; also for releases, background closes and idle connections. */
const maxRequests = withinFileLimit(32, 1 / 16);
/** The limit for the long polls of waiters; also for the long polls of holders and watches. */
const maxPolls = withinFileLimit(256, 1 / 4);
const maxWaiters = Math.ceil((maxPolls * 3) / 4); // in the cluster's queues; further waiters queue in the client ...
const minWaiters = 4; // ... if this many of the client's waiters for the same lock are ahead of them

const processPolls = new Gate(withinFileLimit(Infinity, 1 / 4)); // the optional polls of all clients

/** Reports whether a new descriptor would be in the lower half of the allowed range. The system hands out the lowest free number. */
function hasSpareDescriptors() {
  if (fileLimit === Infinity) return true;
  try {
    const descriptor = openSync("/proc/self/limits", "r");
    closeSync(descriptor);
    return descriptor < fileLimit / 2;
  } catch {
    return false;
  }
}

/** The limits of one client. */
class Limits {
  requests = new Gate(maxRequests);
  /** Releases have a limit of their own, so that none waits behind new requests. */
  releases = new Gate(maxRequests);
  /** Long polls of waiters. */
  waiters = new Gate(maxPolls);
  /** Places in the cluster's queues, by lock. */
  admission = new Gate(minWaiters, maxWaiters);
  #optionalPolls = new Gate(maxPolls);

  /**
   * Reports whether a holder or a watch may start a long poll, after which it must call endOptionalPoll. Without a poll, its
   * periodic checks report a change later.
   */
  tryStartOptionalPoll() {
    if (this.#optionalPolls.full() || processPolls.full() || !hasSpareDescriptors()) return false;
    this.#optionalPolls.tryEnter();
    processPolls.tryEnter();
    return true;
  }

  endOptionalPoll() {
    this.#optionalPolls.leave();
    processPolls.leave();
  }
}

// What all clients of the process know about the nodes: their IP addresses, and when they last failed.
// Each address of a name counts as a node.


/** @type {Map<string, number>} */
const endpointFailures = new Map(); // when the last request to an endpoint failed
/** @type {Map<string, number>} */
const disruptions = new Map(); // when the connections to an endpoint last came into doubt; this outlasts the endpoint's recovery
/** @type {Map<string, number>} */
const addressFailures = new Map(); // when the last request to an IP address and port failed
/** @type {Map<string, import("node:dns").LookupAddress[]>} */
const hostAddresses = new Map(); // cached, so that an outage of the name server harms nothing

/** @type {Map<string, Promise<Error | null>>} */
const lookups = new Map(); // in progress, by name

/**
 * Looks a name up, and returns the error or null. Callers share one lookup of each name, because Node runs only two lookups at a
 * time: repeated lookups of one name that hangs would block those of all other names.
 * @param {string} host
 */
function refreshAddresses(host) {
  /** @type {Promise<Error | null>} */
  const running =
    lookups.get(host) ??
    new Promise((resolve) => {
      lookup(host, { all: true }, (error, found) => {
        if (!error) hostAddresses.set(host, found);
        resolve(error);
      });
    }).finally(() => lookups.delete(host));
  lookups.set(host, running);
  return running;
}

/** Returns the known addresses of an endpoint, ordered by their last failure, oldest first. @param {Endpoint} endpoint */
function addressesOf({ host, port }) {
  const failedAt = (/** @type {{ address: string }} */ { address }) => addressFailures.get(`${address} ${port}`) ?? -1;
  return [...(hostAddresses.get(host) ?? [])].sort((a, b) => failedAt(a) - failedAt(b));
}

/**
 * Returns a replacement for dns.lookup that prefers the addresses that have not failed.
 * @param {Endpoint} endpoint @param {import("node:dns").LookupAddress} [only] Replaces the endpoint's addresses.
 */
function lookupFor(endpoint, only) {
  return (/** @type {string} */ host, /** @type {any} */ options, /** @type {(...result: any[]) => void} */ done) => {
    const report = (/** @type {Error | null} */ error) => {
      const found = only ? [only] : addressesOf(endpoint);
      if (error || options.all) return done(error, found);
      const first = found.find(({ family }) => family === options.family) ?? found[0];
      done(null, first.address, first.family);
    };
    if (hostAddresses.has(host)) process.nextTick(report, null);
    else refreshAddresses(host).then(report, report);
  };
}

/** Returns when a request to an endpoint last failed, or -1. @param {Endpoint} endpoint */
const lastFailure = (endpoint) => endpointFailures.get(endpoint.text) ?? -1;

/** Returns the time before which a long poll at an endpoint may be on a dead connection, or -1. @param {Endpoint} endpoint */
const lastDisruption = (endpoint) => disruptions.get(endpoint.text) ?? -1;

/** @param {Endpoint} endpoint */
function markDisrupted(endpoint) {
  disruptions.set(endpoint.text, now());
}

/** Makes new connections prefer the other addresses of an endpoint. @param {Endpoint} endpoint @param {string} [address] */
function avoidAddress(endpoint, address = addressesOf(endpoint)[0]?.address) {
  if (address) addressFailures.set(`${address} ${endpoint.port}`, now());
}

/** Sends the next requests to another node. @param {Endpoint} endpoint @param {string} [address] The address that failed, if known. */
function markFailed(endpoint, address) {
  avoidAddress(endpoint, address);
  endpointFailures.set(endpoint.text, now());
  markDisrupted(endpoint);
  if (hostAddresses.has(endpoint.host)) refreshAddresses(endpoint.host); // the name may have moved
}

/** Gives an endpoint its place in the configured order back. @param {Endpoint} endpoint @param {string} [address] */
function markServing(endpoint, address) {
  if (address) addressFailures.delete(`${address} ${endpoint.port}`);
  endpointFailures.delete(endpoint.text);
}

/** The way to one node. */
class Route {
  /** The request waits for a connection search. */
  searches = false;
  /** The standby connection, if the request takes it. @type {Connection | undefined} */
  standby;

  /** @param {Endpoint} endpoint @param {import("node:dns").LookupAddress} [pinned] One of several addresses of its name. */
  constructor(endpoint, pinned) {
    this.endpoint = endpoint;
    this.pinned = pinned;
    /** Is equal for routes to the same node. */
    this.key = `${endpoint.text} ${pinned?.address}`;
  }
}

// The connections that all clients of the process share, and how they are opened without adding load to a slow node.


const connectTimeoutMs = 5_000; // for which other requests wait for a connection attempt, and it outlives its own request
const tcpKeepAliveMs = 1_000;

/** @type {WeakMap<object, Map<string, Buffer>>} */
const tlsSessions = new WeakMap(); // by TLS settings and endpoint; a resumed session saves the node a signature

/** A socket, with what it leads to. */
class Connection {
  startedAt = now();
  /** The pool in which the connection is idle. @type {Pool | undefined} */
  pool;
  /** The connection has been idle, so its node may have closed it. */
  reused = false;

  /**
   * Starts to connect.
   * @param {Endpoint} endpoint @param {tls.ConnectionOptions | undefined} secure @param {import("node:dns").LookupAddress} [pinned]
   * @param {boolean} [standby] Makes the node give the handshake the lowest priority.
   */
  constructor(endpoint, secure, pinned, standby) {
    const { host, text } = endpoint;
    const target = { host, port: Number(endpoint.port), lookup: lookupFor(endpoint, pinned) };
    this.endpoint = endpoint;
    this.secure = secure;
    /** @type {net.Socket} */
    let socket;
    if (secure) {
      const sessions = tlsSessions.get(secure) ?? new Map();
      tlsSessions.set(secure, sessions);
      const protocols = standby ? { ALPNProtocols: ["http/1.1", "conch-standby"] } : {};
      socket = tls.connect({ servername: net.isIP(host) ? "" : host, session: sessions.get(text), ...secure, ...target, ...protocols });
      socket.on("session", (session) => sessions.set(text, session)).on("error", () => sessions.delete(text));
    } else {
      socket = net.connect(target);
    }
    this.socket = socket.setNoDelay(true).setKeepAlive(true, tcpKeepAliveMs);
    /** Resolves when the attempt ends, with the error if it has failed. @type {Promise<Error | undefined>} */
    this.opened = new Promise((resolve) => {
      socket.once(secure ? "secureConnect" : "connect", () => resolve(undefined)).on("error", resolve);
      socket.once("close", () => {
        this.pool?.remove(this);
        resolve(new Error("the connection was closed"));
      });
    });
  }
}

/** Connections that wait for their next request. They do not keep the process alive, and the newest one is used first. */
class Pool {
  /** @type {Map<string, Connection[]>} */
  #idle = new Map(); // by endpoint

  /**
   * Returns the connection that a request would take. No request gets a connection with the certificate of another client.
   * @param {Endpoint} endpoint @param {object | undefined} secure @param {import("node:dns").LookupAddress} [pinned]
   */
  find(endpoint, secure, pinned) {
    const fits = (/** @type {Connection} */ { socket, secure: used }) =>
      used === secure && socket.writable && (!pinned || socket.remoteAddress === pinned.address);
    return this.#idle.get(endpoint.text)?.find(fits);
  }

  /** @param {Connection} connection */
  put(connection) {
    const idle = this.#idle.get(connection.endpoint.text) ?? [];
    if (idle.filter(({ secure }) => secure === connection.secure).length >= maxRequests) return void connection.socket.destroy();
    this.#idle.set(connection.endpoint.text, [connection, ...idle]);
    connection.pool = this;
    connection.reused = true;
    connection.socket.unref();
  }

  /** @param {Connection} connection */
  remove(connection) {
    const { text } = connection.endpoint;
    const others = this.#idle.get(text)?.filter((other) => other !== connection);
    if (others?.length) this.#idle.set(text, others);
    else this.#idle.delete(text);
    connection.pool = undefined;
  }

  /** @param {Endpoint} endpoint */
  close(endpoint) {
    for (const { socket } of this.#idle.get(endpoint.text) ?? []) socket.destroy();
  }
}

const requestPool = new Pool();
// Long polls for changes have connections of their own. A poll may end by closing its connection, so taking one from
// requestPool would make the next request, such as the release, connect again.
const pollPool = new Pool();

/** @param {Endpoint} endpoint */
function closeIdleConnections(endpoint) {
  requestPool.close(endpoint);
  pollPool.close(endpoint);
}

/** @type {Map<string, Promise<number>>} */
const attempts = new Map(); // in progress, by endpoint, address and TLS settings; the result is that of shareAttempt

/**
 * Makes other requests wait for an attempt. Returns how long the attempt took, or Infinity if it has failed or timed out.
 * @param {string} key @param {Connection} connection
 */
function shareAttempt(key, { opened, startedAt }) {
  /** @type {Promise<number>} */
  const attempt = new Promise((resolve) => {
    const end = (/** @type {unknown} */ failed) => {
      clearTimeout(timer);
      if (attempts.get(key) === attempt) attempts.delete(key);
      resolve(failed ? Infinity : now() - startedAt);
    };
    const timer = setTimeout(end, connectTimeoutMs, true).unref();
    opened.then(end);
  });
  attempts.set(key, attempt);
  return attempt;
}

/**
 * Returns a connection for a request that has found none idle. Each address has one attempt at a time, and a handshake that
 * outlives its request goes to the pool.
 * @param {Endpoint} endpoint @param {tls.ConnectionOptions & { contextID?: number } | undefined} secure
 * @param {object} options
 * @param {Pool} options.pool
 * @param {Promise<never>} options.abandoned Rejects when the request ends.
 * @param {number} options.quickMs Concurrent requests need a connection each. After an attempt this quick, its waiters all connect.
 * @param {import("node:dns").LookupAddress} [options.pinned]
 * @param {boolean} [options.extra] The attempt runs beside any other, and ends with its request.
 * @param {boolean} [options.standby]
 * @param {boolean} [options.background]
 */
async function connect(endpoint, secure, { pool, abandoned, quickMs, pinned, extra, standby, background }) {
  const keyOf = () => `${endpoint.text} ${(pinned ?? addressesOf(endpoint)[0])?.address} ${secure?.contextID}`;
  while (!extra && attempts.has(keyOf())) {
    const tookMs = await Promise.race([attempts.get(keyOf()) ?? Infinity, abandoned]);
    const idle = pool.find(endpoint, secure, pinned);
    if (idle) {
      pool.remove(idle);
      return idle;
    }
    if (tookMs < quickMs) break;
  }
  const connection = new Connection(endpoint, secure, pinned, standby);
  const { socket, opened } = connection;
  if (background) socket.unref();
  const attempt = extra ? undefined : shareAttempt(keyOf(), connection);
  let orphaned = false;
  attempt?.then((tookMs) => orphaned && (tookMs < Infinity ? pool.put(connection) : socket.destroy())); // before any waiter looks
  try {
    const error = await Promise.race([opened, abandoned]);
    if (error) throw error;
    return connection;
  } catch (error) {
    // Before the TCP connection is established, the node has spent nothing, and the attempt would keep the process alive.
    orphaned = Boolean(attempt) && !socket.connecting && now() - connection.startedAt < connectTimeoutMs;
    if (orphaned) socket.unref();
    else socket.destroy();
    throw error;
  }
}

// One HTTP request and its response.


/**
 * Returns Node's own class of requests. Libraries such as nock, msw and global-agent wrap http.request, and replace http.ClientRequest
 * with a proxy or a subclass. They add an agent, which would open a plain connection in place of the client's TLS connection.
 * @param {object} prototype @returns {typeof http.ClientRequest}
 */
function nativeRequestClass(prototype) {
  const parent = Object.getPrototypeOf(prototype);
  return parent instanceof http.OutgoingMessage ? nativeRequestClass(parent) : /** @type {any} */ (prototype).constructor;
}

const NativeRequest = nativeRequestClass(http.ClientRequest.prototype);

/** The client has ended a request without a response. */
class Abandoned extends Error {}

/** Sends requests, one at a time, and lets others see and end the request in progress. */
class Exchange {
  /** The node of a long poll. @type {Endpoint | undefined} */
  polled;
  /** When the long poll was sent. */
  polledAt = 0;
  /** The IP address that the request went to. @type {string | undefined} */
  address;
  /** The only address that a new connection may go to. @type {import("node:dns").LookupAddress | undefined} */
  pinned;
  /** The connection that the next request takes in place of an idle or a new one. @type {Connection | undefined} */
  reserved;
  /** Replaces the shared pools, and marks a new connection as a standby. @type {Pool | undefined} */
  standbyPool;
  /** A new connection does not wait for another attempt at the same address. */
  extra = false;
  /** The connection of the last request, if the request got one. @type {Connection | undefined} */
  connection;
  /** Is called when a request has a connection, so that a node may receive it. @type {(() => void) | undefined} */
  onSend;
  /** @type {((reason: Abandoned) => void) | undefined} */
  #abort; // ends the request in progress
  /** @type {Abandoned | undefined} */
  #abandoned;
  #text = ""; // of the response so far

  /** @param {AbortSignal} [signal] @param {boolean} [background] The request does not keep the process alive. */
  constructor(signal, background) {
    this.signal = signal;
    this.background = background;
  }

  /** Ends the request in progress, if any. */
  abandon(why = "it was given up") {
    if (!this.#abort) return;
    this.#abandoned ??= new Abandoned(why);
    this.#abort(this.#abandoned);
  }

  /**
   * Returns the response. Without a response, it throws UNKNOWN_OUTCOME with the network error as its cause.
   * @param {Endpoint} endpoint
   * @param {object} message
   * @param {string} message.path
   * @param {string} [message.body] Without a body, the request is a GET.
   * @param {string} [message.token]
   * @param {object} [message.tls]
   * @param {boolean} message.repeatable
   * @param {number} message.quickMs Up to this duration, a connection attempt shows that the node is not slow.
   * @param {boolean} [message.hostAsAddress] The Host header has the IP address in place of the endpoint's name.
   * @param {number} timeoutMs For how long the node may be silent.
   */
  async send(endpoint, message, timeoutMs) {
    for (;;) {
      const unsubscribe = onAbort(this.signal, () => this.abandon());
      try {
        return await this.#roundTrip(endpoint, message, timeoutMs);
      } catch (/** @type {any} */ error) {
        this.signal?.throwIfAborted();
        const closedWhileIdle = !this.#abandoned && this.connection?.reused && error.code === "ECONNRESET" && !this.#text;
        if (closedWhileIdle && message.repeatable) continue;
        const cause = this.#abandoned ?? error;
        const mayNeedTls = cause.code === "ECONNRESET" && !message.tls && !closedWhileIdle && !this.#text;
        const reason = mayNeedTls ? "connection closed: if the cluster uses TLS, set CONCH_CACERT" : messageOf(cause);
        throw Object.assign(new ConchError("UNKNOWN_OUTCOME", `${endpoint.text} does not answer: ${reason}`), { cause });
      } finally {
        unsubscribe();
        this.#abort = undefined;
        this.#abandoned = undefined;
        this.#text = "";
      }
    }
  }

  /**
   * @param {Endpoint} endpoint @param {Parameters<Exchange["send"]>[1]} message @param {number} timeoutMs
   * @returns {Promise<{ status: number, text: string }>}
   */
  async #roundTrip(endpoint, message, timeoutMs) {
    let running = true;
    // After a blocked event loop, timers run before sockets are read. setImmediate lets a response that has arrived come first.
    const timeOut = () => running && this.abandon(`no answer within ${Math.round(timeoutMs)} ms`);
    const timer = setTimeout(() => setImmediate(timeOut), timeoutMs);
    if (this.background) timer.unref();
    const pool = this.standbyPool ?? (!message.body && this.polled ? pollPool : requestPool);
    this.address = (this.pinned ?? addressesOf(endpoint)[0])?.address;
    this.connection = this.reserved?.socket.writable ? this.reserved : pool.find(endpoint, message.tls, this.pinned);
    this.reserved = undefined;
    this.connection?.pool?.remove(this.connection);
    try {
      this.connection ??= await this.#connect(endpoint, message, pool);
      if (this.#abandoned) {
        pool.put(this.connection);
        throw this.#abandoned;
      }
      this.onSend?.();
      const request = this.#open(this.connection, message, pool);
      return await new Promise((resolve, reject) => {
        request.on("error", reject);
        request.on("response", (response) => {
          response.setEncoding("utf8");
          response.on("data", (part) => {
            if (!running) return;
            this.#text += part;
            timer.refresh(); // a space says that the response is still to come
          });
          response.on("error", reject);
          response.on("end", () => resolve({ status: response.statusCode ?? 0, text: this.#text }));
        });
        request.end(message.body);
      });
    } finally {
      running = false;
      clearTimeout(timer);
    }
  }

  /** @param {Endpoint} endpoint @param {Parameters<Exchange["send"]>[1]} message @param {Pool} pool */
  #connect(endpoint, { tls, quickMs }, pool) {
    const { pinned, background, extra } = this;
    /** @type {Promise<never>} */
    const abandoned = new Promise((_, reject) => {
      this.#abort = reject;
    });
    return connect(endpoint, tls, { pool, abandoned, quickMs, pinned, background, extra, standby: Boolean(this.standbyPool) });
  }

  /** @param {Connection} connection @param {Parameters<Exchange["send"]>[1]} message @param {Pool} pool */
  #open(connection, { path, body, token, tls, hostAsAddress }, pool) {
    const { socket, endpoint } = connection;
    const { host, port } = endpoint;
    const address = socket.remoteAddress ?? this.address;
    this.address = address;
    /** @type {Record<string, string>} */
    const headers = { "Content-Type": "application/json", Connection: "keep-alive" };
    if (!body) headers["Conch-Missing-Status"] = "200"; // monitoring would count the 404 for a released lock as an error
    if (token) headers.Authorization = `Bearer ${token}`;
    if (hostAsAddress && address) headers.Host = address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`;
    let usesSocket = false;
    const createConnection = () => {
      usesSocket = true;
      return socket;
    };
    const options = { host, port, defaultPort: tls ? 443 : 80, method: body ? "POST" : "GET", path, headers, createConnection };
    if (this.background) socket.unref();
    else socket.ref();
    try {
      const request = new NativeRequest(options);
      if (!usesSocket) socket.destroy(); // Bun 1.3 opens a plain connection of its own, once the request is ended
      if (!usesSocket && tls) throw new Error("this JavaScript runtime cannot send requests over the client's TLS connection: use Node");
      socket.once("free", () => pool.put(connection)); // as for an http.Agent: the response is complete, and allows another request
      this.#abort = (reason) => request.destroy(reason);
      return request;
    } catch (error) {
      pool.put(connection);
      throw error;
    }
  }
}

// Finds working connections through a load balancer that picks a node at random for each connection.


const searchIntervalMs = 150; // between probes
const maxSearchProbes = 12; // that overlap; if none succeeds, the whole cluster is probably down or slow, and gets one probe at a time
const slowSearchIntervalMs = 400; // after maxSearchProbes probes without a success
const searchActiveMs = 5_000; // after a failure, which covers the retry of the failed request
const searchLingerMs = 600; // for which probes stay open without a waiter, which covers the pause before a retry

/**
 * While the search is active, requests wait in order for a connection on which a node has responded. Meanwhile the search sends
 * probes, which are quorum reads on new connections. Probes overlap, so a slow node has time to respond.
 */
class ConnectionSearch {
  /** How long the last successful probe took. */
  latencyMs = 0;
  #hasIdle;
  #sendProbe;
  /** @type {Set<() => void>} */
  #waiters = new Set(); // one for each request, oldest first; the function sends the request
  /** @type {Map<AbortController, number>} */
  #probes = new Map(); // the open probes, oldest first, with their start times
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer; // starts the next probe, or cancels the probes that no request waits for
  #activeUntil = -Infinity;
  #probeDue = -Infinity;
  #started = 0; // probes since the last success
  /** @type {ConchError | undefined} */
  #error; // of the last probe that failed since the last success

  /**
   * @param {() => boolean} hasIdle Reports whether the next request would reuse a connection.
   * @param {(signal: AbortSignal) => Promise<unknown>} sendProbe
   */
  constructor(hasIdle, sendProbe) {
    this.#hasIdle = hasIdle;
    this.#sendProbe = sendProbe;
  }

  isActive() {
    return now() < this.#activeUntil;
  }

  activate() {
    if (!this.isActive()) this.#reset(0);
    this.#activeUntil = now() + searchActiveMs;
  }

  /** Lets requests open their own connections again. */
  stop() {
    this.#activeUntil = -Infinity;
    this.#cancelProbes();
    for (const send of this.#waiters) send();
  }

  /** Gives the idle connections to waiters, and starts a probe if one is needed and due. */
  wake() {
    for (const send of this.#waiters) {
      if (!this.#hasIdle()) break;
      send();
    }
    if (!this.#waiters.size) return;
    if (now() >= this.#probeDue) this.#runProbe();
    this.#schedule(() => this.wake(), Math.max(1, this.#probeDue - now()));
  }

  /**
   * Waits for an idle connection, and returns the result of send. After the timeout, it fails like a request that got no response.
   * @param {() => Promise<any>} send Must take the connection before its first await.
   * @param {Endpoint} endpoint @param {number} timeoutMs @param {{ signal?: AbortSignal, background?: boolean }} options
   * @returns {Promise<any>}
   */
  whenConnected(send, endpoint, timeoutMs, { signal, background }) {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const leave = (lingerMs = 0) => {
        clearTimeout(timer);
        unsubscribe();
        this.#waiters.delete(waiter);
        if (!this.#waiters.size) this.#schedule(() => this.#cancelProbes(), lingerMs);
      };
      const waiter = () => {
        leave();
        resolve(send());
      };
      const timer = setTimeout(() => {
        leave(searchLingerMs);
        reject(this.#timeoutError(endpoint, timeoutMs));
      }, timeoutMs);
      if (background) timer.unref();
      const unsubscribe = onAbort(signal, () => {
        leave();
        reject(signal?.reason);
      });
      this.#waiters.add(waiter);
      this.wake();
    });
  }

  /** Returns a separate error for each waiter, because callers extend the message. @param {Endpoint} endpoint @param {number} timeoutMs */
  #timeoutError(endpoint, timeoutMs) {
    if (this.#error) return Object.assign(new ConchError(this.#error.code, this.#error.message.replace(/ \(\w+\)$/, "")), this.#error);
    const cause = new Abandoned(`no answer within ${Math.round(timeoutMs)} ms`);
    return Object.assign(new ConchError("UNKNOWN_OUTCOME", `${endpoint.text} does not answer: ${cause.message}`), { cause });
  }

  async #runProbe() {
    const exhausted = this.#started >= maxSearchProbes;
    const started = now();
    this.#probeDue = started + (exhausted ? slowSearchIntervalMs : searchIntervalMs);
    if (exhausted && this.#probes.size) return;
    const probe = new AbortController();
    this.#started++;
    this.#probes.set(probe, started);
    try {
      await this.#sendProbe(probe.signal).finally(() => this.#probes.delete(probe));
    } catch (/** @type {any} */ error) {
      if (probe.signal.aborted) return;
      if (isRetryable(error) && !isOverloaded(error)) this.#error = error;
      else this.stop(); // more probes would not help
      return;
    }
    this.#reset(now() - started);
    this.#cancelProbes(started);
    if (this.#hasIdle()) this.wake();
    else this.stop(); // a proxy closes the connection after each response
  }

  #cancelProbes(startedBefore = Infinity) {
    for (const [probe, started] of this.#probes) {
      if (started < startedBefore) this.#cancel(probe);
    }
  }

  /** @param {AbortController} probe */
  #cancel(probe) {
    this.#probes.delete(probe);
    probe.abort();
  }

  /** @param {() => void} step @param {number} delayMs */
  #schedule(step, delayMs) {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(step, delayMs).unref();
  }

  /** @param {number} latencyMs */
  #reset(latencyMs) {
    this.#started = 0;
    this.#probeDue = -Infinity;
    this.#error = undefined;
    this.latencyMs = latencyMs;
  }
}

// The URL that holds a client's settings: conch://[KEY][:TOKEN]@HOST[:PORT][,HOST[:PORT]...][/CELL]. No error quotes it.


/** The name in the certificate of every node. A client with a cluster key verifies it instead of the host. */
const clusterServerName = "conch.invalid";

const defaultPort = 7654;
const maxAddresses = 64;
const addressPattern = /^(\[[\dA-Fa-f:.]{2,45}\]|[\w-]{1,63}(?:\.[\w-]{1,63})*\.?)(?::([1-9]\d{0,4}))?$/;
const curvePrime = 0xffffffff00000001000000000000000000000000ffffffffffffffffffffffffn; // of P-256
const curveB = 0x5ac635d8aa3a93e7b3ebbd55769886bc651d06b0cc53b0f63bce3c3e27d2604bn;

// A CA certificate with a placeholder for its signature, which TLS does not verify in a root. internal/clusterurl explains the fields.
const anchorTemplate =
  "308201193081ffa003020102020101300a06082a8648ce3d04030230193117301506035504030c0e436f6e636820{id}" +
  "3020170d3030303130313030303030305a180f39393939313233313233353935395a30193117301506035504030c0e436f6e636820{id}" +
  "3059301306072a8648ce3d020106082a8648ce3d03010703420004{key}" +
  "a3363034300f0603551d130101ff040530030101ff300e0603551d0f0101ff04040302010630110603551d0e040a0408{id}" +
  "300a06082a8648ce3d0403020309003006020101020101";

/** Reports whether a text is meant as a URL, so that it may contain a token. @param {string} text */
const isClusterUrl = (text) => /conch:\/|@|:conch_/i.test(text);

/** A mistyped key is almost never a point on the curve, so that test serves as a checksum. @param {string} key */
function isClusterKey(key) {
  if (!/^[\w-]{85}[AQgw]$/.test(key)) return false;
  const hex = Buffer.from(key, "base64url").toString("hex");
  const [x, y] = [BigInt(`0x${hex.slice(0, 64)}`), BigInt(`0x${hex.slice(64)}`)];
  return x < curvePrime && y < curvePrime && (x * x * x - 3n * x + curveB - y * y) % curvePrime === 0n;
}

/**
 * Returns the parts of a URL. A part that the URL lacks is empty.
 * @param {string} given @param {string} [variable] The environment variable that has the URL.
 */
function parseClusterUrl(given, variable) {
  /** @param {string} cause */
  const malformed = (cause) => {
    const message = `invalid cluster URL: ${cause}; copy the whole URL that conch access prints`;
    return new ConchError("INVALID_ARGUMENT", variable ? `${variable}: ${message}` : message);
  };
  const text = given.replace(/^[ \t\r\n"']+|[ \t\r\n"']+$/g, "");
  const parts = /^conch:\/\/(?:([^:@]*)(?::([^@]*))?@)?([^/]*)(?:\/(.*))?$/s.exec(text);
  if (!parts) throw malformed("it must start with conch://");
  const [, key = "", token = "", addressList, cell = ""] = parts;
  if (!addressList || /^conch:\/\/(?:[\w-]{64}|[\w-]*:conch_)[^@]*$/.test(text)) {
    throw malformed("it ends before the addresses of the nodes");
  }
  if (key && !isClusterKey(key)) throw malformed("the cluster key is incomplete or mistyped");
  if (token && !/^conch_[a-z2-7]{16}_[a-z2-7]{52}_[a-z2-7]{7}$/.test(token)) throw malformed("the access token is incomplete or mistyped");
  const addresses = addressList.split(",");
  if (addresses.length > maxAddresses) throw malformed(`it must have at most ${maxAddresses} addresses`);
  const endpoints = addresses.map((address, i) => {
    const [, host, port = defaultPort] = addressPattern.exec(address) ?? [];
    if (!host || Number(port) > 65535) throw malformed(`address ${i + 1} must be HOST or HOST:PORT`);
    return `${host}:${port}`;
  });
  if (cell && !/^[a-z\d][a-z\d-]{0,62}$/.test(cell)) throw malformed("the cell must be 1 to 63 lower-case letters, digits and hyphens");
  return { key, token, endpoints: [...new Set(endpoints)], cell };
}

/** Returns the DER of the only CA that a client with a cluster key trusts. @param {string} key */
function trustAnchor(key) {
  const id = Buffer.from(key.slice(0, 8)).toString("hex");
  return Buffer.from(anchorTemplate.replaceAll("{id}", id).replace("{key}", Buffer.from(key, "base64url").toString("hex")), "hex");
}

// The access token and the TLS options of a connection, from the settings and the files that they name.


const maxContexts = 16;
const certificatePattern = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;
const trustedForServers = Buffer.from("300c300a06082b06010505070301", "hex"); // the trust settings of OpenSSL, with only serverAuth

/** Parsing the system's CA bundle takes about 100 ms, so all clients share these. @type {{ given: object, options: object }[]} */
let contexts = []; // most recently used first
let lastContextID = 0;

/** @param {string} label @param {Buffer} der */
const toPem = (label, der) => `-----BEGIN ${label}-----\n${der.toString("base64").replace(/.{1,64}/g, "$&\n")}-----END ${label}-----\n`;

/**
 * Makes every certificate a trust anchor, as in the other clients. OpenSSL accepts an issuing CA without its root only with trust
 * settings, and Node 18 lacks allowPartialTrustChain. Deno needs no such settings, and warns of them.
 * @param {string} pem
 */
function trustIssuingCAs(pem) {
  if (process.versions.deno) return pem;
  return pem.replace(certificatePattern, (certificate) => {
    const parsed = new X509Certificate(certificate);
    return parsed.checkIssued(parsed) ? certificate : toPem("TRUSTED CERTIFICATE", Buffer.concat([parsed.raw, trustedForServers]));
  });
}

/** Returns the options of tls.connect. Equal settings get the same object. @param {Record<string, any>} given */
function tlsOptions(given) {
  let entry = contexts.find((cached) => isDeepStrictEqual(cached.given, given));
  if (!entry) {
    const options = { ...given, ca: given.ca ? [given.ca].flat().map((pem) => trustIssuingCAs(Buffer.from(pem).toString())) : undefined };
    lastContextID++;
    entry = { given, options: { secureContext: createSecureContext(options), ...options, contextID: lastContextID } };
  }
  contexts = [entry, ...contexts.filter((other) => other !== entry)].slice(0, maxContexts);
  return entry.options;
}

/** Returns the text of a file, without a byte order mark. @param {string | undefined} file */
const readText = (file) => file && readFileSync(file, "utf8").replace(/^\uFEFF/, "");

/** Reads credentials anew for each use. While a file is missing, empty or invalid, its last usable contents stay in effect. */
class Credentials {
  #settings;
  /** @type {string | undefined} */
  #token;
  /** @type {object | undefined} */
  #tls;

  /** @param {ReturnType<typeof readSettings>} settings */
  constructor(settings) {
    this.#settings = settings;
  }

  /** It throws only if a file has never been usable. */
  read() {
    try {
      this.#tls = this.#readTls();
    } catch (error) {
      if (!this.#tls) throw error;
    }
    try {
      this.#token = this.#readToken() || this.#token;
    } catch (error) {
      if (!this.#token) throw error;
    }
    return { token: this.#token, tls: this.#tls };
  }

  #readToken() {
    const { token, tokenFile } = this.#settings;
    const text = token ?? readText(tokenFile)?.trim();
    if (text && !/^[!-~]+$/.test(text)) {
      throw new ConchError("INVALID_ARGUMENT", "the access token has characters that no token has: its file must be text in UTF-8");
    }
    // A path under /proc can come to name a file of another program, whose contents must not leave this machine.
    if (text && !token && !/^(conch_\w+|e[\w-]+\.[\w-]+\.[\w-]*)$/.test(text)) {
      throw new ConchError("INVALID_ARGUMENT", `${tokenFile} contains neither an access token nor a JWT`);
    }
    return text;
  }

  #readTls() {
    const { tls, tlsFiles, clusterKey } = this.#settings;
    if (!tls) return undefined;
    const given = { ...tls };
    for (const [option, file] of Object.entries(tlsFiles)) {
      given[option] = readText(file);
      if (given[option]?.includes("-----END ") === false) {
        throw new ConchError("INVALID_ARGUMENT", `${file} contains no certificate or key in PEM format`);
      }
    }
    if (clusterKey) Object.assign(given, { ca: toPem("CERTIFICATE", trustAnchor(clusterKey)), servername: clusterServerName });
    return tlsOptions(given);
  }
}

/** The reason why a client with a cluster key cannot verify a node. */
const wrongClusterKey =
  "the cluster key in CONCH_URL does not match the node's certificate: the URL is for another cluster, or the cluster secret was " +
  "rotated; get a new URL with conch access";

/** Reports whether a connection has failed at the verification of the node's certificate. @param {any} error */
const isUnverified = (error) => !/ALERT/.test(error.code) && /CERT|UNABLE_TO_|INVALID_(CA|PURPOSE)/.test(error.code);

// The addresses of nodes, as users write them.


/** The address of a node. */
class Endpoint {
  /** @param {string} given host:port, or the URL of a node. */
  constructor(given) {
    this.text = given.replace(/^https?:\/\/(.*?)\/?$/i, "$1");
    const [, ipv6, name, port] = /^(?:\[([^\]]+)\]|([^:/\s]+)):(\d{1,5})$/.exec(this.text) ?? [];
    if (!(Number(port) > 0 && Number(port) < 65536)) {
      throw new ConchError("INVALID_ARGUMENT", `endpoint ${JSON.stringify(given)}: want host:port`);
    }
    this.host = ipv6 ?? name;
    this.port = Number(port);
  }

  get isLoopback() {
    return this.host === "localhost" || this.host === "::1" || (isIPv4(this.host) && this.host.startsWith("127."));
  }
}

/** Parses a list of host:port in all forms that the conch command accepts. @param {string} text */
function parseEndpoints(text) {
  const unquote = (/** @type {string} */ part) =>
    part
      .trim()
      .replace(/^(["'])(.*)\1$/, "$2")
      .trim();
  const parts = unquote(text).split(/[,;]/).map(unquote);
  if (parts.length > 1 && !parts.at(-1)) parts.pop();
  return parts.flatMap((part) => part.split(/\s+/)).map((part) => new Endpoint(unquote(part)));
}

// The JSON form of the wire protocol: paths, responses and values.


/** Returns the path that shows a key, a lock or an election. @param {string} kind @param {string} name */
function pathOf(kind, name) {
  try {
    return `/${kind}/${encodeURIComponent(name).replaceAll(".", "%2E")}`;
  } catch {
    throw new ConchError("INVALID_ARGUMENT", `${JSON.stringify(name)} is not text in UTF-8`); // it has half of a surrogate pair
  }
}

/** @type {Record<string, string | undefined>} */
const services = { ResizeSemaphore: "Locks", PlanRun: "Jobs" }; // by method

/** @param {string} method */
const rpcPath = (method) => `/text/conch.v1.${services[method] ?? "Conch"}/${method}`;

/** Reports whether a second copy of a request is harmless. Other writes have a sequence number or a nonce. @param {string} method */
const isRepeatable = (method) => method !== "ResizeSemaphore";

/** @param {Endpoint} endpoint @param {string} feature @param {Record<string, any>} details */
function unsupported(endpoint, feature, details) {
  const problem = `${endpoint.text} runs a version that does not support "${feature}" in requests`;
  return new ConchError("NOT_ENABLED", `${problem}: upgrade all nodes`, details);
}

/**
 * Returns the message of a node, which may be an error message. It throws if the response has none.
 * @param {Endpoint} endpoint @param {{ status: number, text: string }} response
 * @returns {Record<string, any>}
 */
function parseResponse(endpoint, { status, text }) {
  let message;
  try {
    message = JSON.parse(text);
  } catch {
    // A proxy that speaks HTTP/1.0 takes a node's failure for the end of the body. Other invalid JSON is reported below.
    const start = text.trimStart().slice(0, 1);
    const cutShort = start === "{" || (status === 200 && !start);
    if (cutShort) throw new ConchError("UNKNOWN_OUTCOME", `${endpoint.text} ended its response early`);
  }
  const fromGateway = [502, 503, 504].includes(status); // a proxy may have answered, also with JSON
  if (!message || typeof message !== "object" || (fromGateway && !("definite" in message))) {
    const code = fromGateway ? "UNKNOWN_OUTCOME" : "INTERNAL";
    throw new ConchError(code, `${endpoint.text} answered ${status} ${JSON.stringify(text.slice(0, 200))}, which is not of Conch`);
  }
  return message;
}

/** Converts the error message of a node. @param {Endpoint} endpoint @param {Record<string, any>} message @param {string} text */
function responseError(endpoint, message, text) {
  const [, unknown] = /^(?:unknown rpc:|the body of .* unknown field) "(?:.*\/)?([^"]*)"/.exec(message.message) ?? [];
  if (unknown) return unsupported(endpoint, unknown, message);
  return new ConchError(String(message.code ?? "INTERNAL"), message.message ?? text, message);
}

/** Converts the error HELD from its form within a response to the form of an HTTP error. @param {Record<string, any>} error */
function heldDetails(error) {
  const { code, message, definite, sinceUnixMs, holderLabels, stopping } = error;
  /** @type {Record<string, any>} */
  const details = { code, message, definite };
  for (const field of ["holder", "token", "position", "revision"]) {
    if (field in error) details[field] = Number(error[field]);
  }
  if (sinceUnixMs) details.since = new Date(Number(sinceUnixMs)).toISOString();
  if (holderLabels) details.holder_labels = holderLabels;
  if (stopping) {
    const { session = 0, token = 0, labels, remainingMs = 0, lastHeardMs = 0 } = stopping;
    const times = { remaining_ms: Number(remainingMs), last_heard_ms: Number(lastHeardMs) };
    details.stopping = { session: Number(session), token: Number(token), ...(labels && { labels }), ...times };
  }
  return details;
}

/**
 * Returns the message of the error HELD or WAIT_TIMED_OUT, with the holder, and with a former holder that is still stopping.
 * @param {Record<string, any>} details
 */
function describeRejection({ message, holder, token, holder_labels: labels = {}, stopping }) {
  let text = String(message);
  if (holder && !text.includes(`session ${holder}`)) text += `; held by session ${holder} with token ${token}`;
  const pairs = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
  if (pairs.length) text += `, ${pairs.join(" ")}`;
  if (!stopping) return text;
  const who = stopping.labels?.host || `session ${stopping.session}`;
  const times = `${Math.ceil(stopping.remaining_ms / 1000)} s (last heard ${Math.floor(stopping.last_heard_ms / 1000)} s ago)`;
  return `${text}; ${who} is stopping, and keeps its place until it confirms its stop, or for ${times}`;
}

/** Turns NOT_FOUND into the response for a missing key or election, which has only the revision. @param {any} error */
function allowNotFound(error) {
  if (!hasCode(error, "NOT_FOUND")) throw error;
  return error.details;
}

/** Returns the value of a key or a leader. @param {string} name @param {{ value?: string, valueBase64?: string } | undefined} found */
function textOf(name, found) {
  if (found?.valueBase64) throw invalid(name, "its value is not text");
  return found && (found.value ?? "");
}

/** Returns the value of a holder or candidate, with invalid UTF-8 replaced. @param {{ value?: string, valueBase64?: string }} message */
const lossyValue = ({ value, valueBase64 = "" }) => value ?? Buffer.from(valueBase64, "base64").toString();

/** Returns the condition of a transaction that a lock is held. @param {{ name: string, token: number }} hold */
const heldCompare = ({ name, token }) => ({ target: "HELD_LOCK", key: name, number: token });

// Requests to the cluster: the choice of a node, timeouts and retries.


const leaderlessTimeoutMs = 30_000; // for a cluster without a leader, unless the caller waits for less
const silenceTimeoutMs = 5_000; // for finding a node that responds, however short the caller waits
const firstTimeoutMs = 1_000; // for the first response of a node; a node that hangs costs no more
const probeIntervalMs = 3_000; // between the linearizable reads by which holders, waiters and watches check their node
const maxProbeTimeoutMs = 4_000; // so that two nodes that hang delay a change by less than 10 s
const pollSilenceMs = 30_000; // for which the connection of a long poll may be silent

const minBackoffMs = 100; // the longest pause between attempts at the start of an outage
const maxBackoffMs = 500; // the same in a long outage
const maxRetryAfterMs = 1_000; // by which an overloaded node can extend a pause
const returnDelayMs = 30_000; // after which an endpoint that has failed is probed, if it is listed before the one in use
const maxEndpoints = 128;
const slowLinkBytesPerSecond = 400 << 10; // what the worst supported link achieves in a bad case

/**
 * Returns how long a write may need to reach a node, the leader, and then the other nodes. It is 0 for a small write.
 * @param {object} body
 */
const maxTransferMs = (body) => 1000 * Math.floor((3 * Buffer.byteLength(JSON.stringify(body))) / slowLinkBytesPerSecond);

/** Returns the pause of a background task after a number of failures in a row. @param {number} failures */
const retryPauseMs = (failures) => jitter(Math.min(minBackoffMs * failures, maxBackoffMs));

/** Sends requests to any node that responds. A method without a body is a path to read. */
class Transport {
  /** When a node last decided a request. */
  decidedAt = -Infinity;
  /** When a request last failed at the node in use. */
  nodeFailedAt = -Infinity;
  /** How long recent responses took, with more weight on slow ones. */
  latencyMs = 0;
  /** Why the cluster rejects the credential; empty once a request has succeeded. */
  rejection = "";
  /** @type {Set<string>} */
  #unknownHosts = new Set(); // the endpoints whose names a node has rejected in the Host header
  #config;
  #limits;
  #log;
  #endpoints;
  #lastNode = ""; // the endpoint that last decided a request
  #lastError = ""; // why an attempt last failed
  #respondedAt = -Infinity; // when a node last responded
  #gaveUpAt = -Infinity; // when a request last failed because no node decided it in time
  #failingSince = Infinity; // when the first request failed after the last decided one
  #recoveredAt = -Infinity; // when a keep-alive last ended a failover; the failures of earlier requests say nothing new
  #extendedUntil = -Infinity; // when the last attempt that has waited for a connection search times out
  #probingEarlier = false; // an endpoint that is listed before the one in use is being probed
  #search = new ConnectionSearch(
    () => this.#hasIdleConnection(),
    (signal) => this.#probeNewConnection(signal),
  );

  /** @param {Config} config @param {Limits} limits @param {(message: string) => void} log Reports a change of the node. */
  constructor(config, limits, log) {
    this.#log = log;
    this.#config = config;
    this.#limits = limits;
    this.#endpoints = config.endpoints;
  }

  /**
   * Sends a request without knowing whether any node responds: the next node is tried soon, and silence is an error after 5 s.
   * The time that the request waits in the client counts only if the requests ahead of it failed.
   * @param {string} method @param {object | (() => object) | undefined} body A function is called for each attempt.
   * @param {{ timeoutMs?: number, signal?: AbortSignal, onSend?: () => void }} [options]
   */
  request(method, body, { timeoutMs = leaderlessTimeoutMs, signal, onSend } = {}) {
    const queuedAt = now();
    return this.#limits.requests.run(async () => {
      let start = this.#gaveUpAt > Math.max(queuedAt, this.decidedAt) ? queuedAt : now();
      const silentUntil = () => Math.max(start, this.#respondedAt) + silenceTimeoutMs;
      /** @type {Map<string, Error>} */
      const silentNodes = new Map(); // with the reasons
      for (let failures = 0; ; failures++) {
        const sent = now();
        const attemptMs = Math.max(50, Math.min(timeoutMs / 3, this.timeoutMs(failures), silentUntil() - sent));
        try {
          return await this.attempt(method, body, attemptMs, { signal, onSend, deadline: start + timeoutMs });
        } catch (/** @type {any} */ error) {
          if (!isRetryable(error)) throw error;
          const endpoint = error.message.split(" ")[0];
          const timedOut = !error.cause?.code; // A timeout says less than an earlier error, because the last attempts are very short.
          if (this.#config.hasClusterKey && error.cause && isUnverified(error.cause)) error.message = `${endpoint}: ${wrongClusterKey}`;
          if (!error.cause) silentNodes.clear(); // a node has responded
          else if (!timedOut || !silentNodes.has(endpoint)) silentNodes.set(endpoint, error);
          // Time in which the event loop was blocked is no silence of the nodes.
          start += Math.max(0, now() - Math.max(sent + attemptMs, this.#extendedUntil));
          const leftMs = Math.min(start + timeoutMs, silentUntil()) - minBackoffMs - now();
          const isWrongKey = [...silentNodes.values()].some(({ message }) => message.includes(wrongClusterKey));
          if (leftMs <= 0 || (isWrongKey && this.#respondedAt === -Infinity && silentNodes.size === this.#endpoints.length)) {
            this.#gaveUpAt = now();
            if (!silentNodes.size) throw error;
            throw new ConchError("UNAVAILABLE", describeSilence(silentNodes));
          }
          await pause(Math.min(this.backoffMs(error), leftMs), signal);
        }
      }
    }, signal);
  }

  /**
   * Repeats a request unchanged until a node has decided it, or until a deadline.
   * @param {string} method @param {object} body @param {number} deadline @param {AbortSignal} [signal]
   * @param {number} [transferMs] Extends the timeout of each attempt, also beyond the deadline.
   */
  async retryUntil(method, body, deadline, signal, transferMs = 0) {
    for (let failures = 0; ; failures++) {
      try {
        const timeoutMs = Math.max(50, Math.min(this.timeoutMs(failures), deadline - now())) + transferMs;
        return await this.attempt(method, body, timeoutMs, { signal, deadline: deadline + transferMs });
      } catch (error) {
        const leftMs = deadline - minBackoffMs - now();
        if (!isRetryable(error) || leftMs <= 0) throw error;
        await pause(Math.min(this.backoffMs(error), leftMs), signal);
      }
    }
  }

  /**
   * Sends a write whose late copy would undo a later write. It is sent again only after a definite rejection.
   * @param {string} method @param {object} body
   */
  async writeAtMostOnce(method, body) {
    const deadline = now() + leaderlessTimeoutMs;
    for (;;) {
      await this.request("WhoAmI", {}); // finds a node with a quorum, and leaves a connection to it
      try {
        return await this.#limits.requests.run(() => this.attempt(method, body, silenceTimeoutMs));
      } catch (/** @type {any} */ error) {
        if (!isRetryable(error) || !error.details.definite || now() > deadline) throw error;
        await pause(this.backoffMs(error));
      }
    }
  }

  /**
   * Sends a request once, to the best node. If that node fails, the next request goes to another node.
   * During a connection search, the timeout applies first to the wait for a connection, and then to the request.
   * @param {string} method @param {object | (() => object) | undefined} body @param {number} timeoutMs
   * @param {object} [options]
   * @param {AbortSignal} [options.signal]
   * @param {boolean} [options.background] The request does not keep the process alive. It does not wait for a connection search,
   *   because all holders would search at once during an election.
   * @param {(error: unknown) => boolean} [options.harmless] Reports whether a retryable error is no failure of the node.
   * @param {Route} [options.route] Replaces the best node, and decides whether the request waits for a connection search.
   * @param {number} [options.deadline] A connection search does not extend the attempt beyond this time.
   * @param {() => void} [options.onSend] See Exchange.
   */
  async attempt(method, body, timeoutMs, { signal, background, harmless, route, onSend, deadline = Infinity } = {}) {
    let endpoint = route?.endpoint ?? this.#bestEndpoint();
    const exchange = new Exchange(signal, background);
    exchange.pinned = route?.pinned;
    exchange.reserved = route?.standby;
    exchange.onSend = onSend;
    if (route?.searches) this.#search.activate();
    let sent = now();
    const send = (limitMs = timeoutMs) => this.#send(endpoint, method, typeof body === "function" ? body() : body, limitMs, exchange);
    const sendAfterSearch = async () => {
      endpoint = this.#bestEndpoint();
      const leftMs = Math.max(deadline, sent + timeoutMs) - now();
      const limitMs = Math.max(50, Math.min(Math.max(timeoutMs, 1.5 * this.#search.latencyMs), leftMs));
      sent = now();
      this.#extendedUntil = Math.max(this.#extendedUntil, sent + limitMs);
      return send(limitMs);
    };
    try {
      const searching = route ? route.searches : !background && this.#search.isActive();
      const response = await (searching ? this.#search.whenConnected(sendAfterSearch, endpoint, timeoutMs, exchange) : send());
      this.#recordDecision(endpoint, sent);
      return response;
    } catch (/** @type {any} */ error) {
      const slowHandshake = error.cause instanceof Abandoned && !exchange.connection && this.decidedAt > sent; // open connections work
      if (isRetryable(error) && !harmless?.(error) && !slowHandshake) this.#recordFailure(endpoint, exchange, error, sent);
      if (isRetryable(error) && !route) this.#updateSearch(error, sent);
      if (!isRetryable(error) && !signal?.aborted) this.#recordDecision(endpoint, sent);
      throw error;
    }
  }

  /**
   * Sends a check in the background. A node that rejects it with OVERLOADED has not failed.
   * @param {string} method @param {object | undefined} body @param {number} timeoutMs @param {AbortSignal} [signal]
   */
  probe(method, body, timeoutMs, signal) {
    return this.attempt(method, body, timeoutMs, { signal, background: true, harmless: isOverloaded });
  }

  /**
   * Sends a request that a node answers only after a change. undefined: it timed out or was moved, which is no failure.
   * @param {string} method @param {object | undefined} body @param {number} timeoutMs @param {Exchange} exchange
   */
  async poll(method, body, timeoutMs, exchange) {
    const endpoint = this.#bestEndpoint();
    exchange.polled = endpoint;
    exchange.polledAt = now();
    try {
      return await this.#send(endpoint, method, body, timeoutMs, exchange);
    } catch (error) {
      if (error instanceof ConchError && error.cause instanceof Abandoned) return undefined;
      if (isRetryable(error)) this.#recordFailure(endpoint, exchange, error, exchange.polledAt);
      throw error;
    }
  }

  /**
   * Sends one request for past events. A history may be slow on a healthy node, so a timeout does not count against the node.
   * @param {string} method @param {object} body @param {number} deadline @param {AbortSignal} [signal]
   */
  async readHistory(method, body, deadline, signal) {
    const timeoutMs = deadline - now();
    const response = timeoutMs > 0 && (await this.poll(method, body, timeoutMs, new Exchange(signal)));
    if (!response) throw new ConchError("UNAVAILABLE", "the history was not read in time");
    return response;
  }

  /** Ends a long poll unless it is at the node that the next request would go to. @param {Exchange} exchange */
  movePoll(exchange) {
    if (!exchange.polled) return;
    const failedSince = lastDisruption(exchange.polled) > exchange.polledAt; // a name or a load balancer now leads to another node
    if (failedSince || exchange.polled.text !== this.#bestEndpoint().text) exchange.abandon();
  }

  /**
   * Returns how long to pause after a failed attempt. Clients that fail at the same moment retry at different moments.
   * The limit grows to a quarter of the outage so far, so a killed node is left quickly, and slow nodes get fewer attempts.
   * @param {any} error
   */
  backoffMs(error) {
    const limitMs = Math.min(Math.max(minBackoffMs, (now() - this.#failingSince) / 4), maxBackoffMs);
    const requestedMs = isOverloaded(error) ? (error.details.retry_after_ms ?? 0) : 0;
    return Math.min(requestedMs, maxRetryAfterMs) + Math.random() * limitMs;
  }

  /** Returns how long to wait for a response after a number of failed attempts. The time doubles once all nodes were tried. */
  timeoutMs(failures = 0) {
    const baseMs = Math.min(Math.max(firstTimeoutMs, 2 * this.latencyMs), silenceTimeoutMs / 2);
    if (!failures) return baseMs;
    return baseMs * 2 ** Math.min(Math.floor(failures / this.#countNodes()), 6);
  }

  closeIdleConnections() {
    this.#endpoints.forEach(closeIdleConnections);
  }

  bestRoute() {
    return new Route(this.#bestEndpoint());
  }

  /** Returns a route to each node, the best first. */
  routes() {
    const endpoints = [...this.#endpoints].sort((a, b) => lastFailure(a) - lastFailure(b));
    return endpoints.flatMap((endpoint) => {
      const addresses = addressesOf(endpoint);
      return addresses.length > 1 ? addresses.map((pinned) => new Route(endpoint, pinned)) : [new Route(endpoint)];
    });
  }

  /** Reports whether the client has only one endpoint, which may be a load balancer that picks a node for each connection. */
  mayBeBalanced() {
    return this.#endpoints.length === 1;
  }

  /** Stops using the connections that may have stalled. */
  giveUpConnections() {
    markDisrupted(this.#bestEndpoint());
    this.closeIdleConnections();
  }

  /**
   * Returns a standby on which a node with a quorum has responded: the given one, or a new one if that is closed or has an old
   * certificate. undefined: a proxy keeps no connection.
   * @param {Route} route @param {Connection | undefined} standby @param {AbortSignal} signal
   */
  async checkStandby({ endpoint, pinned }, standby, signal) {
    const { tls } = this.#config.credentialsFor(endpoint);
    const standbyPool = new Pool();
    const reserved = standby?.secure === tls ? standby : undefined;
    const exchange = Object.assign(new Exchange(signal, true), { pinned, reserved, standbyPool, extra: true });
    try {
      await this.#send(endpoint, "WhoAmI", {}, silenceTimeoutMs, exchange);
    } catch (error) {
      standbyPool.close(endpoint);
      throw error;
    }
    return exchange.connection?.pool && exchange.connection;
  }

  /**
   * Ends a failover: forgets the failures of a node that has responded, and avoids slower nodes.
   * @param {Route} route @param {Iterable<Route>} slower
   */
  prefer(route, slower) {
    this.#recoveredAt = now();
    for (const { endpoint, pinned } of slower) markFailed(endpoint, pinned?.address);
    markServing(route.endpoint, route.pinned?.address);
  }

  #countNodes() {
    return this.#endpoints.reduce((sum, endpoint) => sum + (addressesOf(endpoint).length || 1), 0);
  }

  /**
   * Searches after a second without success at a single endpoint, unless attempts fail so quickly that retries are as fast.
   * @param {unknown} error @param {number} sent
   */
  #updateSearch(error, sent) {
    const failingMs = now() - Math.min(sent, this.#failingSince);
    if (isOverloaded(error) || this.#endpoints.length > 1) this.#search.stop();
    else if (now() - sent > searchIntervalMs && failingMs >= firstTimeoutMs - clockErrorMs) this.#search.activate();
  }

  #hasIdleConnection() {
    const endpoint = this.#bestEndpoint();
    try {
      return Boolean(requestPool.find(endpoint, this.#config.credentialsFor(endpoint).tls));
    } catch {
      return false; // the next probe reports that the credentials cannot be read
    }
  }

  /**
   * Sends a read that only a node with a quorum responds to. No connection is idle, so it opens one. Probes take turns among the addresses.
   * @param {AbortSignal} signal
   */
  async #probeNewConnection(signal) {
    const { endpoint, pinned } = this.routes()[0];
    avoidAddress(endpoint);
    await this.#send(endpoint, "WhoAmI", {}, silenceTimeoutMs, Object.assign(new Exchange(signal, true), { pinned, extra: true }));
    markServing(endpoint, pinned?.address);
  }

  /** Returns the node that never failed, or whose last failure is the oldest. */
  #bestEndpoint() {
    return this.#endpoints.reduce((best, other) => (lastFailure(other) < lastFailure(best) ? other : best));
  }

  /** @param {Endpoint} endpoint @param {Exchange} exchange @param {any} error @param {number} sent */
  #recordFailure(endpoint, exchange, error, sent) {
    if (sent < this.#recoveredAt) return;
    if (endpoint === this.#bestEndpoint()) this.nodeFailedAt = now();
    this.#lastError = messageOf(error);
    this.#failingSince = Math.min(this.#failingSince, now());
    markFailed(endpoint, exchange.address);
    closeIdleConnections(endpoint); // they may be as dead as the connection that failed
  }

  /** @param {Endpoint} endpoint @param {number} sent */
  #recordDecision(endpoint, sent) {
    // A late response from the node that the client has left is no change back.
    if (endpoint.text !== this.#lastNode && endpoint === this.#bestEndpoint()) {
      if (this.#lastNode) this.#log(`switched from node ${this.#lastNode} to ${endpoint.text}${this.#lastError && `: ${this.#lastError}`}`);
      this.#lastNode = endpoint.text;
      this.#lastError = "";
    }
    this.#failingSince = Infinity;
    this.decidedAt = now();
    this.latencyMs = Math.max(this.decidedAt - sent, this.latencyMs / 2);
    this.#search.wake();
    if (endpoint !== this.#endpoints[0] && !this.#probingEarlier) this.#probeEarlierEndpoint();
  }

  /** Returns to an earlier endpoint of the list if it serves again, so that the client does not stay at a distant site. */
  async #probeEarlierEndpoint() {
    const earlier = this.#endpoints.slice(0, this.#endpoints.indexOf(this.#bestEndpoint()));
    const endpoint = earlier.find((candidate) => now() - lastFailure(candidate) >= returnDelayMs);
    if (!endpoint) return;
    const exchange = new Exchange(undefined, true);
    this.#probingEarlier = true;
    try {
      await this.#send(endpoint, "WhoAmI", {}, silenceTimeoutMs, exchange); // only a node with a quorum responds
      markServing(endpoint);
    } catch {
      markFailed(endpoint, exchange.address);
    } finally {
      this.#probingEarlier = false;
    }
  }

  /**
   * @param {Endpoint} endpoint @param {string} method @param {object | undefined} body @param {number} timeoutMs
   * @param {Exchange} exchange
   * @returns {Promise<any>}
   */
  async #send(endpoint, method, body, timeoutMs, exchange) {
    try {
      return await this.#sendAndParse(endpoint, method, body, timeoutMs, exchange);
    } catch (error) {
      // In the pool, the connection would lead another request to this bad node.
      if (isRetryable(error) && !isOverloaded(error) && exchange.connection?.pool) exchange.connection.socket.destroy();
      throw error;
    }
  }

  /**
   * @param {Endpoint} endpoint @param {string} method @param {object | undefined} body @param {number} timeoutMs
   * @param {Exchange} exchange
   */
  async #sendAndParse(endpoint, method, body, timeoutMs, exchange) {
    exchange.signal?.throwIfAborted();
    const { cell } = this.#config;
    const { tls, token } = this.#config.credentialsFor(endpoint);
    let path = body ? rpcPath(method) : method;
    if (cell) path += `${path.includes("?") ? "&" : "?"}cell=${encodeURIComponent(cell)}`;
    const request = { path, body: body && JSON.stringify(body), token, tls, repeatable: isRepeatable(method), quickMs: this.timeoutMs() };
    const response = await (body ? exchange.send(endpoint, request, timeoutMs) : this.#get(endpoint, request, timeoutMs, exchange));
    const message = parseResponse(endpoint, response);
    this.#respondedAt = now();
    const succeeded = response.status === 200 && !("definite" in message); // an error after a long wait has the status 200, too
    if (succeeded) {
      this.rejection = "";
      return message;
    }
    if (message.code === "UNAUTHENTICATED") this.rejection = message.message;
    if (message.code !== "CELL_ELSEWHERE") throw responseError(endpoint, message, response.text);
    // The nodes that have the cell come first from now on, and the configured ones among them keep their order.
    const configured = this.#config.endpoints.map(({ text }) => text).filter((text) => message.endpoints.includes(text));
    const hosts = parseEndpoints([...new Set([...configured, ...message.endpoints])].join(","));
    const others = this.#endpoints.filter(({ text }) => !message.endpoints.includes(text));
    this.#endpoints = [...hosts, ...others].slice(0, maxEndpoints);
    this.#search.stop();
    throw new ConchError("UNAVAILABLE", message.message, message);
  }

  /**
   * Sends a GET with the endpoint's name, by which a proxy may route. A node that does not know the name gets its IP address instead.
   * @param {Endpoint} endpoint @param {Parameters<Exchange["send"]>[1]} request @param {number} timeoutMs @param {Exchange} exchange
   */
  async #get(endpoint, request, timeoutMs, exchange) {
    let byName;
    if (!this.#unknownHosts.has(endpoint.text)) {
      byName = await exchange.send(endpoint, request, timeoutMs);
      if (byName.status !== 403 || !byName.text.includes("--allow-host")) return byName;
      exchange.signal?.throwIfAborted();
    }
    const byAddress = await exchange.send(endpoint, { ...request, hostAsAddress: true }, timeoutMs);
    const reachedNode = byAddress.status === 200 || byAddress.text.includes('"definite"');
    if (reachedNode) this.#unknownHosts.add(endpoint.text);
    const needsName = !reachedNode && byAddress.status < 500; // a proxy routes by name, so the node's error has the remedy
    return needsName && byName ? byName : byAddress;
  }
}

// The releases and withdrawals that no node has confirmed in time.


// A service goes on making calls during an outage, but only the first ones can have reached the cluster.
const maxWithoutSession = 1_000;

/**
 * Repeats releases and withdrawals until the client is closed. Sessions outlive an outage, so the cluster would otherwise keep a
 * lock for a whole TTL, or grant it to a request that nobody waits for. The requests do not keep the process alive.
 */
class Cleanups {
  #transport;
  #closed;
  /** @type {Set<Hold>} */
  #pending = new Set(); // oldest first
  #running = false;

  /** @param {Transport} transport @param {AbortSignal} closed */
  constructor(transport, closed) {
    this.#transport = transport;
    this.#closed = closed;
  }

  /** @param {Hold} hold */
  add(hold) {
    if (!hold.session && this.#pending.size >= maxWithoutSession) return;
    this.#pending.add(hold);
    if (!this.#running) this.#run();
  }

  /** @param {Hold} hold */
  has(hold) {
    return this.#pending.has(hold);
  }

  /**
   * Works through the pending holds until a request fails, and reports whether none has. The oldest hold goes alone, so that an
   * outage costs one request at a time.
   * @param {number} timeoutMs Of each request.
   */
  async flush(timeoutMs) {
    /** @param {string} method @param {object} body */
    const send = (method, body) => this.#transport.attempt(method, body, timeoutMs, { background: true });
    /** @param {Hold} hold */
    const finish = async (hold) => {
      const isDecided = await hold.repeatCleanup(send).then(() => true, (error) => !isRetryable(error));
      if (isDecided) this.#pending.delete(hold);
      return isDecided;
    };
    for (let size = 1; this.#pending.size; size = maxRequests) {
      const results = await Promise.all([...this.#pending].slice(0, size).map(finish));
      if (results.includes(false)) return false;
    }
    return true;
  }

  async #run() {
    this.#running = true;
    for (let failures = 0; this.#pending.size; ) {
      await pause(retryPauseMs(failures + 1), undefined, true);
      if (this.#closed.aborted) break;
      const succeeded = await this.flush(Math.min(this.#transport.timeoutMs(failures), maxProbeTimeoutMs));
      failures = succeeded ? 0 : failures + 1;
    }
    this.#running = false;
  }
}

// The settings of a client, from its arguments, the cluster URL and the environment, in that order of precedence.


// An access token, a JWT, a cluster URL, or PEM text, also in base64.
const secretPattern = /^[\s"']*(Bearer\s+)?(conch_|conch:\/\/|eyJ|LS0tLS1).{50}|-----(BEGIN|END)/s;

// A token may also be a Buffer, and a cell a number.
const clientOptionTypes = { token: "any", tls: "object", insecure: "boolean", cell: "any", logger: "any" };

/** Returns the endpoints as one text, which is empty if there are none. @param {string | readonly string[] | undefined} endpoints */
function joinEndpoints(endpoints) {
  if (!endpoints) return "";
  if (typeof endpoints === "string") return endpoints;
  if (!Array.isArray(endpoints) || endpoints.some((endpoint) => typeof endpoint !== "string")) {
    throw new TypeError("the endpoints must be a string or a list of strings, followed by the options");
  }
  if (!endpoints.length) throw new ConchError("INVALID_ARGUMENT", "the list of endpoints is empty: give at least one host:port");
  return endpoints.join(",");
}

/** Parses either a URL or a list of endpoints. @param {string} text @param {string} [variable] */
function parseLocation(text, variable) {
  const url = isClusterUrl(text) ? parseClusterUrl(text, variable) : undefined;
  return { url, endpoints: url?.endpoints ?? parseEndpoints(text).map((endpoint) => endpoint.text), asksForTls: /https:\/\//i.test(text) };
}

/** Returns the endpoints, and the URL that provides the other settings. @param {string} argument */
function locateCluster(argument) {
  const { CONCH_URL = "", CONCH_ENDPOINTS = "" } = process.env;
  if (isClusterUrl(argument)) return parseLocation(argument);
  if (!CONCH_URL.trim()) return parseLocation(argument || CONCH_ENDPOINTS || "127.0.0.1:7654", "CONCH_ENDPOINTS");
  const url = parseClusterUrl(CONCH_URL, "CONCH_URL");
  if (argument) return { ...parseLocation(argument), url };
  if (CONCH_ENDPOINTS.trim()) {
    const listed = parseLocation(CONCH_ENDPOINTS, "CONCH_ENDPOINTS").endpoints.map((endpoint) => endpoint.toLowerCase());
    if (!url.endpoints.some((endpoint) => listed.includes(endpoint.toLowerCase()))) {
      throw new ConchError("INVALID_ARGUMENT", "CONCH_URL and CONCH_ENDPOINTS have no address in common: unset one of them");
    }
  }
  return { url, endpoints: url.endpoints, asksForTls: true };
}

/** Returns an absolute path, because the program may change its directory. @param {string | undefined} file */
function absolutePath(file) {
  if (!file) return undefined;
  if (!secretPattern.test(file) || existsSync(file)) return resolve(file);
  const message = "expected a file name, but got the token, key or certificate itself: write it to a file that only you can read";
  throw new ConchError("INVALID_ARGUMENT", message);
}

/** Returns the files for TLS that the environment names. @param {boolean} hasClusterKey */
function findTlsFiles(hasClusterKey) {
  const { CONCH_CACERT, CONCH_CERT, CONCH_TLS_KEY, CONCH_KEY } = process.env;
  // conch passes the key to its commands as CONCH_TLS_KEY, because CONCH_KEY may be the key of an event.
  const key = absolutePath(CONCH_CERT && (CONCH_TLS_KEY || CONCH_KEY));
  return { ca: hasClusterKey ? undefined : absolutePath(CONCH_CACERT), cert: absolutePath(CONCH_CERT), key };
}

/**
 * Returns where a client connects, and how it authenticates, as plain data.
 * @param {string | readonly string[] | undefined} given @param {ClientOptions} clientOptions
 */
function readSettings(given, clientOptions) {
  const argument = joinEndpoints(given);
  const options = readOptions("Client", clientOptions, clientOptionTypes);
  const { url, endpoints, asksForTls } = locateCluster(argument);
  const token = (options.token ?? (url?.token || undefined))?.toString();
  const clusterKey = url && !options.tls?.ca && !options.tls?.secureContext ? url.key : "";
  /** @type {Record<string, string | undefined>} */
  const tlsFiles = options.tls ? {} : findTlsFiles(Boolean(clusterKey));
  const usesTls = options.tls || url || tlsFiles.ca || tlsFiles.cert;
  if (asksForTls && !usesTls) {
    throw new ConchError("INVALID_ARGUMENT", "https:// asks for TLS: name the file with the authorities of the nodes in CONCH_CACERT");
  }
  return {
    endpoints,
    cell: String(options.cell || url?.cell || process.env.CONCH_CELL?.trim() || ""),
    /** @type {string | undefined} */
    token,
    tokenFile: token === undefined ? absolutePath(process.env.CONCH_CREDENTIAL_FILE) : undefined,
    /** The options for TLS that come from no file; undefined without TLS. @type {Record<string, any> | undefined} */
    tls: usesTls ? { ...options.tls } : undefined,
    tlsFiles,
    clusterKey,
    /** @type {boolean} */
    insecure: options.insecure ?? /^\s*(true|t|yes|y|on|1)\s*$/i.test(process.env.CONCH_INSECURE ?? ""),
  };
}

/** Returns the logger if it is usable. @param {ClientOptions["logger"]} logger */
function checkedLogger(logger) {
  if (!logger || (typeof logger.info === "function" && typeof logger.warn === "function")) return logger;
  throw new TypeError("Client: logger must have the methods info and warn, as console does");
}

/** Where a client connects, and how it authenticates. */
class Config {
  #options;
  #settings;
  #credentials;

  /** @param {string | readonly string[] | undefined} endpoints @param {ClientOptions} options */
  constructor(endpoints, options) {
    this.#settings = readSettings(endpoints, options);
    this.#options = options || {}; // not a copy, because the caller may replace the access token or the certificate in it
    this.logger = checkedLogger(this.#options.logger);
    this.endpoints = parseEndpoints(this.#settings.endpoints.join(","));
    this.cell = this.#settings.cell;
    this.hasClusterKey = Boolean(this.#settings.clusterKey);
    this.#credentials = new Credentials(this.#settings);
    this.#credentials.read(); // a file that is missing or invalid now is an error of the caller
  }

  /** Returns the current TLS settings and access token for a request. @param {Endpoint} endpoint */
  credentialsFor(endpoint) {
    let credentials;
    try {
      credentials = this.#readCredentials();
    } catch (error) {
      // The files are probably being renewed, so the request is retried.
      throw new ConchError("UNAVAILABLE", `the access token or the certificate cannot be read: ${messageOf(error)}`);
    }
    if (credentials.token && !credentials.tls && !endpoint.isLoopback && !this.#settings.insecure) {
      throw new ConchError("INVALID_ARGUMENT", `the access token does not go to ${endpoint.text} without TLS: set CONCH_CACERT`);
    }
    return credentials;
  }

  readToken() {
    return this.#readCredentials().token;
  }

  /** Returns the client certificate, or the PKCS #12 archive that contains it, if there is one. */
  readCertificate() {
    /** @type {{ cert?: unknown, pfx?: unknown } | undefined} */
    const tls = this.#readCredentials().tls;
    return tls?.cert ?? tls?.pfx;
  }

  #readCredentials() {
    const { token, tls } = this.#options;
    if (token) this.#settings.token = String(token);
    if (tls) this.#settings.tls = tls;
    return this.#credentials.read();
  }
}

// The warning that a holder's credential is about to expire.


const minNoticeMs = 30_000; // a JWT gets no more, because its file is usually renewed shortly before its end
const maxNoticeMs = 14 * 24 * 3600_000;

/** Returns a certificate's lifetime, or 0 if it is not in PEM format. @param {string} pem */
function lifetimeMsOf(pem) {
  try {
    const { validFrom, validTo } = new X509Certificate(pem);
    return Date.parse(validTo) - Date.parse(validFrom);
  } catch {
    return 0;
  }
}

/** Asks the cluster once for the lifetime of each credential, and again when a warning is due. */
class CredentialExpiry {
  #config;
  #transport;
  #warn;
  #credential = ""; // the token or the client certificate that the other fields describe
  #checkAt = 0;
  #noticeMs = 0; // the remaining lifetime from which on the client warns

  /** @param {Config} config @param {Transport} transport @param {(message: string) => void} warn */
  constructor(config, transport, warn) {
    this.#config = config;
    this.#transport = transport;
    this.#warn = warn;
  }

  /** Warns if the credential expires soon. After an error, the next call tries again. @param {string} name Of a lock at risk. */
  async check(name) {
    const token = String(this.#config.readToken() ?? "");
    const current = token || String(this.#config.readCertificate() ?? "");
    if (!current || (current === this.#credential && now() < this.#checkAt)) return;
    const { credential, expiresInMs } = await this.#transport.probe("WhoAmI", {}, this.#transport.timeoutMs());
    const leftMs = Number(expiresInMs) || Infinity;
    if (current !== this.#credential) {
      const isJWT = token && !credential;
      const lifetimeMs = (!token && lifetimeMsOf(current)) || leftMs;
      this.#noticeMs = Math.max(minNoticeMs, isJWT ? 0 : Math.min(lifetimeMs / 3, maxNoticeMs));
      this.#credential = current;
    }
    const isSoon = leftMs <= this.#noticeMs;
    this.#checkAt = now() + (isSoon ? Math.max(minNoticeMs, leftMs / 2) : leftMs - this.#noticeMs);
    const kind = token ? "credential" : "client certificate";
    if (isSoon) this.#warn(`the ${kind} expires in ${Math.round(leftMs / 1000)} s: renew it, or ${JSON.stringify(name)} will be lost`);
  }
}

// How a leader tells the cluster whether its work has failed. docs/wire-protocol.md describes the reasons.

const failedPrefix = "failed: ";
const stoppedReason = "stopped";
/** The reason with which a holder closes a session that it has lost, or given up. */
const lostReason = "lost";

/**
 * Calls a leader's work, and notes its outcome for the resignation.
 * @template T @param {Hold} hold @param {() => T} work @param {AbortSignal} stop Aborts if the application stops the work.
 */
async function reportingOutcome(hold, work, stop) {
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

// The state of one acquisition, from its request to its release.


/** The requests of all clients that close empty sessions in the background. @type {Set<Promise<unknown>>} */
const closingSessions = new Set();

/** Returns the body of CancelClaim. @param {string} session @param {number} claimSequence */
const cancellation = (session, claimSequence) => ({ session, sequence: claimSequence + 1, claimSequence });

/** One request for a lock or a leadership, with a session of its own. Once it has ended, it stays so. */
class Hold {
  session = "";
  /** Until when the session is safe without another keep-alive. */
  deadline = Infinity;
  /** When the newest acknowledged keep-alive was sent. */
  renewedAt = -Infinity;
  /**
   * The claim as it was sent; undefined if it is unsent or rejected. Repeating the request tells what became of the claim.
   * @type {Record<string, any> | undefined}
   */
  request;
  /** Finds the session while an OpenSession with the claim has no response. @type {object | undefined} */
  openRequest;
  /** The OpenSession without a claim, whose nonce also finds the session. @type {object} */
  plainOpenRequest = {};
  /** An OpenSession has had a connection, so a node may have received it. */
  wasSent = false;

  // The grant. The token is 0 until then.
  token = 0;
  /** @type {string[]} */
  names = [];
  term = 0;
  /** @type {Predecessor | undefined} */
  predecessor;
  /** The revision up to which the lock is known to be held. */
  revision = "";

  /** Closing the session is not enough, because it would not count as a release. */
  needsRelease = false;
  hasTemporaryKeys = false;
  /** A function runs under the lock, and releases the lock when it returns. */
  hasWork = false;
  /** A transfer is in flight, or has succeeded. */
  transferring = false;
  /** The loss was reported without its cause, because the cluster was slow to tell it. close asks again. */
  reasonUnknown = false;
  /**
   * Set once the cluster has reported the end of the grant or its session. Resolves when the hold has ended with the cause.
   * @type {Promise<void> | undefined}
   */
  endReport;
  /** The cluster did not confirm the cancellation of the claim. */
  leftBehind = false;
  /** No node has decided the withdrawal in time, so the request may still be queued or granted. */
  withdrawalPending = false;

  #ended = new AbortController();
  #isWithdrawn = false;
  #resignReason = "";
  #sequence = 0; // of the last request that changed something
  /** @type {Promise<unknown>} */
  #lastWrite = Promise.resolve(); // writes go one by one
  #maxHoldDeadline = Infinity; // when atMostMs ends the hold
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #maxHoldTimer;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #forgetTimer;
  /** @type {Promise<void> | undefined} */
  #closed;

  /** @param {Core} core @param {ClaimOptions} options */
  constructor(core, { kind, name, ttlMs, sessionTtlMs, fields }) {
    this.core = core;
    this.kind = kind;
    this.name = name;
    this.ttlMs = ttlMs;
    this.sessionTtlMs = sessionTtlMs;
    this.fields = fields;
    this.method = kind === "locks" ? "Acquire" : "Campaign";
    /** Aborts when the hold ends. The reason is the error Lost. */
    this.signal = this.#ended.signal;
    /** The long poll that reports the grant. */
    this.exchange = new Exchange(this.signal);
  }

  /** Whether the holder has given the lock up. */
  get released() {
    return this.#closed !== undefined;
  }

  /** Returns the next sequence number. With it, a repeated request takes effect once. */
  nextSequence() {
    return ++this.#sequence;
  }

  /** Reports whether another client may hold the lock. It ends a hold whose time is over. */
  isOver(time = now()) {
    if (time >= this.deadline) {
      const { rejection } = this.core.transport;
      this.end("SESSION_OVER", rejection ? `the cluster rejects the credential: ${rejection}` : "the cluster was not reached in time");
    }
    if (time >= this.#maxHoldDeadline) this.end("CLAIM_EXPIRED", "its maximum hold time (atMostMs) is over");
    return this.signal.aborted;
  }

  remainingMs() {
    return this.isOver() ? 0 : Math.max(1, Math.min(this.deadline, this.#maxHoldDeadline) - now());
  }

  /** Throws Lost if another client may hold the lock. */
  check() {
    if (this.isOver()) throw this.signal.reason;
  }

  /**
   * Returns the error Lost for work that has failed after the loss. The work's own error becomes its cause, unless the loss has
   * caused that error, as with an aborted timer.
   * @param {unknown} error
   */
  lossInsteadOf(error) {
    const lost = this.signal.reason;
    const causes = new Set();
    for (let next = /** @type {any} */ (error); next && !causes.has(next); next = next.cause) causes.add(next);
    if (!causes.has(lost)) lost.cause ??= error;
    return lost;
  }

  /** Sets when the maximum hold time ends. @param {number} deadline */
  endAt(deadline) {
    this.#maxHoldDeadline = deadline;
    const delayMs = deadline - now(); // beyond the range of timers, the periodic check of KeepAlives ends the hold
    if (delayMs <= maxTimerMs) this.#maxHoldTimer = setTimeout(() => this.isOver(deadline), Math.max(0, delayMs)).unref();
  }

  /** Ends the hold for its user, with the first reason. Its keep-alives stop. @param {string} code @param {string} why */
  end(code, why) {
    if (this.signal.aborted) return;
    const transferred = this.transferring && ["CLAIM_CANCELLED", "NOT_HOLDER"].includes(code);
    const lost = transferred
      ? new Lost("CLAIM_TRANSFERRED", `${this.name}: the leadership was transferred`)
      : new Lost(code, `${this.name}: ${why}`);
    clearTimeout(this.#maxHoldTimer);
    this.core.keepAlives.remove(this);
    this.core.monitor.remove(this);
    if (this.token && !this.released && !this.hasWork) {
      // The cluster keeps the place of a lost lock for this long at most. Until then, Client.close confirms the stop.
      const keptMs = Math.min(this.sessionTtlMs + (this.fields.lockDelayMs ?? 0), maxTimerMs);
      this.#forgetTimer = setTimeout(() => this.core.held.delete(this), keptMs).unref();
    }
    this.#ended.abort(lost);
    const givenUp = this.released || transferred || code === "CLOSED";
    if (this.token && !givenUp) this.#warnOfLoss();
  }

  #warnOfLoss() {
    this.core.warn(`lost ${this.kind === "locks" ? "lock" : "leadership"} ${this.signal.reason.message}`, "LOST");
  }

  /**
   * Sends a request of the holder exactly once, after the earlier ones. It throws Lost if the hold is over.
   * @param {string} method @param {Record<string, unknown>} fields
   */
  write(method, fields) {
    const { limits, monitor, transport } = this.core;
    const written = this.#lastWrite.then(async () => {
      this.check();
      const sequence = this.nextSequence();
      const body = { ...fields, session: this.session, sequence, acked: sequence - 1 };
      try {
        return await limits.requests.run(() => this.#sendWrite(method, body));
      } catch (error) {
        if (!hasCode(error, "NOT_HOLDER", "SESSION_NOT_FOUND")) throw error;
        await keepingProcessAlive(monitor.verify(this, transport.timeoutMs())).catch(() => {}); // finds the reason
        this.check();
        throw error;
      }
    });
    this.#lastWrite = written.catch(() => {});
    return written;
  }

  /**
   * Repeats a write until the session's deadline. A large write can outlast that deadline, so it gets a second period if the session
   * was renewed meanwhile.
   * @param {string} method @param {object} body
   */
  async #sendWrite(method, body) {
    const transferMs = maxTransferMs(body);
    const send = () => this.core.transport.retryUntil(method, body, this.deadline, undefined, transferMs);
    try {
      return await send();
    } catch (error) {
      if (!transferMs || !isRetryable(error) || this.isOver()) throw error;
      return send();
    }
  }

  /** Runs an operation on a key if the lock is held, and throws Lost otherwise. @param {string} key @param {object} operation */
  async writeKey(key, operation) {
    const response = await this.write("Txn", { compares: [heldCompare(this)], success: [operation] });
    if (response.succeeded) return response;
    this.end("NOT_HOLDER", `another may hold it, and ${key} was not written`);
    throw this.signal.reason;
  }

  /** Makes close resign with a reason, unless the leadership was lost or given up. @param {string} reason */
  resignWith(reason) {
    if (this.released || (this.isOver() && !hasCode(this.signal.reason, "CLOSED"))) return;
    this.#resignReason = reason;
    this.needsRelease = true;
  }

  /**
   * Releases the lock, and ends its session. For a lost lock, either request confirms that the work has stopped. If no node responds
   * in time, the close goes on in the background. It never throws.
   */
  close() {
    const lost = this.signal.aborted && !hasCode(this.signal.reason, "CLOSED");
    const began = now();
    return this.#closeWith(async () => {
      const deadline = this.#closeDeadline(began, firstTimeoutMs);
      if (lost && this.reasonUnknown) await this.#findReason((now() + deadline) / 2); // the rest is for the release
      // A session that the holder has given up may still live, and its interrupted work must not count as released.
      if (this.#isSessionOver() && !this.fields.lockDelayMs) this.needsRelease = false;
      const empty = this.needsRelease ? await this.#sendRelease(lost, deadline) : this.transferring;
      await this.#closeSession(empty, deadline);
    });
  }

  /**
   * Is close for a caller that never held the lock. If it was granted meanwhile, the next holder gets its predecessor's value.
   * @param {boolean} [isOutage] The request has failed because no node responds, so the caller does not wait for its session again.
   */
  withdraw(isOutage) {
    const began = now();
    this.#isWithdrawn = true;
    return this.#closeWith(async () => {
      if (!this.wasSent) return; // as for most calls in an outage, whose withdrawals would delay the requests after it
      if (this.session || !isOutage) await this.#sendWithdrawal(began);
      else this.withdrawalPending = true;
      if (this.withdrawalPending) this.core.cleanups.add(this);
    });
  }

  /**
   * Sends an unconfirmed release or withdrawal again. The nonce identifies the session, because a cluster that was recreated during
   * the outage may have given the session's ID to another client.
   * @param {(method: string, body: object) => Promise<any>} send
   */
  async repeatCleanup(send) {
    const { session } = await send("OpenSession", this.openRequest ?? this.plainOpenRequest);
    if (this.#isWithdrawn) {
      await send("CancelClaim", cancellation(session, this.request?.sequence ?? 1)).catch((error) => {
        if (isRetryable(error)) throw error;
      });
    }
    await send("CloseSession", this.#closeRequest(session));
  }

  /** Reports whether the holder has lost its session, or has given the session up. */
  #isSessionOver() {
    return !this.#isWithdrawn && hasCode(this.signal.reason, "SESSION_OVER");
  }

  /** Returns the body of CloseSession. @param {string} session */
  #closeRequest(session) {
    return this.#isSessionOver() ? { session, reason: lostReason } : { session };
  }

  /** @param {() => Promise<void>} send Runs after the listeners of the signal. */
  #closeWith(send) {
    if (this.#closed) return this.#closed;
    const { limits, releases } = this.core;
    const sent = this.session || this.openRequest ? limits.releases.run(send) : Promise.resolve();
    const closed = sent.finally(() => releases.delete(closed));
    releases.add(closed);
    this.#closed = closed;
    clearTimeout(this.#forgetTimer);
    this.core.held.delete(this);
    this.end("NOT_HOLDER", "it was released");
    return this.#closed;
  }

  /**
   * Returns until when a caller waits: while the session lives, and while any node responds.
   * @param {number} began @param {number} minMs
   */
  #closeDeadline(began, minMs) {
    const sessionEnd = Math.max(this.deadline, minMs && now() + minMs);
    return Math.min(sessionEnd, Math.max(began, this.core.transport.decidedAt) + silenceTimeoutMs);
  }

  /**
   * Replaces NOT_HOLDER with the cluster's reason for the loss, and adds an operator's reason to SESSION_OVER, in the error that
   * the release throws.
   * @param {number} deadline
   */
  async #findReason(deadline) {
    const { transport } = this.core;
    if (hasCode(this.signal.reason, "SESSION_OVER")) {
      const why = await this.readOperatorReason(Math.min(deadline, now() + transport.timeoutMs())).catch(() => undefined);
      if (!why) return;
      this.#replaceReason("SESSION_OVER", why);
      this.#warnOfLoss();
    } else if (hasCode(this.signal.reason, "NOT_HOLDER") && this.request) {
      await transport.retryUntil(this.method, this.request, deadline).catch((error) => {
        if (hasCodePrefix(error, "CLAIM_")) this.#replaceReason(error.code, error.details.message);
      });
    }
  }

  /** Says who has ended the session and why; undefined if no operator has. It throws if the history is late. @param {number} deadline */
  async readOperatorReason(deadline) {
    const method = this.kind === "locks" ? "LockHistory" : "ElectionHistory";
    const { tenures = [] } = await this.core.transport.readHistory(method, { name: this.name, limit: 100 }, deadline);
    const ended = tenures.find((/** @type {any} */ tenure) => tenure.token === String(this.token) && tenure.reason);
    return ended && `its session was ended by an operator (${ended.by ?? ended.byIdentity ?? ""}): ${ended.reason}`;
  }

  /** Changes the error in place, because callers recognize the loss by its identity. @param {string} code @param {string} why */
  #replaceReason(code, why) {
    const { message, stack } = new Lost(code, `${this.name}: ${why}`);
    Object.assign(this.signal.reason, { code, message, stack });
  }

  /**
   * Releases the lock, and reports whether that succeeded. The request also confirms that the work has stopped, in case the lock
   * was lost.
   * @param {boolean} lost @param {number} deadline
   */
  async #sendRelease(lost, deadline) {
    const send = (/** @type {string} */ name, fields = {}) => {
      const body = { session: this.session, sequence: this.nextSequence(), name, token: this.token, ended: true, ...fields };
      return this.core.transport.retryUntil(this.kind === "locks" ? "Release" : "Resign", body, deadline);
    };
    if (!lost) {
      try {
        await send(this.name, this.#resignReason ? { reason: this.#resignReason } : {});
        return true;
      } catch {
        return false; // the end of the session frees the lock, after the full lock delay
      }
    }
    // Below feature level 7, each lock has a delay of its own.
    for (const name of this.names) await send(name).catch(() => {});
    return false;
  }

  /** @param {number} began */
  async #sendWithdrawal(began) {
    const { transport } = this.core;
    if (!this.session && this.openRequest) {
      const opened = await transport.retryUntil("OpenSession", this.openRequest, this.#closeDeadline(began, 0)).catch((error) => {
        this.withdrawalPending = isRetryable(error);
      });
      if (!opened) return;
      this.session = opened.session;
      this.request = { sequence: 1 }; // the aborted request may have acquired the lock
    }
    const deadline = this.#closeDeadline(began, firstTimeoutMs);
    const claimSequence = this.request?.sequence;
    if (claimSequence) {
      const body = cancellation(this.session, claimSequence);
      await transport.retryUntil("CancelClaim", body, deadline).catch((error) => this.#noteLeftBehind(error));
    }
    await this.#closeSession(!claimSequence, deadline);
  }

  /** The end of the session ends the claim too, but not its minimum hold time. @param {unknown} error Of the cancellation. */
  #noteLeftBehind(error) {
    this.withdrawalPending = isRetryable(error);
    this.leftBehind = isTransient(error) || Boolean(this.fields.atLeastMs && hasCodePrefix(error, "SESSION_"));
  }

  /** Says which locks may stay held after an unconfirmed withdrawal, and for how long. */
  describeLeftBehind() {
    const { items = [this.fields], atLeastMs = 0, lockDelayMs = 0 } = this.fields;
    const names = items.map((/** @type {any} */ item) => item.name).join(", ");
    const seconds = (this.sessionTtlMs + atLeastMs + lockDelayMs) / 1000;
    return `the cluster did not confirm the cancellation, so ${names} may stay held for up to ${seconds} s`;
  }

  /** @param {boolean} empty The session has no claim, so the caller need not wait. @param {number} deadline */
  async #closeSession(empty, deadline) {
    const closed = this.core.transport
      .retryUntil("CloseSession", this.#closeRequest(this.session), deadline)
      .catch((error) => isRetryable(error) && this.core.cleanups.add(this))
      .finally(() => closingSessions.delete(closed));
    if (empty && !this.hasTemporaryKeys && closingSessions.size < maxRequests) closingSessions.add(closed);
    else await closed;
  }
}

// One keep-alive, with its copies to several nodes.


/** Silence says nothing about a node while no node responds: the cluster may be electing a leader. @param {any} error */
const isSilence = (error) => error.cause instanceof Abandoned;

/** The state of one keep-alive. */
class Round {
  sentAt = now();
  isOverdue = false;
  /** The routes that have not responded yet. @type {Set<Route>} */
  awaited = new Set();

  /** @param {Route[]} routes @param {boolean} isFailover @param {object[]} holds */
  constructor(routes, isFailover, holds) {
    this.routes = routes;
    this.isFailover = isFailover;
    this.holds = holds;
  }
}

/**
 * Sends a keep-alive on each route, and returns the first response, or else throws the error of the first route. In a failover, the
 * first response makes the client avoid the nodes that have not responded, or that it would try first. Each of them gets its place
 * back if it responds within the next second.
 * @param {Transport} transport @param {Round} round @param {object} body @param {number} timeoutMs
 * @param {() => boolean} isNeeded Reports whether a response could still extend a session. If not, the result is undefined.
 */
async function sendKeepAlive(transport, round, body, timeoutMs, isNeeded) {
  const { routes, awaited } = round;
  const ranking = transport.routes();
  let answered = false;
  const stop = new AbortController();
  const timer = setInterval(() => isNeeded() || stop.abort(), firstTimeoutMs).unref();
  const copies = routes.map(async (route) => {
    const options = { route, background: true, signal: stop.signal, harmless: isSilence };
    const node = round.isFailover ? route : ranking[0];
    awaited.add(node);
    const response = await transport.attempt("KeepAlive", body, timeoutMs, options).finally(() => awaited.delete(node));
    if (awaited.size && !answered) timer.refresh();
    const ahead = ranking.slice(0, Math.max(0, ranking.findIndex(({ key }) => key === node.key)));
    if (round.isFailover || round.isOverdue) transport.prefer(node, answered ? [] : [...ahead, ...awaited]);
    answered = true;
    return response;
  });
  Promise.allSettled(copies).then(() => clearInterval(timer));
  try {
    return await Promise.any(copies);
  } catch (/** @type {any} */ failures) {
    if (stop.signal.aborted) return undefined;
    throw failures.errors[0];
  }
}

// The idle connection to another node, with which a holder needs no TLS handshake to survive a failover.


const standbyDelayMs = 3_000; // before a standby is opened, on average
const maxStandbyDelayMs = 300_000; // to which that delay grows while no standby can be opened, or none lasts
const standbyCheckMs = 30_000; // between checks, which is less than the idle timeouts of nodes and of common load balancers

/**
 * Only a keep-alive takes the standby, which then becomes an ordinary connection.
 * HTTP responses do not name their node. Behind a load balancer, the standby may therefore lead to the node that is in use.
 */
class Standby {
  /** When a keep-alive was last acknowledged. */
  acknowledgedAt = -Infinity;
  #transport;
  /** @type {Route | undefined} */
  #route; // has the connection; undefined during a check
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer; // starts the next maintenance; undefined until a keep-alive is acknowledged
  #closing = new AbortController();
  #delayMs = standbyDelayMs;
  #failures = 0; // of attempts in a row, each of which goes to the next node

  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }

  /** Reports whether the node in use has failed since the last keep-alive, or requests now go to the standby's node. */
  isNeeded() {
    if (!this.#route) return false;
    const [best, second] = this.#transport.routes();
    return this.#transport.nodeFailedAt > this.acknowledgedAt || (Boolean(second) && best.key === this.#route.key);
  }

  /** Records that a session was renewed. Short calls never get that far. @param {boolean} hasSessions */
  acknowledge(hasSessions) {
    this.acknowledgedAt = now();
    if (hasSessions && !this.#timer) this.#openLater();
  }

  /** Returns the route with the standby connection, if there is one. */
  take() {
    const route = this.#route;
    if (route) this.#forget();
    return route;
  }

  /** Does without a standby until the next keep-alive is acknowledged. */
  close() {
    this.#route?.standby?.socket.destroy();
    this.#forget();
    this.#closing.abort();
    this.#closing = new AbortController();
    this.#delayMs = standbyDelayMs;
  }

  /** Opens, checks or replaces the standby. */
  async maintain() {
    const { signal } = this.#closing;
    const route = this.#route ?? this.#chooseRoute();
    const old = route.standby;
    this.#route = undefined;
    const connection = await this.#transport.checkStandby(route, old, signal).catch(() => undefined);
    if (connection !== old) old?.socket.destroy();
    if (signal.aborted) return void connection?.socket.destroy();
    this.#failures = connection ? 0 : this.#failures + 1;
    if (!connection) return this.#openLater();
    if (connection === old) this.#delayMs = standbyDelayMs;
    else connection.socket.once("close", () => this.#route?.standby === connection && this.#openLater());
    this.#route = Object.assign(route, { standby: connection });
    this.#schedule(standbyCheckMs);
  }

  #chooseRoute() {
    const [best, ...rest] = this.#transport.routes();
    const others = rest.filter(({ key }) => key !== best.key);
    return others[this.#failures % others.length] ?? best; // a single address may be a load balancer
  }

  #openLater() {
    this.#route = undefined;
    this.#schedule(this.#delayMs * (0.25 + 1.5 * Math.random()));
    this.#delayMs = Math.min(1.5 * this.#delayMs, maxStandbyDelayMs);
  }

  /** @param {number} delayMs */
  #schedule(delayMs) {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.maintain(), delayMs).unref();
  }

  #forget() {
    clearTimeout(this.#timer);
    this.#route = undefined;
    this.#timer = undefined;
  }
}

// The renewal of sessions.


const safeFraction = 0.9; // the part of the TTL in which the holder may rely on its session
const maxKeepAlives = 1024; // sessions in one request, as the cluster allows
const maxCopies = 7; // of one keep-alive
const maxOverdueRounds = 64; // that are remembered
const maxOpeningCopies = 2; // for a session that is being opened, because each of those has keep-alives of its own

/**
 * Returns the result of a promise, or undefined after a time.
 * @template T @param {Promise<T>} promise @param {number} ms @param {boolean} background
 */
async function resultWithin(promise, ms, background) {
  const decided = new AbortController();
  try {
    return await Promise.race([promise, pause(ms, decided.signal, background)]);
  } finally {
    decided.abort();
  }
}

/**
 * Keeps the sessions of a client alive, with few requests however many sessions there are. A keep-alive and the monitor's probe take
 * turns, so that they need only one connection.
 */
class KeepAlives {
  #transport;
  #monitor;
  #number = 0; // of the last keep-alive
  #failing = false; // a keep-alive has failed or is overdue, and none was acknowledged since
  /** @type {Round[]} */
  #overdue = []; // the recent ones since the last acknowledgement
  #renewalBeganAt = -Infinity; // of the last keep-alive
  /** @type {Map<number, Set<Hold>>} */
  #groups = new Map(); // by TTL, with a loop each

  /** @param {Transport} transport @param {Monitor} monitor */
  constructor(transport, monitor) {
    this.#transport = transport;
    this.#monitor = monitor;
    this.standby = new Standby(transport);
  }

  /** @param {Hold} hold */
  add(hold) {
    const running = this.#groups.get(hold.ttlMs);
    const group = (running ?? new Set()).add(hold);
    this.#groups.set(hold.ttlMs, group);
    if (!running) this.#run(hold.ttlMs, group);
  }

  /** @param {Hold} hold */
  remove(hold) {
    this.#groups.get(hold.ttlMs)?.delete(hold);
  }

  /**
   * Reports whether a probe must leave the connection to a keep-alive. In a failover, a probe that times out would close it.
   * @param {number} dueAt When the probe became due.
   */
  delaysProbe(dueAt) {
    const { acknowledgedAt } = this.standby;
    const beganAt = Math.max(this.#renewalBeganAt, this.standby.isNeeded() ? this.#transport.nodeFailedAt : -Infinity);
    return acknowledgedAt < Math.min(dueAt, beganAt) && now() < beganAt + probeIntervalMs;
  }

  /**
   * Sends one keep-alive for sessions of the same TTL: to the best node, and after a failure to the standby, and then to the others.
   * false: the keep-alive has failed or is overdue, and the next one is due. The response to an overdue keep-alive still counts.
   * @param {Hold[]} holds @param {boolean} background It is false while a caller waits for its session to open.
   */
  async renew(holds, background) {
    const [{ ttlMs }] = holds;
    const transport = this.#transport;
    let overdueMs = Math.min(ttlMs / 3, Math.max(ttlMs / 6, 2 * transport.latencyMs));
    const { probing } = this.#monitor;
    const dueAt = now();
    this.#renewalBeganAt = dueAt;
    if (probing && !this.#failing) {
      const ended = await resultWithin(probing, overdueMs, background);
      if (!ended || transport.nodeFailedAt > dueAt) this.#beginFailover(); // the probe has used up the time of a first keep-alive
    }
    const standby = this.#failing || this.standby.isNeeded() ? this.standby.take() : undefined;
    if (standby) {
      // The standby has half of the remaining time, or less if it may lead to the same node.
      const leftMs = Math.min(...holds.map(({ deadline }) => deadline)) - now();
      overdueMs = Math.min(leftMs / 2, transport.routes().length > 1 ? probeIntervalMs : firstTimeoutMs);
      this.#failing = true;
    }
    let routes = [standby ?? transport.bestRoute()];
    if (this.#failing && !standby) routes = this.#failoverRoutes(holds[0]).slice(0, background ? maxCopies : maxOpeningCopies);
    const round = new Round(routes, this.#failing, holds);
    this.#renewalBeganAt = round.sentAt;
    try {
      if (await resultWithin(this.#send(holds, round), overdueMs, background)) return true;
      round.isOverdue = true;
      this.#overdue = [...this.#overdue.slice(-maxOverdueRounds), round];
      if (!round.isFailover) this.#beginFailover(); // otherwise the failover goes on, unless a late response has ended it
    } catch (/** @type {any} */ error) {
      this.#failing = !isOverloaded(error);
      if (!isTransient(error)) for (const hold of holds) hold.end(error.code, error.details?.message ?? error.message);
      await pause(jitter(Math.min(1000, ttlMs / 20)), undefined, background);
    }
    return false;
  }

  #beginFailover() {
    if (!this.#failing) this.#transport.giveUpConnections();
    this.#failing = true;
  }

  /** Returns the nodes that have no recent keep-alive of a session in progress. Another one would only add load. @param {Hold} hold */
  #failoverRoutes(hold) {
    const since = now() - Math.min(hold.ttlMs / 2, silenceTimeoutMs);
    const recent = this.#overdue.filter(({ sentAt, holds }) => sentAt > since && holds.includes(hold));
    const awaited = new Set(recent.flatMap((round) => [...round.awaited].map(({ key }) => key)));
    const routes = this.#transport.routes();
    const others = routes.filter(({ key }) => !awaited.has(key));
    if (!this.#transport.mayBeBalanced()) return others.length ? others : routes.slice(0, 1);
    return [Object.assign(new Route(routes[0].endpoint), { searches: true }), ...(routes.length > 1 ? others : [])];
  }

  /** Reports whether a node has responded while a session needed the response. @param {Hold[]} holds @param {Round} round */
  async #send(holds, round) {
    const sent = now();
    const number = ++this.#number;
    const body = { sessions: holds.map(({ session }) => ({ session, number })) };
    const timeoutMs = Math.min(holds[0].ttlMs * safeFraction, pollSilenceMs);
    const isNeeded = () => holds.some((hold) => !hold.isOver() && hold.renewedAt < sent);
    const response = await sendKeepAlive(this.#transport, round, body, timeoutMs, isNeeded);
    if (!response) return false;
    this.#failing = false;
    this.#overdue = [];
    this.standby.acknowledge(this.#groups.size > 0);
    const renewed = new Set(response.alive?.map((/** @type {any} */ entry) => entry.session));
    const lost = new Set(response.lost); // the cluster has not extended the time that these holders have to stop
    for (const hold of holds) {
      if (lost.has(hold.session)) this.#monitor.reportGrantEnd(hold);
      else if (renewed.has(hold.session)) this.#extend(hold, sent);
      else this.#monitor.reportSessionEnd(hold);
      if (hold.endReport) this.remove(hold);
    }
    return true;
  }

  /** @param {Hold} hold @param {number} sent When the keep-alive was sent that the cluster has acknowledged. */
  #extend(hold, sent) {
    if (hold.isOver() || sent < hold.renewedAt) return; // a response after the deadline does not bring the lock back
    hold.renewedAt = sent;
    hold.deadline = sent + hold.ttlMs * safeFraction;
    this.#monitor.refreshPoll(hold);
  }

  /** @param {number} ttlMs @param {Set<Hold>} group */
  async #run(ttlMs, group) {
    const tickMs = Math.min(1000, ttlMs / 20); // a longer timer would stand still while the machine is suspended
    const deadlines = setInterval(() => {
      const time = now();
      for (const hold of group) hold.isOver(time); // which ends a hold after its deadline
    }, tickMs).unref();
    while (group.size) {
      const holds = [...group].sort((a, b) => a.deadline - b.deadline);
      const dueMs = holds[0].deadline - ttlMs * (safeFraction - 1 / 3) - now(); // a third of the TTL after the last one was sent
      if (dueMs > 0 && !(this.standby.isNeeded() && ttlMs === Math.min(...this.#groups.keys()))) {
        await pause(Math.min(dueMs, 2 * tickMs), undefined, true);
        continue;
      }
      const batches = [];
      while (holds.length) batches.push(this.renew(holds.splice(0, maxKeepAlives), true));
      await Promise.all(batches);
    }
    clearInterval(deadlines);
    this.#groups.delete(ttlMs);
    if (!this.#groups.size) this.standby.close();
  }
}

// How a holder learns that the cluster has ended its lock.


const pollDelayMs = 100; // for which a holder has no long poll, because most holds are shorter
const pollLingerMs = 1_000; // for which a long poll outlives its hold: the release answers it, which saves the connection
const maxLockPolls = 16; // locks with a long poll; the others are checked in batches, if the client is permitted to
const batchIntervalMs = 1_000; // between the checks of holders without a long poll
const maxSingleProbes = 32; // holders that are checked one by one; more are checked in batches, if the client is permitted to
const maxCompares = 128; // in one transaction, as the cluster allows
const minRepollMs = 3_000; // before a long poll follows a failover: its handshake can wait, since the probe notices a loss too
const maxRepollMs = 12_000;
const yieldMs = 100; // after which a probe that waits for a keep-alive looks again

/**
 * Watches the locks of a client. A long poll reports a loss at once, and holders without one are checked each second. Every
 * 3 s, linearizable reads check that the node has a quorum and that all locks are held, whatever the long polls deliver.
 */
class Monitor {
  /** Resolves with true when the first request of the current probe ends. @type {Promise<boolean> | undefined} */
  probing;
  #transport;
  #limits;
  #expiry;
  #mustYield;
  /** @type {Set<Hold>} */
  #holds = new Set(); // with the waiters
  /** @type {Map<Hold, ReturnType<typeof setTimeout>>} */
  #young = new Map(); // the holders whose long poll is not due yet
  /** @type {Map<Hold, Exchange>} */
  #polls = new Map(); // of holders
  #lockPolls = 0; // how many of these polls are not for elections
  #running = false;
  #mayBatch = true; // the client may check many tokens in one transaction

  /**
   * @param {Transport} transport @param {Limits} limits @param {CredentialExpiry} expiry
   * @param {(dueAt: number) => boolean} mustYield Reports whether a probe must wait for a keep-alive.
   */
  constructor(transport, limits, expiry, mustYield) {
    this.#mustYield = mustYield;
    this.#transport = transport;
    this.#limits = limits;
    this.#expiry = expiry;
  }

  /** @param {Hold} hold */
  add(hold) {
    this.#holds.add(hold);
    if (!this.#running) this.#run();
  }

  /** @param {Hold} hold */
  granted(hold) {
    if (hold.signal.aborted) return;
    const startPoll = () => {
      this.#young.delete(hold);
      this.refreshPoll(hold);
    };
    this.#young.set(hold, setTimeout(startPoll, pollDelayMs).unref());
  }

  /** @param {Hold} hold */
  remove(hold) {
    this.#holds.delete(hold);
    clearTimeout(this.#young.get(hold));
    this.#young.delete(hold);
    const exchange = this.#polls.get(hold);
    if (exchange) setTimeout(() => exchange.abandon(), pollLingerMs).unref();
  }

  /** Ends the long polls that have outlived their holds. */
  abandonPolls() {
    for (const exchange of this.#polls.values()) exchange.abandon();
  }

  /** Moves a long poll to the node that the client's other requests go to. A holder that has none may start one. @param {Hold} hold */
  refreshPoll(hold) {
    this.#transport.movePoll(this.#polls.get(hold) ?? hold.exchange);
    if (!this.#lacksPoll(hold)) return;
    const isLock = hold.kind === "locks";
    if (isLock && this.#mayBatch && this.#lockPolls >= maxLockPolls) return;
    const admitted = this.#limits.tryStartOptionalPoll();
    if (!admitted) return;
    const exchange = new Exchange(undefined, true);
    this.#polls.set(hold, exchange);
    if (isLock) this.#lockPolls++;
    this.#poll(hold, exchange)
      .catch(() => {}) // after an error, the next probe or keep-alive starts it again
      .finally(() => {
        this.#polls.delete(hold);
        if (isLock) this.#lockPolls--;
        this.#limits.endOptionalPoll();
      });
  }

  /** @param {Hold} hold */
  #lacksPoll(hold) {
    return hold.token > 0 && this.#holds.has(hold) && !this.#young.has(hold) && !this.#polls.has(hold);
  }

  /**
   * Reads whether a lock is still held, and ends the hold if not. It throws if no node with a quorum responds.
   * @param {Hold} hold @param {number} timeoutMs
   */
  async verify(hold, timeoutMs) {
    const { token } = hold;
    let held;
    try {
      const { session } = await this.#transport.probe("ShowSession", { session: hold.session }, timeoutMs); // needs no permission
      held = (session[hold.kind] ?? []).includes(hold.name);
    } catch (error) {
      if (isTransient(error)) throw error;
      if (token && hasCodePrefix(error, "SESSION_")) return this.reportSessionEnd(hold);
    }
    if (!token || held) return;
    try {
      await this.#endWithReason(hold, timeoutMs);
    } catch (error) {
      hold.reasonUnknown = isRetryable(error) && !isOverloaded(error);
      throw error;
    } finally {
      if (held === false) hold.end("NOT_HOLDER", "another may hold it"); // also if the request for the reason was rejected
    }
  }

  /**
   * Ends a hold whose session the cluster no longer knows. Before its deadline, only an operator can have ended the session, so the
   * holder gets that operator's name and reason if the history responds quickly.
   * @param {Hold} hold
   */
  reportSessionEnd(hold) {
    return this.#endAfterLookup(hold, "SESSION_OVER", "the cluster has ended the session", async (timeoutMs) => {
      const why = await hold.readOperatorReason(now() + timeoutMs);
      hold.reasonUnknown = false;
      if (why) hold.end("SESSION_OVER", why);
    });
  }

  /** Ends a hold whose grant the cluster has taken away, although its session lives. @param {Hold} hold */
  reportGrantEnd(hold) {
    return this.#endAfterLookup(hold, "NOT_HOLDER", "another may hold it", async (timeoutMs) => {
      await this.#transport.probe(hold.method, hold.request, timeoutMs, hold.signal).catch((error) => {
        if (hasCodePrefix(error, "CLAIM_")) hold.end(error.code, error.details.message);
      });
    });
  }

  /**
   * Ends a hold, unless a short lookup has ended it with a better reason. A poll, a probe and a keep-alive may all notice the end.
   * @param {Hold} hold @param {string} code @param {string} why @param {(timeoutMs: number) => Promise<void>} endWithReason
   */
  #endAfterLookup(hold, code, why, endWithReason) {
    const { releases } = this.#limits;
    const end = async () => {
      this.remove(hold);
      hold.reasonUnknown = !hold.isOver();
      if (hold.token && hold.reasonUnknown && releases.tryEnter()) {
        await endWithReason(Math.min(hold.ttlMs / 6, this.#transport.timeoutMs())).catch(() => {}); // the release asks again
        releases.leave();
      }
      hold.end(code, why);
    };
    hold.endReport ??= end();
    return hold.endReport;
  }

  async #run() {
    this.#running = true;
    let dueMs = batchIntervalMs;
    let probeAt = now() + probeIntervalMs; // when all holds are checked next
    let failures = 0;
    let first = 0; // the index of the hold that such a check begins with
    for (;;) {
      await pause(dueMs, undefined, true);
      const dueAt = now();
      while (this.#mustYield(dueAt)) await pause(yieldMs, undefined, true);
      if (!this.#holds.size) break;
      const began = now();
      const timeoutMs = Math.min(2 * this.#transport.timeoutMs(failures), maxProbeTimeoutMs); // outlasts an election
      try {
        if (began >= probeAt - batchIntervalMs / 2) {
          await this.#probeAll(first, timeoutMs);
          probeAt = began + probeIntervalMs;
        } else if (this.#mayBatch) {
          await this.#verifyUnpolled(timeoutMs);
        }
        dueMs = Math.max(0, began + batchIntervalMs - now());
        failures = 0;
      } catch (error) {
        this.#mayBatch &&= isTransient(error); // a batch needs permission to observe both locks and elections
        probeAt = began;
        failures = isOverloaded(error) ? 0 : failures + 1;
        dueMs = isOverloaded(error) ? probeIntervalMs : retryPauseMs(failures);
        if (isOverloaded(error)) first = Math.floor(Math.random() * this.#holds.size); // so that every holder gets its turn
      }
    }
    this.#running = false;
  }

  /** @param {number} first @param {number} timeoutMs */
  async #probeAll(first, timeoutMs) {
    const all = [...this.#holds];
    const held = [...all.slice(first), ...all.slice(0, first)].filter((hold) => hold.token);
    const verified = this.verify(held[0] ?? all[0], timeoutMs);
    this.probing = Promise.allSettled([verified]).then(() => {
      this.probing = undefined;
      return true;
    });
    await verified;
    for (const hold of this.#holds) this.refreshPoll(hold);
    const size = this.#mayBatch && held.length > maxSingleProbes ? maxCompares : 1;
    for (let i = 1; i < held.length; i += size) await this.#verifyBatch(held.slice(i, i + size), timeoutMs);
    await this.#expiry.check((held[0] ?? all[0]).name).catch(() => {});
  }

  /** @param {number} timeoutMs */
  async #verifyUnpolled(timeoutMs) {
    const holds = [...this.#holds].filter((hold) => this.#lacksPoll(hold));
    for (let i = 0; i < holds.length; i += maxCompares) await this.#verifyBatch(holds.slice(i, i + maxCompares), timeoutMs, 0);
  }

  /**
   * Ends the holds that the cluster has ended. One transaction checks many, and bisection finds the lost ones.
   * @param {Hold[]} holds @param {number} timeoutMs
   * @param {number} [maxSingles] Up to this many holds are checked one by one.
   */
  async #verifyBatch(holds, timeoutMs, maxSingles = 4) {
    const held = holds.filter((hold) => !hold.signal.aborted);
    if (held.length <= maxSingles) {
      for (const hold of held) await this.verify(hold, timeoutMs);
      return;
    }
    const { succeeded } = await this.#transport.probe("Txn", { compares: held.map(heldCompare) }, timeoutMs);
    if (succeeded) return;
    const half = held.length >> 1;
    await this.#verifyBatch(held.slice(0, half), timeoutMs);
    await this.#verifyBatch(held.slice(half), timeoutMs);
  }

  /** Follows a lock with long polls until the holder is no longer among its holders. @param {Hold} hold @param {Exchange} exchange */
  async #poll(hold, exchange) {
    const { signal } = hold;
    while (!signal.aborted) {
      const path = `${pathOf(hold.kind, hold.name)}?after=${hold.revision}`;
      const shown = await this.#transport.poll(path, undefined, pollSilenceMs, exchange).catch((error) => {
        if (isRetryable(error)) return undefined;
        if (!hasCode(error, "LOCK_NOT_FOUND", "NOT_FOUND")) throw error;
        return { lock: {} };
      });
      if (!shown) await pause(minRepollMs + Math.random() * (maxRepollMs - minRepollMs), signal, true);
      if (!shown || signal.aborted) continue;
      /** @type {{ token?: string }[]} */
      const holders = shown.lock ? (shown.lock.holders ?? []) : [shown.election.leader ?? {}];
      if (!holders.some(({ token }) => token === String(hold.token))) return this.#endWithReason(hold, this.#transport.timeoutMs());
      hold.revision = shown.revision;
      await pause(5 * holders.length, signal, true); // many may hold it, and come and go
    }
  }

  /**
   * Repeats the claim, whose response says how it has ended. It throws if no node with a quorum responds.
   * @param {Hold} hold @param {number} timeoutMs
   */
  async #endWithReason(hold, timeoutMs) {
    try {
      await this.#transport.probe(hold.method, hold.request, timeoutMs, hold.signal);
    } catch (/** @type {any} */ error) {
      if (hold.signal.aborted) return;
      if (hasCodePrefix(error, "CLAIM_")) hold.end(error.code, error.details.message);
      else if (hasCodePrefix(error, "SESSION_")) await this.reportSessionEnd(hold);
      else if (isTransient(error)) throw error;
    }
  }
}

// Reports the errors that a call retries, which its caller never sees.


const warningIntervalMs = 30_000; // after which the same cause is reported again

/** Reports a new cause at once, and a lasting cause at a low rate. */
class RetryLog {
  #report;
  #cause = "";
  #reportedAt = -Infinity;

  /** @param {(message: string) => void} report */
  constructor(report) {
    this.#report = report;
  }

  /** @param {string} kind @param {string} name @param {unknown} error @param {string} consequence */
  warn(kind, name, error, consequence) {
    const cause = messageOf(error);
    if (cause === this.#cause && now() - this.#reportedAt < warningIntervalMs) return;
    this.#cause = cause;
    this.#reportedAt = now();
    this.#report(`${kind} ${JSON.stringify(name)}: ${cause}; ${consequence}`);
  }
}

// The parts that the locks, jobs and watches of one client share, and how they are closed.


const closeGraceMs = 1_000; // for which close waits for the functions that run under locks
const debug = debuglog("conch");

/** The private state of a Client. */
class Core {
  /** Until when sessions open without their claims, because a node has rejected the combination. */
  separateClaimsUntil = -Infinity;
  /** When a watch last gave up on a history that did not respond. */
  historyFailedAt = -Infinity;
  /** The holds that were granted, and that the cluster may keep until their release. @type {Set<Hold>} */
  held = new Set();
  /** The waits and acquisitions in progress. @type {Set<Promise<Hold>>} */
  acquisitions = new Set();
  /** The releases and withdrawals in progress. @type {Set<Promise<void>>} */
  releases = new Set();
  /** @type {Set<Promise<unknown>>} */
  #calls = new Set();
  #closing = new AbortController();
  #logger;

  /** @param {string | readonly string[]} [endpoints] @param {ClientOptions} [options] */
  constructor(endpoints, options = {}) {
    const config = new Config(endpoints, options);
    this.#logger = config.logger;
    /** Aborts when the client is closed. */
    this.signal = this.#closing.signal;
    this.limits = new Limits();
    this.transport = new Transport(config, this.limits, (message) => this.log("warn", message));
    this.cleanups = new Cleanups(this.transport, this.signal);
    const expiry = new CredentialExpiry(config, this.transport, (message) => this.warn(message, "CREDENTIAL_EXPIRES"));
    /** @type {Monitor} */
    this.monitor = new Monitor(this.transport, this.limits, expiry, (dueAt) => this.keepAlives.delaysProbe(dueAt));
    this.keepAlives = new KeepAlives(this.transport, this.monitor);
    /** All watches share one rate limit, because they share the credential. */
    this.credentialLog = this.newRetryLog("UNAUTHENTICATED");
  }

  /** Returns a log that writes to the application's logger, or else emits process warnings with a code. @param {string} code */
  newRetryLog(code) {
    return new RetryLog((message) => this.warn(message, code));
  }

  /** Writes a warning to the application's logger, or else emits a process warning. @param {string} message @param {string} code */
  warn(message, code) {
    if (this.#logger) this.log("warn", message);
    else warn(message, code);
  }

  /** @param {"info" | "warn"} level @param {string} message */
  log(level, message) {
    debug("%s", message);
    try {
      this.#logger?.[level](`conch: ${message}`);
    } catch {
      // A faulty logger must not keep a holder from learning of its loss.
    }
  }

  /**
   * Runs a call of the public API, with a signal that also aborts when the client is closed.
   * @template T @param {AbortSignal | undefined} callerSignal @param {(signal: AbortSignal) => Promise<T>} run
   */
  async call(callerSignal, run) {
    this.signal.throwIfAborted();
    const { signal, unlink } = linkSignals(this.signal, callerSignal);
    const running = run(signal);
    this.#calls.add(running);
    try {
      return await running;
    } finally {
      this.#calls.delete(running);
      unlink();
    }
  }

  /** Implements Client.close. */
  async close() {
    this.#closing.abort(new ConchError("CLOSED", "the client is closed"));
    const flushed = keepingProcessAlive(this.cleanups.flush(this.transport.timeoutMs()));
    for (const hold of this.held) {
      hold.end("CLOSED", "the client is closed");
      if (!hold.hasWork) hold.close(); // a lock must not change hands while its function still runs
    }
    await new Promise((resolve) => {
      const timer = setTimeout(resolve, closeGraceMs);
      Promise.allSettled(this.#calls)
        .then(resolve)
        .finally(() => clearTimeout(timer));
    });
    await Promise.allSettled(this.acquisitions); // each starts its withdrawal before it ends
    await Promise.all(this.releases);
    await Promise.all([...closingSessions, flushed]);
    await nextTurn(); // Node emits warnings asynchronously, and the caller may exit at once
    this.monitor.abandonPolls();
    this.keepAlives.standby.close();
    this.transport.closeIdleConnections();
  }
}

// The labels that tell operators who holds a lock.


// The cluster's limits for one request.
const maxLabels = 16;
const maxLabelBytes = 1024;

function userName() {
  try {
    return userInfo().username;
  } catch {
    return ""; // a container may have users without names
  }
}

/** @type {Record<string, string> | undefined} */
let cachedLabels;

/** Returns the labels of this process, which are those of the conch command. */
function processLabels() {
  cachedLabels ??= readProcessLabels();
  return cachedLabels;
}

function readProcessLabels() {
  const all = { host: hostname(), pid: String(process.pid), cmd: basename(process.argv[1] ?? ""), user: userName() };
  const known = Object.entries(all).filter(([, value]) => value);
  return Object.fromEntries(known.map(([key, value]) => [key, Buffer.from(value).subarray(0, 200).toString()]));
}

/**
 * Adds default labels to the labels that the user has given, as far as the cluster's limits allow.
 * @param {Record<string, string>} given @param {Record<string, string>} defaults
 */
function withDefaultLabels(given, defaults) {
  const labels = { ...given };
  let count = Object.keys(labels).length;
  let bytes = Buffer.byteLength(Object.entries(labels).flat().join(""));
  for (const [key, value] of Object.entries(defaults)) {
    const size = Buffer.byteLength(key + value);
    if (key in labels || count >= maxLabels || bytes + size > maxLabelBytes) continue;
    labels[key] = value;
    count++;
    bytes += size;
  }
  return labels;
}

/** Rejects labels that JSON would drop or change, such as a Map. @param {string} name @param {Record<string, string>} labels */
function checkLabels(name, labels) {
  if (!labels || typeof labels !== "object" || Symbol.iterator in labels || Object.values(labels).some((v) => typeof v !== "string")) {
    throw new TypeError(`${name}: labels must be a plain object whose values are strings`);
  }
}

// The handle that a caller gets for a lock or a leadership.


/** One acquisition of a lock or a leadership. It has a session of its own. A lost or released claim is never held again. */
class Claim {
  #hold;
  #lossReported = false; // the caller has got the error Lost

  /** @internal @param {Hold} hold */
  constructor(hold) {
    this.#hold = hold;
    /** The name of the lock or the election. With the option or, it is the lock that was granted. */
    this.name = hold.name;
    /** The fencing token. It is larger than the tokens of all earlier holders. */
    this.token = hold.token;
    /** The names of all locks that were acquired together. */
    this.names = [...hold.names];
    /** The number of leaders that the election has had, including this one; 0 for a lock. */
    this.term = hold.term;
    /** How the previous holder or leader ended; undefined if none is known. */
    this.predecessor = hold.predecessor;
  }

  /** The session that holds the lock, under which operators see this process. */
  get session() {
    return this.#hold.session;
  }

  /**
   * Aborts once another client may hold the lock. The reason is the error Lost.
   * @returns {AbortSignal}
   */
  get signal() {
    return this.#hold.signal;
  }

  /** Returns for how long the lock is safe without another keep-alive; 0 if it is lost. */
  remainingMs() {
    return this.#hold.remainingMs();
  }

  /** Throws Lost if another client may hold the lock. */
  check() {
    this.#lossReported = this.#hold.isOver();
    this.signal.throwIfAborted();
  }

  /**
   * Sets a key if the lock is still held, which the cluster checks. Otherwise it throws Lost.
   * @param {string} key @param {string} value
   * @param {{ temporary?: boolean }} [options] A temporary key is deleted when the lock is released or lost.
   * @returns {Promise<void>}
   */
  async put(key, value, options = {}) {
    checkString("the key", key);
    checkString(`${key}: the value`, value);
    const { temporary = false } = readOptions(key, options, { temporary: "boolean" });
    this.#hold.hasTemporaryKeys ||= temporary;
    await this.#notingLoss(this.#hold.writeKey(key, { put: { key, value, session: temporary ? this.session : "0" } }));
  }

  /**
   * Sets the value of a leader or of an exclusive lock. The next holder finds the last value in its predecessor.
   * @param {string} value
   * @returns {Promise<void>}
   */
  async setValue(value) {
    const hold = this.#hold;
    const isLock = hold.kind === "locks";
    checkString(`${hold.name}: the value`, value);
    if (isLock && hold.fields.items[0].mode !== "EXCLUSIVE") throw invalid(hold.name, "only an exclusive lock can have a value");
    hold.needsRelease = true; // so that the next holder can tell a finished predecessor from a failed one
    await this.#notingLoss(hold.write("Proclaim", { name: hold.name, token: hold.token, value, ...(isLock && { lock: true }) }));
  }

  /**
   * Returns the waiting candidates of the election, next first.
   * @returns {Promise<Candidate[]>}
   */
  async candidates() {
    const { core, kind, name } = this.#hold;
    if (kind !== "elections") throw invalid(name, "candidates() requires an election, but this is a lock");
    const { election } = await core.transport.request("ShowElection", { name }).catch(allowNotFound);
    return (election?.candidates ?? []).map((/** @type {any} */ candidate) => {
      const { session, priority = 0, labels = {} } = candidate;
      return { session, value: lossyValue(candidate), priority, labels };
    });
  }

  /**
   * Passes the leadership to a waiting candidate, or its session. Stop the leader's work first. If that candidate is not
   * waiting, this throws a ConchError with the code NOT_FOUND, and the caller remains the leader.
   * @param {Candidate | string} to
   * @returns {Promise<void>}
   */
  async transfer(to) {
    const hold = this.#hold;
    if (hold.kind !== "elections") throw invalid(hold.name, "transfer() requires an election, but this is a lock");
    const session = typeof to === "string" ? to : to?.session;
    if (!session) throw invalid(hold.name, "the candidate is missing: pass an element of candidates(), or its session");
    hold.transferring = true;
    try {
      await this.#notingLoss(hold.write("Transfer", { name: hold.name, token: hold.token, to: session }));
    } catch (error) {
      hold.transferring = false;
      if (isRetryable(error)) hold.end("NOT_HOLDER", "the outcome of the transfer is unknown, so another candidate may lead");
      throw error;
    }
    hold.needsRelease = false;
    await hold.close();
  }

  /**
   * Releases the lock. It throws Lost if the lock was lost and no call has thrown that yet. A second call does nothing.
   * Call it after a loss too, once the work has stopped. The next holder otherwise waits for the TTL and the lock delay.
   */
  release = async () => {
    try {
      if (this.#hold.endReport) await this.#hold.endReport;
      if (!this.#hold.released && !this.#lossReported) this.check();
    } finally {
      await this.#hold.close();
    }
  };

  /** Releases the lock at the end of a block with await using. */
  [Symbol.asyncDispose]() {
    return this.release();
  }

  /** @param {Promise<unknown>} write */
  async #notingLoss(write) {
    try {
      await write;
    } catch (error) {
      this.#lossReported ||= error === this.signal.reason;
      throw error;
    }
  }
}

/**
 * Runs work under a granted hold, and releases the hold. It throws Lost if the work was not protected until its end, even if the work
 * has failed too.
 * @template T @param {Hold} hold @param {(claim: Claim) => T} work
 */
async function runWhileHeld(hold, work) {
  hold.hasWork = true;
  try {
    hold.check();
    const result = await keepingProcessAlive(work(new Claim(hold)));
    if (hold.endReport) await hold.endReport;
    if (!hold.released) hold.check();
    return result;
  } catch (error) {
    if (hold.endReport) await hold.endReport;
    throw !hold.released && hold.isOver() ? hold.lossInsteadOf(error) : error;
  } finally {
    await hold.close();
  }
}

// The options of locks and elections.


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

/** The checked options of one call of lock or elect. */
class ClaimOptions {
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
    /** The locks that the caller holds while it waits. */
    this.under = (options.under ?? []).filter((claim) => claim.remainingMs() > 0);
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
  for (const each of names) pathOf(kind, each); // which checks the name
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
function checkWholeNumbers(name, numbers) {
  for (const [option, count = 0] of Object.entries(numbers)) {
    if (Number.isInteger(count)) continue;
    throw invalid(name, `${option} must be a whole number, got ${typeof count === "number" ? count : JSON.stringify(count)}`);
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

// Acquiring a lock or a leadership: opening the session, and waiting for the grant.


const maxWaitMs = 31_536_000_000; // a year, which is the cluster's limit
const separateClaimsMs = 60_000; // for which sessions open without their claims, after a node has rejected the combination

/**
 * Returns a granted hold. After an error, the request is withdrawn. A caller without a timeout outlasts an outage: if its
 * session expires, it queues again with a new session.
 * @param {Core} core @param {ClaimOptions} options @param {AbortSignal} signal Ends the waiting.
 */
async function acquire(core, options, signal) {
  const acquisition = acquireThroughOutages(core, options, signal);
  core.acquisitions.add(acquisition);
  try {
    return await acquisition;
  } finally {
    core.acquisitions.delete(acquisition);
  }
}

/** @param {Core} core @param {ClaimOptions} options @param {AbortSignal} signal */
async function acquireThroughOutages(core, options, signal) {
  let hasWaited = false; // until then an unreachable cluster is an error, because the endpoints may be wrong
  for (;;) {
    const hold = new Hold(core, options);
    const acquisition = new Acquisition(hold, options.waitMs);
    const unsubscribe = onAbort(signal, () => hold.end("NOT_HOLDER", "the wait was aborted"));
    try {
      await acquisition.run();
      hold.check(); // the signal may have aborted at the moment of the grant
      core.held.add(hold);
      return hold;
    } catch (error) {
      hasWaited ||= acquisition.hasWaited;
      // The cluster ends a session before its deadline only if an operator says so.
      const outage = isRetryable(error) || (now() >= hold.deadline && (error instanceof Lost || hasCodePrefix(error, "SESSION_")));
      const again = outage && hasWaited && options.waitMs === undefined && options.under.every((claim) => claim.remainingMs() > 0);
      if (!again || signal.aborted) throw await giveUp(hold, error, signal);
      core.log("info", `${messageOf(error)}; requesting ${JSON.stringify(hold.name)} again when the cluster is back`);
      await awaitWithdrawal(hold, signal);
    } finally {
      unsubscribe();
    }
  }
}

/** Withdraws a request, and returns the error for its caller. @param {Hold} hold @param {unknown} error @param {AbortSignal} signal */
async function giveUp(hold, error, signal) {
  const withdrawn = hold.withdraw(isRetryable(error));
  if (signal.aborted) {
    withdrawn.then(() => {
      // A request without a session blocks others for at most the default TTL, so only close reports it.
      if (hold.leftBehind || (hold.withdrawalPending && hold.core.signal.aborted)) warn(hold.describeLeftBehind());
    });
    return signal.reason;
  }
  await withdrawn;
  if (hold.leftBehind && error instanceof ConchError) {
    error.message = error.message.replace(/(?= \(\w+\)$)/, () => `; ${hold.describeLeftBehind()}`);
  }
  return error;
}

/**
 * Withdraws a request, and waits until the cluster is back. A new request would otherwise queue behind the old one.
 * @param {Hold} hold @param {AbortSignal} signal
 */
async function awaitWithdrawal(hold, signal) {
  try {
    await hold.withdraw(true);
    do await pause(retryPauseMs(1), signal);
    while (hold.core.cleanups.has(hold));
  } catch (error) {
    throw await giveUp(hold, error, signal);
  }
}

/** @param {Record<string, any> | undefined} message @returns {Predecessor | undefined} */
function parsePredecessor(message) {
  if (!message?.ended) return undefined;
  const { token = 0, session = "", reason = "", by = "", byIdentity = "" } = message;
  const ended = String(message.ended).replace("END_", "").toLowerCase();
  return { token: Number(token), session, ended, value: lossyValue(message), reason, by, byIdentity };
}

/** The steps from the request of a hold to its grant. */
class Acquisition {
  /** The request has had a session, or a place in the client's queue. */
  hasWaited = false;
  #hold;
  #core;
  #waitMs;
  #waitDeadline;
  #sentAt = 0; // when the claim was last sent

  /** @param {Hold} hold @param {number} [waitMs] */
  constructor(hold, waitMs) {
    this.#hold = hold;
    this.#core = hold.core;
    this.#waitMs = waitMs;
    this.#waitDeadline = now() + (waitMs ?? Infinity);
  }

  async run() {
    const hold = this.#hold;
    const { fields } = hold;
    const { admission } = this.#core.limits;
    // Claims with the same key are granted in order.
    const queue = JSON.stringify([hold.kind, fields.items ?? hold.name, fields.any, fields.under, fields.priority, fields.preempt]);
    this.hasWaited = admission.full(queue);
    // After a timeout in the client's queue, the cluster still has the last word.
    const admitted = this.#waitMs !== 0 && (await admission.enter(queue, hold.signal, this.#waitMs ?? Infinity));
    let grant;
    try {
      grant = (await this.#open()) ?? (await this.#waitForGrant(this.#waitMs === 0));
    } finally {
      if (admitted) admission.leave(queue);
    }
    if (fields.atMostMs) await this.#startMaxHold(Number(grant.atMostMs));
    hold.names = fields.any ? grant.names : (fields.items ?? [fields]).map((/** @type {any} */ item) => item.name);
    hold.name = hold.names[0];
    hold.term = Number(grant.term ?? 0);
    hold.predecessor = parsePredecessor(grant.predecessor);
    hold.needsRelease = Boolean(fields.lockDelayMs || fields.atLeastMs);
    hold.revision = grant.revision;
    hold.token = Number(grant.token);
    this.#core.monitor.granted(hold);
  }

  /** Returns the claim without its session, and with the part of the wait that is left. */
  #claimRequest(tryOnly = this.#waitMs === 0) {
    const { fields } = this.#hold;
    const limited = this.#waitMs && !tryOnly;
    const wait = limited ? { waitMs: Math.min(Math.max(1, Math.ceil(this.#waitDeadline - now())), maxWaitMs) } : { try: tryOnly };
    return { ...fields, ...wait, labels: withDefaultLabels(fields.labels, processLabels()) };
  }

  /** Returns the claim as the next request of its session. @param {boolean} [tryOnly] */
  #numberedClaim(tryOnly) {
    return { ...this.#claimRequest(tryOnly), session: this.#hold.session, sequence: this.#hold.nextSequence() };
  }

  /** Opens the session, and sends the claim along. Returns the grant, or undefined if the claim is queued or has not been made. */
  async #open() {
    const hold = this.#hold;
    const { keepAlives, limits, monitor } = this.#core;
    const response = await this.#openWithClaim();
    const claim = response[hold.method.toLowerCase()];
    hold.session = response.session;
    this.hasWaited = true;
    if (claim) hold.request = this.#numberedClaim();
    else if (response.claimError?.code === "HELD") throw this.#notGranted(heldDetails(response.claimError));
    // Otherwise the claim is sent by itself with the same sequence number, and gets its result or its cached error.
    hold.deadline = this.#sentAt + hold.ttlMs * safeFraction; // an earlier attempt may have opened the session
    if (now() - this.#sentAt > hold.ttlMs / 3) {
      const unconfirmed = now() + hold.ttlMs;
      hold.deadline = unconfirmed; // until a keep-alive tells
      while (hold.deadline === unconfirmed && !hold.isOver()) await limits.requests.run(() => keepAlives.renew([hold], false), hold.signal);
    }
    hold.check();
    keepAlives.add(hold);
    monitor.add(hold);
    return claim?.token ? claim : undefined;
  }

  /** Returns the response to OpenSession. If a node rejects the claim in that request, as when the clocks differ, it is left out. */
  async #openWithClaim() {
    const hold = this.#hold;
    // With the nonce, a repeated request opens one session. randomUUID is cheaper than randomBytes, because it caches entropy.
    const nonceBase64 = Buffer.from(randomUUID().replaceAll("-", ""), "hex").toString("base64");
    const body = { nonceBase64, ttlMs: Math.round(hold.sessionTtlMs), labels: processLabels() };
    hold.plainOpenRequest = body;
    // Without a response, a claim in this request cannot be cancelled. So it must not block others for long, or depose a leader.
    const lasting = hold.ttlMs > defaultTtlMs || hold.fields.atLeastMs || hold.fields.preempt;
    if (lasting || now() < this.#core.separateClaimsUntil) return this.#sendOpen(() => body);
    try {
      return await this.#sendOpen(() => {
        hold.openRequest ??= { ...body, createdUnixMs: Date.now() };
        return { ...hold.openRequest, [hold.method.toLowerCase()]: this.#claimRequest() };
      });
    } catch (error) {
      hold.signal.throwIfAborted();
      if (!isRetryable(error)) hold.openRequest = undefined; // otherwise the cluster may still grant the claim
      if (!hasCode(error, "NOT_ENABLED", "INVALID_ARGUMENT", "SESSION_NOT_FOUND")) throw error;
      if (hasCode(error, "SESSION_NOT_FOUND")) {
        // An earlier attempt may have acquired the lock in a session that has since ended.
        this.#core.log("info", `the new session has ended, or the clocks differ; requesting ${JSON.stringify(hold.name)} again`);
      }
    }
    const response = await this.#sendOpen(() => body);
    this.#core.separateClaimsUntil = now() + separateClaimsMs;
    return response;
  }

  /** @param {() => object} body */
  async #sendOpen(body) {
    const timedBody = () => {
      this.#sentAt ||= now();
      return body();
    };
    const timeoutMs = Math.min(leaderlessTimeoutMs, Math.max(silenceTimeoutMs, this.#waitMs ?? Infinity));
    const onSend = () => {
      this.#hold.wasSent = true;
    };
    const send = () => this.#core.transport.request("OpenSession", timedBody, { timeoutMs, signal: this.#hold.signal, onSend });
    const closing = [...closingSessions];
    try {
      return await send();
    } catch (error) {
      if (!hasCode(error, "LIMIT_REACHED") || !closing.length) throw error;
    }
    await Promise.all(closing); // their sessions may be what fills the quota
    return send();
  }

  /** Sends the claim until it is decided, and returns the grant. @param {boolean} tryOnly @returns {Promise<any>} */
  async #waitForGrant(tryOnly) {
    const hold = this.#hold;
    const { requests, waiters } = this.#core.limits;
    const send = () => {
      hold.request ??= this.#numberedClaim(tryOnly);
      return this.#sendClaim(hold.request);
    };
    let grant;
    // A free lock needs no long poll.
    if (!tryOnly && waiters.full() && !hold.request) {
      grant = await this.#waitForGrant(true).catch((error) => {
        if (!(error instanceof NotGranted)) throw error;
      });
    }
    for (let first = true; !grant; first = false) {
      const leftMs = tryOnly ? 0 : this.#waitDeadline - now();
      if (leftMs <= 0) {
        grant = await requests.run(send, hold.signal); // the node responds at once
        continue;
      }
      const admitted = await waiters.enter("", hold.signal, leftMs, first);
      if (admitted) grant = await send().finally(() => waiters.leave());
    }
    return grant;
  }

  /** Sends the claim once. undefined: it is not decided, and keeps its place. @param {{ try?: boolean }} request */
  async #sendClaim(request) {
    const hold = this.#hold;
    const { limits, transport } = this.#core;
    hold.check();
    this.#sentAt = now();
    try {
      if (request.try) return await transport.retryUntil(hold.method, request, hold.deadline, hold.signal);
      // The connection may be dead, so ask again now and then, and sooner if other waiters need a connection.
      const timeoutMs = (Math.min(maxProbeTimeoutMs, hold.ttlMs / 2) * maxPolls) / (maxPolls + limits.waiters.waiting);
      return await transport.poll(hold.method, request, Math.max(timeoutMs, 250 + 2 * transport.latencyMs), hold.exchange);
    } catch (/** @type {any} */ error) {
      if (isRetryable(error)) return pause(transport.backoffMs(error), hold.signal);
      if (hasCode(error, "HELD", "WAIT_TIMED_OUT", "DEADLOCK")) hold.request = undefined;
      throw hasCode(error, "HELD", "WAIT_TIMED_OUT") ? this.#notGranted(error.details) : error;
    }
  }

  /** @param {Record<string, any>} details */
  #notGranted(details) {
    return new NotGranted(details.code, `${this.#hold.name}: ${describeRejection(details)}`, details);
  }

  /** Sets when atMostMs ends the hold. The time counts from sending the request, so the holder stops first. @param {number} leftMs */
  async #startMaxHold(leftMs) {
    const hold = this.#hold;
    const { limits, transport } = this.#core;
    let deadline = this.#sentAt + leftMs;
    // If the request has waited in the queue, get a fresh figure.
    if (now() - this.#sentAt > leftMs / 20) {
      const sent = now();
      const repeatClaim = () => transport.retryUntil(hold.method, hold.request ?? {}, hold.deadline, hold.signal);
      const { atMostMs = 0 } = await limits.requests.run(repeatClaim, hold.signal).catch((error) => {
        throw hasCodePrefix(error, "CLAIM_") ? new Lost(error.code, `${hold.name}: ${error.details.message}`, error.details) : error;
      });
      deadline = Math.max(deadline, sent + Number(atMostMs));
    }
    hold.endAt(deadline - clockErrorMs);
  }
}

// A singleton worker: it runs while this process leads, and campaigns again after a loss.


// The pause between campaigns doubles as long as the terms are short.
const minCampaignPauseMs = 100;
const maxCampaignPauseMs = 15_000;
const longTermMs = 30_000;

/** Reports whether another campaign would fail with the same error. @param {unknown} error */
function isPermanent(error) {
  if (!(error instanceof ConchError) || error instanceof NotGranted) return true;
  return hasCode(error, "INVALID_ARGUMENT", "AGING_MISMATCH", "CELL_NOT_FOUND");
}

/**
 * Runs work as the leader, and resigns. It returns the result of work if this process led until the end, and otherwise the error.
 * @param {Hold} hold @param {(leader: Claim, signal: AbortSignal) => unknown} work @param {AbortSignal} stop
 * @returns {Promise<{ value: unknown } | { error: unknown, wasLost?: boolean }>}
 */
async function runTerm(hold, work, stop) {
  const { signal, unlink } = linkSignals(hold.signal, stop);
  try {
    return await runWhileHeld(hold, async (leader) => {
      const [outcome] = await Promise.allSettled([reportingOutcome(hold, () => work(leader, signal), stop)]);
      await hold.endReport;
      if (hold.isOver()) return { error: hold.signal.reason, wasLost: true }; // an error of work is then only a consequence
      return outcome.status === "fulfilled" ? { value: outcome.value } : { error: outcome.reason };
    });
  } catch (error) {
    return { error, wasLost: error instanceof Lost };
  } finally {
    unlink();
  }
}

/**
 * Implements Client.lead.
 * @param {Core} core @param {string} name @param {unknown[]} rest The arguments after the name.
 * @returns {Promise<any>}
 */
async function runLead(core, name, rest) {
  const { options, work } = splitArguments(name, rest);
  const checked = new ClaimOptions("elections", name, options);
  if (!work) throw new TypeError(`${name}: lead needs the function that the leader runs as its last argument`);
  const retryLog = core.newRetryLog("CAMPAIGNING_AGAIN");
  return core.call(checked.signal, async (signal) => {
    for (let pauseMs = minCampaignPauseMs; ; pauseMs = Math.min(2 * pauseMs, maxCampaignPauseMs)) {
      let outcome;
      try {
        const hold = await acquire(core, checked, signal);
        const electedAt = now();
        outcome = await runTerm(hold, work, signal);
        if (now() - electedAt >= longTermMs) pauseMs = minCampaignPauseMs;
      } catch (error) {
        if (isPermanent(error)) throw error;
        outcome = { error, wasLost: error instanceof Lost };
      }
      signal.throwIfAborted();
      if ("value" in outcome) return outcome.value;
      const { error, wasLost } = outcome;
      if (wasLost) core.log("info", `election ${JSON.stringify(name)}: ${messageOf(error)}; campaigning again`);
      else retryLog.warn("election", name, error, "campaigning again");
      await pause(jitter(pauseMs), signal);
    }
  });
}

// How a call of once acquires its job's lock.


const checkIntervalMs = 1000; // between two looks at the job while a call is queued

/** @param {Core} core @param {ClaimOptions} options @param {AbortSignal} signal */
async function lockJob(core, options, signal) {
  const lock = await acquire(core, options, signal);
  lock.hasWork = true;
  lock.needsRelease = true;
  return lock;
}

/**
 * Is lockJob, but leaves the queue once findSkip returns a value, because the call has nothing to run any more. An error of findSkip is
 * ignored: the call keeps its place, and looks at the job again once it has the lock.
 * @template T
 * @param {Core} core @param {ClaimOptions} options @param {AbortSignal} signal
 * @param {(signal: AbortSignal) => Promise<T | undefined>} findSkip
 * @returns {Promise<{ lock: Hold, skip?: undefined } | { lock?: undefined, skip: T }>}
 */
async function lockJobUnless(core, options, signal, findSkip) {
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

// How a call of once stores and reports its outcome.


const maxWriteAttempts = 10; // while operators keep changing a record

/**
 * Writes a job's record, and returns its new revision. undefined: the record has changed since it was read, because conch once
 * pause and rm do not take the lock.
 * @param {Hold} lock @param {{ value?: string, valueBase64?: string }} record @param {string} revision At which it was last changed.
 * @returns {Promise<string | undefined>}
 */
async function writeRecord(lock, record, revision) {
  const key = `once/${lock.name}`;
  const txn = { compares: [{ target: "MOD", key, number: revision }], success: [{ put: { key, ...record } }] };
  const response = await lock.writeKey(key, { txn });
  return response.results[0].txn.succeeded ? response.revision : undefined;
}

/** @param {string} name */
function recordConflictError(name) {
  const problem = `key once/${name} changed during each of ${maxWriteAttempts} attempts to record the run`;
  return new ConchError("UNAVAILABLE", `${problem}: stop what writes it`);
}

/** @param {string} name @param {ConchError} error */
function warnNotRecorded(name, error) {
  const problem = `job ${JSON.stringify(name)} finished, but its result could not be recorded, so the run counts as lost`;
  warn(`${problem}: ${error.message}`, error.code);
}

/** @param {string} name @param {number} aheadMs How far this machine's clock is ahead of the cluster's clock. @param {boolean} ran */
function clockSkewError(name, aheadMs, ran) {
  const seconds = Math.floor(Math.abs(aheadMs) / 1000);
  const problem = `this machine's clock is ${seconds} s ${aheadMs > 0 ? "ahead of" : "behind"} the cluster's clock`;
  const effect = `the call counted for another period; the job ${ran ? "ran" : "was skipped"}`;
  return new ConchError("CLOCK_SKEW", `${name}: ${problem}, so ${effect}: correct the clock that is wrong`, { ran });
}

// Converts the schedule of a once-per-period job to the fields of PlanRun.


const hourMs = 3_600_000;
const maxEveryMs = 366 * 24 * hourMs;
const maxAttempts = 2 ** 30; // as the cluster allows

/** Returns the usual name of a time zone, or of this machine's zone, if Intl knows one. @param {string} [timeZone] */
function resolveZoneName(timeZone) {
  try {
    const name = new Intl.DateTimeFormat("en-US", { timeZone }).resolvedOptions().timeZone;
    return /^([A-Z]+|[A-Za-z]+\/.+)$/.test(name) && name !== "Etc/Unknown" ? name : undefined;
  } catch {
    return undefined; // the cluster may still know the zone
  }
}

/**
 * Returns the name of this machine's zone, unless Date has other offsets. Intl reads TZ=PST as Los Angeles, but the clock shows UTC.
 */
function machineZoneName() {
  const timeZone = resolveZoneName();
  const format = new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" });
  const agrees = [Date.now(), Date.now() + maxEveryMs / 2].every(
    (t) => (parseOffsetMinutes(format.format(t).split("GMT")[1]) ?? 0) === -new Date(t).getTimezoneOffset(),
  );
  return agrees ? timeZone : undefined;
}

/** Returns the name of the time zone that conch once --cron would use on this machine. @param {string} name */
function defaultCronZone(name) {
  if (process.env.CRON_TZ) return process.env.CRON_TZ;
  const variable = process.env.TZ?.replace(/^:/, "").replace(/^\/.*zoneinfo\//, "");
  if (variable === "" || variable === "UTC0") return "UTC";
  if (variable && !variable.startsWith("/")) return variable;
  const { timeZone } = new Intl.DateTimeFormat().resolvedOptions();
  if (timeZone && timeZone !== "Etc/Unknown") return timeZone;
  throw invalid(name, "this machine's time zone has no name, which cron needs: set timeZone, such as Europe/Rome");
}

/**
 * Returns the fields for an offset from UTC. The cluster has a zone for each whole hour. The rest of the offset moves atMs, which
 * yields the same periods.
 * @param {number} atMs @param {number} offsetMinutes
 */
function offsetFields(atMs, offsetMinutes) {
  const atUtcMs = atMs - offsetMinutes * 60_000;
  const hours = Math.max(Math.floor(offsetMinutes / 60), Math.ceil(-atUtcMs / hourMs));
  const tz = hours ? `Etc/GMT${hours > 0 ? "-" : "+"}${Math.abs(hours)}` : "UTC"; // these names have the opposite sign
  return { atMs: atUtcMs + hours * hourMs, tz };
}

/** @param {string} name @param {Partial<OnceOptions>} options */
function periodFields(name, { everyMs = NaN, at = "00:00", timeZone }) {
  if (!(Number.isInteger(everyMs) && everyMs >= 1000 && everyMs <= maxEveryMs)) {
    throw invalid(name, `everyMs must be a whole number of milliseconds between 1 s and 366 days, got ${everyMs}`);
  }
  const [, hours, minutes] = /^([01]?\d|2[0-3]):([0-5]\d)$/.exec(at) ?? [];
  if (!hours) throw invalid(name, `at must be a time of day such as 02:30, got ${JSON.stringify(at)}`);
  const atMs = Number(hours) * hourMs + Number(minutes) * 60_000;
  const offsetMinutes = timeZone && parseOffsetMinutes(timeZone);
  const hasOffset = typeof offsetMinutes === "number";
  if (everyMs <= hourMs && (hasOffset || !timeZone)) return { everyMs, atMs, tz: "UTC" }; // such periods ignore the time zone
  if (hasOffset) return { everyMs, ...offsetFields(atMs, offsetMinutes) };
  const tz = timeZone ? (resolveZoneName(timeZone) ?? timeZone) : machineZoneName();
  return tz ? { everyMs, atMs, tz } : { everyMs, ...offsetFields(atMs, -new Date().getTimezoneOffset()) };
}

/** Returns undefined unless the text is an offset such as +05:30. @param {string} text */
function parseOffsetMinutes(text) {
  const [, sign, hours, minutes = 0] = /^([+-])(\d\d)(?::?([0-5]\d))?$/.exec(text) ?? [];
  return sign ? (sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) : undefined;
}

/** Checks the options, and returns them as fields of PlanRun. @param {string} name @param {Partial<OnceOptions & CronOptions>} options */
function scheduleFields(name, options) {
  const { cron, everyMs, at, timeZone, graceMs, attempts, retry } = options;
  if (graceMs !== undefined && !(graceMs >= 1000 && graceMs <= maxEveryMs)) {
    throw invalid(name, `graceMs must be between 1 s and 366 days, got ${graceMs}`);
  }
  if (attempts !== undefined && !(Number.isInteger(attempts) && attempts >= 1 && attempts <= maxAttempts)) {
    throw invalid(name, `attempts must be a whole number between 1 and ${maxAttempts}, got ${attempts}`);
  }
  if (cron && (everyMs ?? at) !== undefined) throw invalid(name, "cron defines the whole schedule: remove everyMs and at");
  if (cron === "") throw invalid(name, "cron is empty: give an expression such as 30 2 * * *");
  if (timeZone !== undefined && !(timeZone && typeof timeZone === "string")) {
    throw invalid(name, `unknown time zone ${JSON.stringify(timeZone)}: use a name such as Europe/Rome`);
  }
  const periods = cron ? { cron, tz: timeZone ?? defaultCronZone(name) } : periodFields(name, options);
  return { ...periods, graceMs: graceMs && Math.ceil(graceMs), attempts, retry };
}

// One call of a once-per-period job. The cluster plans its steps, with the request PlanRun.


const onceOptionTypes = {
  cron: "string",
  graceMs: "number",
  attempts: "number",
  retry: "boolean",
  signal: "AbortSignal",
  // scheduleFields and ClaimOptions check these options.
  everyMs: "any",
  at: "any",
  timeZone: "any",
  ttlMs: "any",
  labels: "any",
  lockDelayMs: "any",
  atMostMs: "any",
};

/** @param {Record<string, any>} run A run in a plan. @returns {JobRun} */
function jobRun({ beginUnixMs, endUnixMs, startedUnixMs, attempt = 0, missed = 0, host = "", exited, exitCode = 0 }) {
  const [begin, end, started] = [beginUnixMs, endUnixMs, startedUnixMs].map((ms) => new Date(Number(ms ?? 0)));
  return { begin, end, attempt, missed, host, started, exit: exited ? exitCode : undefined };
}

/** One call of once. docs/wire-protocol.md has its steps. */
class JobCall {
  #core;
  #name;
  #retryLog;
  #fields; // of every PlanRun request
  #retries;
  #lockOptions;
  #signal; // ends waits and retries
  #state = ""; // of the last plan that was carried out
  /** @type {{ error: unknown } | undefined} */
  #failure; // of this call's last attempt

  /** @param {Core} core @param {string} name @param {Partial<OnceOptions & CronOptions>} options @param {AbortSignal} signal */
  constructor(core, name, options, signal) {
    const { cron, everyMs = 0, retry, attempts, ttlMs, labels = {}, lockDelayMs, atMostMs } = options;
    checkLabels(name, labels);
    const { host, user } = { ...processLabels(), ...labels };
    this.#core = core;
    this.#retryLog = core.newRetryLog("ATTEMPT_FAILED");
    this.#name = name;
    this.#fields = { name, host, user, ...scheduleFields(name, options) };
    this.#retries = Boolean(retry || attempts);
    // By the label once, conch once tells other calls of a job from ordinary waiters.
    this.#lockOptions = { ttlMs, labels: withDefaultLabels(labels, { once: cron ? "cron" : `${everyMs / 1000}s` }), lockDelayMs, atMostMs };
    this.#signal = signal;
  }

  /** @param {(lock: Claim, run: JobRun) => unknown} job @returns {Promise<JobResult<any>>} */
  async call(job) {
    let lock = await this.#lock(0).catch((error) => {
      if (!(error instanceof NotGranted)) throw error;
      return undefined;
    });
    for (;;) {
      let plan;
      try {
        plan = await this.#planStart(lock);
        if (lock && plan?.action === "RUN") {
          const { result, next } = await keepingProcessAlive(this.#run(lock, plan, job));
          if (result) return result;
          plan = next;
        }
      } finally {
        await lock?.close(); // a lost lock is reported as the failure of the attempt
      }
      plan ??= await this.#plan(undefined, {}, this.#signal);
      if (plan.action !== "WAIT") return this.#skipped(plan);
      await pause(Number(plan.delayMs ?? 0), this.#signal);
      const waited = await this.#waitForLock(Number(plan.waitMs ?? 0));
      if (!waited.lock) return this.#skipped(waited.skip);
      lock = waited.lock;
    }
  }

  /** @param {number} waitMs */
  #claimOptions(waitMs) {
    return new ClaimOptions("locks", this.#name, { ...this.#lockOptions, waitMs });
  }

  /** @param {number} waitMs */
  async #lock(waitMs) {
    return lockJob(this.#core, this.#claimOptions(waitMs), this.#signal);
  }

  /**
   * Waits for the lock, or for a plan that ends the call. After a failure of its own, the call needs the result of the next run.
   * @param {number} waitMs
   */
  async #waitForLock(waitMs) {
    if (this.#failure) return { lock: await this.#lock(waitMs) };
    return lockJobUnless(this.#core, this.#claimOptions(waitMs), this.#signal, async (signal) => {
      const plan = await this.#plan(undefined, {}, signal);
      return plan.action === "WAIT" ? undefined : plan;
    });
  }

  /** Returns the next step. undefined: the lock was lost, and the call may try again. @param {Hold | undefined} lock */
  async #planStart(lock) {
    try {
      return await this.#plan(lock, {}, this.#signal);
    } catch (error) {
      if (!(error instanceof Lost)) throw error;
      this.#fail(error);
      return undefined;
    }
  }

  /**
   * Runs the job, and records its end. It returns the result of a success. After a failure, it returns the next step if that is known.
   * @param {Hold} lock @param {Record<string, any>} plan @param {(lock: Claim, run: JobRun) => unknown} job
   * @returns {Promise<{ result?: JobResult<unknown>, next?: Record<string, any> }>}
   */
  async #run(lock, plan, job) {
    const began = performance.now();
    const [outcome] = await Promise.allSettled([(async () => job(new Claim(lock), jobRun(plan.run)))()]);
    const end = { ended: true, exitCode: outcome.status === "fulfilled" ? 0 : 1, durationMs: Math.floor(performance.now() - began) };
    await lock.endReport;
    const held = lock.remainingMs() > 0;
    if (outcome.status === "rejected" && !held && !lock.released) outcome.reason = lock.lossInsteadOf(outcome.reason);
    let next, recordError;
    try {
      if (held) next = await this.#plan(lock, end); // an aborted job is recorded too
    } catch (/** @type {any} */ error) {
      recordError = error;
      warnNotRecorded(this.#name, error);
    }
    const skew = plan.skewMs && clockSkewError(this.#name, Number(plan.skewMs), true);
    if (outcome.status === "rejected" || !held) {
      if (skew) warn(skew.message, skew.code); // the caller gets the job's own error
      this.#fail(outcome.status === "rejected" ? outcome.reason : lock.signal.reason);
      return { next };
    }
    if (skew) throw skew;
    const run = { ...jobRun(plan.run), exit: 0 };
    return { result: { ran: true, paused: false, value: outcome.value, run, ...(recordError && { recordError }) } };
  }

  /** Throws an error, unless the job may be retried. @param {unknown} error */
  #fail(error) {
    if (!this.#retries || this.#signal.aborted) throw error;
    this.#failure = { error };
    this.#retryLog.warn("job", this.#name, error, "this attempt has failed");
  }

  /**
   * Returns the result of a call that has nothing more to run. It throws the call's own failure, unless a later run has succeeded.
   * @param {Record<string, any>} plan @returns {JobResult<never>}
   */
  #skipped(plan) {
    const run = plan.run && jobRun(plan.run);
    if (this.#failure && run?.exit !== 0) throw this.#failure.error;
    if (plan.action === "PAUSED") return { ran: false, paused: true };
    if (plan.skewMs) throw clockSkewError(this.#name, Number(plan.skewMs), false);
    return { ran: false, paused: false, run };
  }

  /**
   * Requests a plan, and writes its record.
   * @param {Hold | undefined} lock @param {object} end Describes the run that has ended, if any. @param {AbortSignal} [signal]
   * @returns {Promise<Record<string, any>>}
   */
  async #plan(lock, end, signal) {
    const body = () => ({ ...this.#fields, ...end, token: lock?.token, state: this.#state, calledUnixMs: Date.now() });
    for (let i = 0; i < maxWriteAttempts; i++) {
      const plan = await this.#core.transport.request("PlanRun", body, { signal });
      const record = { value: plan.record, valueBase64: plan.recordBase64 };
      if (lock && (record.value || record.valueBase64)) {
        const revision = await writeRecord(lock, record, plan.modRevision ?? "0");
        if (!revision) continue;
      }
      this.#state = plan.state ?? "";
      return plan;
    }
    throw recordConflictError(this.#name);
  }
}

/**
 * Implements Client.once.
 * @param {Core} core @param {string} name @param {unknown} options @param {(lock: Claim, run: JobRun) => unknown} job
 */
async function runOnce(core, name, options, job) {
  checkString("the name", name);
  checkWork(name, "job", job);
  const checked = readOptions(name, options, onceOptionTypes);
  if ((checked.cron ?? checked.everyMs) === undefined) throw invalid(name, "cron or everyMs is required, such as { cron: '30 2 * * *' }");
  return core.call(checked.signal, async (signal) => new JobCall(core, name, checked, signal).call(job));
}

// One call of lock or elect.


/**
 * Returns the result of the caller's function, or the claim if there is no function.
 * @param {Core} core @param {"locks" | "elections"} kind @param {string} name
 * @param {unknown[]} rest The arguments after the name.
 * @returns {Promise<any>}
 */
async function take(core, kind, name, rest) {
  const { options, work } = splitArguments(name, rest);
  const checked = new ClaimOptions(kind, name, options);
  return core.call(checked.signal, async (signal) => {
    const hold = await acquire(core, checked, signal);
    if (!work) return new Claim(hold);
    return runWhileHeld(hold, kind === "locks" ? work : (leader) => reportingOutcome(hold, () => work(leader), signal));
  });
}

// Watches of keys and leaders.


const maxMissed = 1000; // values that a watch reads from the history at a time
const historyTimeoutMs = 3_000; // for one response of the history, after which a watch continues with the current value
const slowCallerMs = 1_000; // a caller that takes longer for the values of a key is given the newest value next

/** How a watch reads a key. */
class KeySource {
  skipsForSlowCallers = true;

  /** @param {string} key */
  constructor(key) {
    this.name = key;
    this.path = pathOf("keys", key);
  }

  /** @param {any} response */
  valueIn(response) {
    return textOf(this.name, response.kvs?.[0]);
  }

  /**
   * Yields the values between two responses, newest first.
   * @param {any} seen @param {any} response @param {(method: string, body: object) => Promise<any>} request
   */
  async *missedValues(seen, response, request) {
    for (let count = 0; count < maxMissed; count++) {
      const revision = Number(response.kvs?.[0]?.modRevision ?? 0) - 1;
      if (revision <= Number(seen.revision)) return;
      response = await request("Range", { key: this.name, revision });
      yield this.valueIn(response);
    }
  }
}

/** How a watch reads the leader of an election. */
class LeaderSource {
  skipsForSlowCallers = false;

  /** @param {string} name */
  constructor(name) {
    this.name = name;
    this.path = pathOf("elections", name);
  }

  /** @param {any} response */
  valueIn(response) {
    return textOf(this.name, response.election?.leader);
  }

  /**
   * Yields the values of the leaders between two responses, newest first.
   * @param {any} seen @param {any} response @param {(method: string, body: object) => Promise<any>} request
   */
  async *missedValues(seen, { election = {} }, request) {
    const first = seen.election?.createRevision === election.createRevision ? Number(seen.election?.term ?? 0) + 1 : 1;
    const last = Number(election.term ?? 0) - (election.leader ? 1 : 0);
    if (first > last) return;
    const limit = Math.min(last - first + 17, maxMissed); // further leaders may have followed
    const { tenures = [] } = await request("ElectionHistory", { name: this.name, limit });
    const missed = tenures.filter((/** @type {any} */ t) => t.term >= first && t.term <= last && t.fromRevision > Number(seen.revision));
    for (const tenure of missed.reverse()) yield textOf(this.name, tenure);
    if (missed.length <= last - first) throw new ConchError("COMPACTED", "the history lacks some of the missed leaders");
  }
}

/** A long poll of a watch, which stays open while the watch checks its node. */
class WatchPoll {
  /** @type {PromiseSettledResult<any> | undefined} */
  outcome;
  #onOutcome = () => {};

  /** @param {Core} core @param {string} path @param {string} after The revision that the watch has seen. @param {AbortSignal} signal */
  constructor({ limits, transport }, path, after, signal) {
    this.after = after;
    this.exchange = new Exchange(signal);
    Promise.allSettled([transport.poll(`${path}?after=${after}`, undefined, pollSilenceMs, this.exchange).catch(allowNotFound)]).then(
      ([outcome]) => {
        limits.endOptionalPoll();
        this.outcome = outcome;
        this.#onOutcome();
      },
    );
  }

  /** Waits for the outcome, which an abort also causes, or for a time. @param {number} timeoutMs */
  async wait(timeoutMs) {
    if (this.outcome) return;
    await new Promise((resolve) => {
      const timer = setTimeout(resolve, timeoutMs);
      this.#onOutcome = () => resolve(clearTimeout(timer));
    });
  }
}

/** Follows a source. A long poll reports a change at once, and every 3 s without a change a linearizable read checks the node. */
class Watch {
  #core;
  #source;
  /** @type {WatchOptions} */
  #options;
  #signal;
  #skipLog;
  /** @type {any} */
  #seen; // the last response
  #seenAt = 0;
  /** @type {WatchPoll | undefined} */
  #poll;

  /** @param {Core} core @param {KeySource | LeaderSource} source @param {WatchOptions} options */
  constructor(core, source, options) {
    this.#core = core;
    this.#source = source;
    this.#options = readOptions(source.name, options, { signal: "AbortSignal", onConnection: "function" });
    this.#signal = core.signal;
    this.#skipLog = core.newRetryLog("VALUES_SKIPPED");
  }

  /** @returns {AsyncGenerator<string | undefined, void, void>} */
  async *values() {
    await this.#withSignal(async () => {
      this.#seen = await this.#core.transport.request(this.#source.path, undefined, { signal: this.#signal }).catch(allowNotFound);
    });
    this.#seenAt = now();
    let last = this.#source.valueIn(this.#seen);
    yield last;
    for (;;) {
      for (const value of await this.#withSignal(() => this.#waitForChange(last))) {
        if (value === last) continue;
        last = value;
        yield value;
      }
    }
  }

  /**
   * Runs a step of the watch. Nothing stays open between steps, because the caller may drop the watch without ending it.
   * @template T @param {() => Promise<T>} step
   */
  async #withSignal(step) {
    const { signal, unlink } = linkSignals(this.#core.signal, this.#options.signal);
    this.#signal = signal;
    try {
      return await step();
    } finally {
      this.#poll?.exchange.abandon();
      this.#poll = undefined;
      unlink();
    }
  }

  /** Returns the next values, of which one differs from the last value. @param {string | undefined} last */
  async #waitForChange(last) {
    let skip = this.#source.skipsForSlowCallers && now() - this.#seenAt > slowCallerMs;
    let checkAt = now() + probeIntervalMs;
    for (;;) {
      let values = now() < checkAt ? await this.#awaitPoll(checkAt, skip) : undefined;
      if (!values) {
        values = await this.#check();
        checkAt = now() + probeIntervalMs;
        if (this.#poll) this.#core.transport.movePoll(this.#poll.exchange);
      }
      if (values.some((value) => value !== last)) return values;
      skip = false;
    }
  }

  /**
   * Returns the values that the long poll reports, or undefined when it is time for a check.
   * @param {number} checkAt @param {boolean} skip Only the newest value is wanted.
   */
  async #awaitPoll(checkAt, skip) {
    const { limits, transport } = this.#core;
    const admitted = !this.#poll && limits.tryStartOptionalPoll();
    if (admitted) this.#poll = new WatchPoll(this.#core, this.#source.path, this.#seen.revision, this.#signal);
    const poll = this.#poll;
    if (!poll) return pause(Math.max(0, checkAt - now()), this.#signal);
    await poll.wait(Math.max(0, checkAt - now()));
    if (!poll.outcome) return undefined;
    this.#poll = undefined;
    try {
      if (poll.outcome.status === "rejected") throw poll.outcome.reason;
      const response = poll.outcome.value;
      const overtaken = poll.after !== this.#seen.revision && Number(response?.revision) < Number(this.#seen.revision); // by a check
      return !response || overtaken ? [] : await this.#accept(response, now(), skip);
    } catch (error) {
      if (!isTransient(error)) throw error;
      return await pause(transport.backoffMs(error), this.#signal);
    }
  }

  /** Reads the present state, from one node after the other, until a node with a quorum responds. Returns the new values. */
  async #check() {
    const { limits, transport } = this.#core;
    const signal = this.#signal;
    const began = now();
    let connected = true;
    for (let failures = 0; ; failures++) {
      const timeoutMs = Math.min(transport.timeoutMs(failures), maxProbeTimeoutMs);
      const queuedAt = now();
      const read = async () => {
        const response = await transport.attempt(this.#source.path, undefined, timeoutMs, { signal }).catch(allowNotFound);
        // The wait for a slot counts only if the history has failed meanwhile, so that the timeouts of many watches do not add up.
        return this.#accept(response, this.#core.historyFailedAt > queuedAt ? queuedAt : now(), false);
      };
      const values = await limits.requests.run(read, signal).catch((error) => {
        if (!isTransient(error)) throw error;
        // A single rejection can come from a credential that is being replaced.
        if (failures > 0 && hasCode(error, "UNAUTHENTICATED")) {
          this.#core.credentialLog.warn("watch", this.#source.name, error, "retrying until the credential is accepted");
        }
      });
      if (values) {
        if (!connected) this.#options.onConnection?.(true);
        return values;
      }
      if (connected && now() - began >= probeIntervalMs) {
        connected = false;
        this.#options.onConnection?.(false);
      }
      await pause(retryPauseMs(failures + 1), signal);
    }
  }

  /**
   * Reads past events. After a transient error, it tries again if the deadline allows it.
   * @param {string} method @param {object} body @param {number} deadline
   */
  async #readHistory(method, body, deadline) {
    const { transport } = this.#core;
    for (;;) {
      try {
        return await transport.readHistory(method, body, deadline, this.#signal);
      } catch (error) {
        if (!isTransient(error)) throw error;
        const pauseMs = transport.backoffMs(error);
        if (now() + pauseMs >= deadline) throw error;
        await pause(pauseMs, this.#signal);
      }
    }
  }

  /**
   * Advances the watch to a response, and returns the values up to it, oldest first. Catching up takes as long as the history keeps
   * responding. If a node with a quorum does not deliver the missed values, they are skipped. If the node has failed, this throws.
   * @param {any} response @param {number} since When the timeout of the first request starts.
   * @param {boolean} skip Only the newest value is wanted.
   */
  async #accept(response, since, skip) {
    const { transport } = this.#core;
    const values = [this.#source.valueIn(response)];
    /** @param {string} method @param {object} body */
    const request = async (method, body) => {
      const past = await this.#readHistory(method, body, since + historyTimeoutMs);
      since = now();
      return past;
    };
    try {
      if (!skip) for await (const value of this.#source.missedValues(this.#seen, response, request)) values.push(value);
    } catch (error) {
      this.#signal.throwIfAborted();
      if (!(error instanceof ConchError)) throw error;
      if (isTransient(error)) {
        await transport.attempt("WhoAmI", {}, transport.timeoutMs(), { signal: this.#signal });
        this.#core.historyFailedAt = now();
      }
      this.#skipLog.warn("watch", this.#source.name, error, "skipping any missed values");
    }
    this.#seen = response;
    this.#seenAt = now();
    return values.reverse();
  }
}

// The public client.


/** Returns the options of a watch, without the index that map passes. @param {IArguments} given @param {WatchOptions} options */
function watchOptions([name, ...rest], options) {
  return isMapCallback(name, rest) ? {} : options;
}

/** A client of one cluster. Any number of tasks can share it. */
class Client {
  #core;

  /**
   * Creates a client, which connects at its first call. Environment variables provide the settings that are not given.
   * @param {string | readonly string[]} [endpoints] A URL from conch access, or host:port as a list or with commas between them.
   * @param {ClientOptions} [options]
   */
  constructor(endpoints, options = {}) {
    this.#core = new Core(endpoints, options);
  }

  /**
   * Waits for the lock name, calls the function with the claim, releases the lock, and returns the function's result. Without a
   * function, it returns the claim, which the caller must release. The lock is exclusive unless the options say otherwise.
   *
   * It throws NotGranted if the option waitMs is over, and Lost if the lock was lost before the function returned.
   * @type {Take<LockOptions>}
   */
  lock = (/** @type {string} */ name, /** @type {any[]} */ ...rest) => take(this.#core, "locks", name, rest);

  /**
   * Waits until this process leads the election name, calls the function with the claim, resigns, and returns the function's result.
   * Without a function, it returns the claim, which the caller must release. To campaign again after a loss, use lead.
   *
   * It throws NotGranted if the option waitMs is over, and Lost if the leadership was lost before the function returned.
   * @type {Take<ElectOptions>}
   */
  elect = (/** @type {string} */ name, /** @type {any[]} */ ...rest) => take(this.#core, "elections", name, rest);

  /**
   * Runs a singleton worker: it campaigns, calls work while this process leads, and resigns. The signal that work gets aborts when the
   * leadership is lost, or when the option signal aborts. work must then stop; lead always waits for it.
   *
   * If work returns while it still leads, lead returns its result. After a loss, an outage or an error from work, lead campaigns again,
   * with a pause that grows from 0.1 s to 15 s. Errors are reported as process warnings of the type ConchWarning. lead throws only
   * if the option signal aborts, the client is closed, waitMs is over, or the options are invalid.
   * @type {Lead}
   */
  lead = (/** @type {string} */ name, /** @type {any[]} */ ...rest) => runLead(this.#core, name, rest);

  /**
   * Calls job under the lock name, unless the job already ran in this period on any machine. The job shares its lock and history
   * with conch once. An error from the job is recorded as a failure, and thrown. If this machine's clock is so wrong that the
   * call counts for another period, it ends with the code CLOCK_SKEW. A process warning of the type ConchWarning reports a result
   * that could not be recorded, and the clock skew of a job that failed.
   * @template T
   * @param {string} name @param {OnceOptions | CronOptions} options @param {(lock: Claim, run: JobRun) => T} job
   * @returns {Promise<JobResult<Awaited<T>>>}
   */
  async once(name, options, job) {
    return runOnce(this.#core, name, options, job);
  }

  /**
   * Changes the capacity of a semaphore, even while it is in use. Growing admits waiters immediately. Shrinking takes nothing
   * from holders, and rejects waiters that need more than the new capacity. Callers that still pass the old capacity keep working.
   * If the response is lost, the code is UNKNOWN_OUTCOME, and the resize may still take effect.
   * @param {string} name @param {number} capacity
   * @param {{ reason?: string }} [options] The reason goes to the audit log.
   * @returns {Promise<void>}
   */
  async resize(name, capacity, options = {}) {
    checkString("the name", name);
    const { reason = "" } = readOptions(name, options, { reason: "string" });
    this.#core.signal.throwIfAborted();
    const { user, host } = processLabels();
    const by = [user, host]
      .filter(Boolean)
      .join("@")
      .replace(/[^ -~]/g, "?")
      .slice(0, 128);
    await this.#core.transport.writeAtMostOnce("ResizeSemaphore", { name, capacity, reason, by });
  }

  /**
   * Returns the text of a key, or undefined if there is no such key.
   * @param {string} key
   * @returns {Promise<string | undefined>}
   */
  async get(key) {
    checkString("the key", key);
    const { kvs } = await this.#core.transport.request("Range", { key }, { signal: this.#core.signal });
    return textOf(key, kvs?.[0]);
  }

  /**
   * Yields the text of a key, and again whenever it has changed; undefined if there is no such key.
   * @param {string} key
   * @param {WatchOptions} [options]
   * @returns {AsyncGenerator<string | undefined, void, void>}
   */
  watch(key, options = {}) {
    checkString("the key", key);
    return new Watch(this.#core, new KeySource(key), watchOptions(arguments, options)).values();
  }

  /**
   * Yields the value of an election's leader, and again whenever it has changed; undefined if nobody leads.
   * @param {string} name
   * @param {WatchOptions} [options]
   * @returns {AsyncGenerator<string | undefined, void, void>}
   */
  watchLeader(name, options = {}) {
    checkString("the name", name);
    return new Watch(this.#core, new LeaderSource(name), watchOptions(arguments, options)).values();
  }

  /**
   * Closes the client. Waits, watches and later calls throw a ConchError with the code CLOSED, and the signals of held locks abort.
   * The locks are released, but a lock with a function only when that function returns. close waits up to 1 s for such functions.
   * When close returns, every waiting request has been withdrawn, or a process warning of the type ConchWarning has named its lock.
   * @returns {Promise<void>}
   */
  close() {
    return this.#core.close();
  }

  /** Closes the client at the end of a block with await using. */
  [Symbol.asyncDispose]() {
    return this.close();
  }
}

// The public names, and the functions that use the client of the environment.


const settingVariables = ["CONCH_URL", "CONCH_ENDPOINTS", "CONCH_CELL", "CONCH_CREDENTIAL_FILE", "CONCH_CACERT", "CONCH_CERT"];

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
 * Waits for the lock name, calls the function with the claim, releases the lock, and returns the function's result. Without a
 * function, it returns the claim, which the caller must release. The lock is exclusive unless the options say otherwise.
 *
 * It throws NotGranted if the option waitMs is over, and Lost if the lock was lost before the function returned.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @type {Take<LockOptions>}
 */
const lock = async (/** @type {string} */ name, /** @type {any[]} */ ...rest) => callDefault("lock", name, rest);

/**
 * Waits until this process leads the election name, calls the function with the claim, resigns, and returns the function's result.
 * Without a function, it returns the claim, which the caller must release. To campaign again after a loss, use lead.
 *
 * It throws NotGranted if the option waitMs is over, and Lost if the leadership was lost before the function returned.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @type {Take<ElectOptions>}
 */
const elect = async (/** @type {string} */ name, /** @type {any[]} */ ...rest) => callDefault("elect", name, rest);

/**
 * Runs a singleton worker: it campaigns, calls work while this process leads, and resigns. The signal that work gets aborts when the
 * leadership is lost, or when the option signal aborts. work must then stop; lead always waits for it.
 *
 * If work returns while it still leads, lead returns its result. After a loss, an outage or an error from work, lead campaigns again,
 * with a pause that grows from 0.1 s to 15 s. Errors are reported as process warnings of the type ConchWarning. lead throws only
 * if the option signal aborts, the client is closed, waitMs is over, or the options are invalid.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @type {Lead}
 */
const lead = async (/** @type {string} */ name, /** @type {any[]} */ ...rest) => callDefault("lead", name, rest);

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
async function once(name, options, job) {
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
async function resize(name, capacity, options) {
  return defaultClient().resize(name, capacity, options);
}

/**
 * Returns the text of a key, or undefined if there is no such key.
 *
 * The environment selects the cluster: CONCH_URL, or CONCH_ENDPOINTS, CONCH_CELL, and the variables for TLS and the access token.
 * @param {string} key
 */
async function get(key) {
  return defaultClient().get(key);
}

export { Claim, Client, ConchError, Lost, NotGranted, elect, get, lead, lock, once, resize };
