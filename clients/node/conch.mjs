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
 * Nodes are found in the environment variable CONCH_ENDPOINTS (host:port, with commas between them), or
 * given as new Client("host:port,host:port"). The access token is in the file that CONCH_CREDENTIAL_FILE
 * names, and CONCH_CACERT, CONCH_CERT and CONCH_KEY name the files for TLS, as for the conch command. The
 * cluster tells at once when a lock is taken away. Without news a lock counts as lost before the cluster
 * ends its session: the time counts from when the last keep-alive that was heard was sent.
 */

import { randomBytes } from "node:crypto";
import { lookup } from "node:dns";
import { once as nextEvent } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { isIPv4 } from "node:net";
import { hostname, uptime, userInfo } from "node:os";
import { basename } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createSecureContext } from "node:tls";
import { types } from "node:util";

const safe = 0.9; // of the TTL: the part in which the holder may rely on its session
const pauseMs = 100; // between attempts at most, at the start of an outage
const maxPauseMs = 500; // the same, in a long outage
const maxRetryAfterMs = 1_000; // by which an overloaded node can extend a pause
const unrepeatable = ["ResizeSemaphore"]; // writes that neither a sequence number nor a nonce protects
const relistenMs = 1_000; // over which holders spread their new long polls after a node has failed
const openingMs = 30_000; // for a cluster without a leader, unless the caller waits for less
const leastMs = 5_000; // the same, however short the caller waits, and for finding a node that answers
const firstMs = 1_000; // for the first answer of a node; a node that hangs costs no more
const defaultTtlMs = 10_000; // a claim with a longer TTL does not travel with OpenSession
const yearMs = 31_536_000_000; // the cell counts no longer wait
const listenMs = 30_000; // in which a connection that waits for news may be silent
const probeMs = 3_000; // between the linearizable reads by which holders, waiters and watches check their node
const probeTimeoutMs = 4_000; // for such a read at most, so that two nodes that hang delay a change by less than 10 s

// Each request in progress takes a connection. Requests beyond these limits of a client wait in a queue.
const maxRequests = 32; // that a node answers at once; also the limit for releases, background closes and idle connections
const maxPolls = 256; // long polls of waiters; also the limit for those of holders and watches, of which the rest only probe
const maxWaiters = (maxPolls * 3) / 4; // in the cluster's queues; further waiters queue in the client ...
const minWaiters = 4; // ... if this many of the client's waiters for the same lock are ahead of them
const maxSingleProbes = 32; // holders that are checked one by one; more are checked in batches, if the client is permitted to

const maxKeepAlives = 1024; // sessions in one request, as the cluster allows
const maxCompares = 128; // in one transaction, as the cluster allows
const maxLabels = 16, maxLabelBytes = 1024; // in one request, as the cluster allows
const upgradeTimeoutMs = 1_000; // that a new cluster may take to enable its newest features
const separateClaimsMs = 60_000; // for which sessions open without their claims, after a node has rejected the combination
const clockStepMs = 10; // the resolution of now()
const maxMissed = 1000; // values that a watch reads from the history at a time
const slowCallerMs = 1_000; // a caller that takes longer for the values of a key is given the newest one next

const repeatable = ["UNKNOWN_OUTCOME", "NO_LEADER", "OVERLOADED", "UNAVAILABLE"];
const renewable = [...repeatable, "UNAUTHENTICATED"]; // of a session: it outlives an access token that is renewed

/**
 * @typedef {object} Options
 * @property {number} [waitMs] For how long to wait; 0: not at all. Without it: for ever.
 * @property {number} [ttlMs] For how long the cluster keeps the claim of a silent process; 10,000 without it.
 * @property {AbortSignal} [signal] Ends the waiting. What is held stays held.
 * @property {Record<string, string>} [labels] Shown to operators and waiters, in addition to host, pid, user and cmd.
 * @property {number} [lockDelayMs] How long the lock stays unavailable if it is lost instead of released.
 * @property {number} [atLeastMs] Minimum hold time. Nobody else gets the lock for this long, even after an earlier release.
 * @property {number} [atMostMs] Maximum hold time. The lock is then lost with the code CLAIM_EXPIRED.
 */
/**
 * With shared, others that do the same hold it, too. With or, the first free one of the name and these is taken; the claim's
 * name says which. under are claims that the caller keeps while it waits: a wait that could never end because of them throws
 * a ConchError with the code DEADLOCK, and the claim passes the waiters that they block.
 * With and, these locks are acquired too, atomically and with one token. With capacity, the lock is a semaphore with that many
 * permits in total, of which the caller acquires permits, or else 1.
 * @typedef {Options & { shared?: boolean, or?: string[], under?: Claim[], and?: string[], permits?: number, capacity?: number }} LockOptions
 */
/**
 * @typedef {object} CandidateOptions
 * @property {string} [value] All clients can read the value of a leader.
 * @property {number} [priority] From -1000 to 1000. Candidates with a higher priority are elected first.
 * @property {boolean} [preempt] Replaces a leader that has a lower priority.
 * @property {number} [tenureMs] For how long this leader cannot be preempted.
 * @property {number} [agingMs] How much waiting counts as one priority point; 60,000 by default, and the same for all candidates.
 */
/** @typedef {Options & CandidateOptions} ElectOptions */
/**
 * @typedef {object} Predecessor Describes how the previous holder of a lock, or the previous leader of an election, ended.
 * @property {number} token
 * @property {string} session
 * @property {string} ended One of released, transferred, closed, expired, ended and broken.
 * @property {string} value The last value that the holder set, with invalid UTF-8 replaced.
 * @property {string} reason The operator's reason, if an operator ended the hold.
 * @property {string} by That operator's name, as reported by the operator's client.
 * @property {string} byIdentity That operator's authenticated identity, if it is known.
 */
/** @typedef {{ session: string, value: string, priority: number, labels: Record<string, string> }} Candidate */
/**
 * Waits for a claim. It is held while work runs, whose result is returned; without work, until its release.
 * @template {Options} O
 * @typedef {{
 *   (name: string, options?: O): Promise<Claim>;
 *   <T>(name: string, work: (claim: Claim) => T): Promise<Awaited<T>>;
 *   <T>(name: string, options: O, work: (claim: Claim) => T): Promise<Awaited<T>>;
 * }} Take
 */
/**
 * @typedef {object} ScheduleOptions
 * @property {number} everyMs The length of a period, from 1 s to 366 days.
 * @property {string} [at] The time of day at which a period starts, as HH:MM; 00:00 by default.
 * @property {string} [timeZone] The time zone of at, such as Europe/Rome, for periods over one hour; by default that of this machine.
 * @property {boolean} [retry] Reruns a failed job, here or on another machine, until it succeeds or the period ends.
 */
/** @typedef {ScheduleOptions & Pick<Options, "ttlMs" | "signal" | "labels" | "lockDelayMs" | "atMostMs">} OnceOptions */
/**
 * @typedef {object} JobRun A run of a once-per-period job.
 * @property {Date} begin The start of the period.
 * @property {Date} end The start of the next period.
 * @property {number} attempt Numbers the runs within the period, starting at 1.
 * @property {number} missed How many periods had no run between the previous run and this one.
 * @property {string} host
 * @property {Date} started
 * @property {number} [exit] The exit code; undefined while the job runs, or if its machine or lock was lost.
 */
/**
 * The result of a call of once. value is what the job returned. run is this call's run, or the run because of which the call
 * was skipped. paused is true if the call was skipped because of conch once pause. recordError is why the run's result could
 * not be recorded; the run then counts as lost.
 * @template T
 * @typedef {{ ran: true, paused: false, value: T, run: JobRun, recordError?: ConchError }
 *   | { ran: false, paused: boolean, value?: undefined, run?: JobRun, recordError?: undefined }} JobResult
 */
/**
 * @typedef {object} WatchOptions
 * @property {AbortSignal} [signal] Ends the watch.
 * @property {(connected: boolean) => void} [onConnection] Is called with false when no node with a quorum has answered for 3 s,
 *   so that the last value may be stale, and with true when the watch has resumed. Both happen while the next value is awaited.
 */
/** @typedef {{ ca?: string | Buffer, cert?: string | Buffer, key?: string | Buffer }} TLS Texts in PEM. */
/**
 * @typedef {object} ClientOptions
 * @property {string} [token] The access token.
 * @property {TLS} [tls]
 * @property {boolean} [insecure] Lets the access token go to other machines without TLS.
 * @property {string} [cell] The cell; without it that of CONCH_CELL, or else default.
 */

/** A refusal of the cluster, or that no node answers. */
export class ConchError extends Error {
  /**
   * @param {string} code That of the contract.
   * @param {string} message
   * @param {Record<string, any>} [details] Such as holder, since and holder_labels.
   */
  constructor(code, message, details = {}) {
    super(`${message} (${code})`);
    this.name = new.target.name;
    this.code = code;
    this.details = details;
  }
}

/** The lock is held by another, and the time for waiting is over. */
export class NotGranted extends ConchError {}

/** The lock may be another's: stop what it protects. */
export class Lost extends ConchError {}

/** Returns milliseconds on a clock that goes on while the machine is suspended. */
const now = () => (process.platform === "linux" ? uptime() * 1000 : performance.now());

const mostNodes = 128; // that a client knows of

// What all clients of the process know of the nodes.
/** @type {Map<string, number>} */
const failed = new Map(); // when the last request to an endpoint failed
/** @type {Map<string, number>} */
const failedAddresses = new Map(); // the same by IP address and port, since each address of a name is a node
/** @type {Map<string, import("node:dns").LookupAddress[]>} */
const addresses = new Map(); // of hosts, so that a name server that is away harms nothing
/** @type {Set<Promise<unknown>>} */
const closingSessions = new Set(); // requests that close empty sessions in the background
const pooling = { keepAlive: true, maxFreeSockets: maxRequests };
const agents = { http: new http.Agent(pooling), https: new https.Agent(pooling) };
// Long polls for changes have connections of their own. A poll usually ends by closing its connection, so taking one from
// agents would make the next request, such as the release, connect again.
const pollAgents = { http: new http.Agent(pooling), https: new https.Agent(pooling) };

/** @param {string} host @param {(error: Error | null, found?: import("node:dns").LookupAddress[]) => void} [done] */
function lookUp(host, done) {
  lookup(host, { all: true }, (error, found) => {
    if (!error) addresses.set(host, found);
    done?.(error, found);
  });
}

/** Returns addresses with those first that never failed, or longest ago. @param {import("node:dns").LookupAddress[]} found @param {string} port */
function byLastFailure(found, port) {
  const failedAt = (/** @type {{ address: string }} */ { address }) => failedAddresses.get(`${address} ${port}`) ?? -1;
  return [...found].sort((a, b) => failedAt(a) - failedAt(b));
}

/** Finds a host as the module dns does. @param {string} port @param {string} host @param {any} options @param {(...answer: any[]) => void} done */
function find(port, host, options, done) {
  const tell = (/** @type {Error | null} */ error, /** @type {any[]} */ all = []) => {
    const found = byLastFailure(all, port);
    const [first] = found.filter((a) => !options.family || a.family === options.family).concat(found);
    if (error || options.all) done(error, found);
    else done(null, first.address, first.family);
  };
  const known = addresses.get(host);
  if (known) process.nextTick(tell, null, known);
  else lookUp(host, tell);
}

/**
 * Reads a list of host:port in all forms that the conch command accepts.
 * @param {string} text
 */
function readEndpoints(text) {
  const bare = (/** @type {string} */ part) => part.trim().replace(/^(["'])(.*)\1$/, "$2").trim();
  const parts = bare(text).split(/[,;]/).map(bare);
  if (parts.length > 1 && !parts.at(-1)) parts.pop();
  return parts.flatMap((part) => part.split(/\s+/)).map(bare).map((one) => {
    const endpoint = one.replace(/^https?:\/\/(.*?)\/?$/i, "$1");
    const [, v6, name, port] = /^(?:\[([^\]]+)\]|([^:/\s]+)):(\d{1,5})$/.exec(endpoint) ?? [];
    if (!(Number(port) > 0 && Number(port) < 65536)) throw new ConchError("INVALID_ARGUMENT", `endpoint ${JSON.stringify(one)}: want host:port`);
    return { text: endpoint, host: v6 ?? name, port };
  });
}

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
    if (callbacks.delete(callback) && !callbacks.size) signal.removeEventListener("abort", listener);
  };
}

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
      const timer = timeoutMs < 2 ** 31 ? setTimeout(end, timeoutMs, () => resolve(false)) : undefined;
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
    if (!--state.inside) this.#keys.delete(key);
  }

  /** Returns the result of work, which runs once it is admitted. @template T @param {() => Promise<T>} work @param {AbortSignal} [signal] */
  async run(work, signal) {
    await this.enter("", signal);
    try {
      return await work();
    } finally {
      this.leave();
    }
  }
}

/** Keeps the sessions of a client alive and probes its node, with few requests however many claims there are. */
class Sessions {
  #client;
  #number = 0; // of the last keep-alive
  #batches = true; // the client may check many tokens in one transaction
  /** @type {Map<number, Set<Claim>>} */
  #groups = new Map(); // a loop each: by TTL for keep-alives, and 0 for probes

  /** @param {Client} client */
  constructor(client) {
    this.#client = client;
  }

  /** @param {Claim} claim */
  add(claim) {
    for (const key of [claim.ttlMs, 0]) {
      const running = this.#groups.get(key), group = running ?? new Set();
      this.#groups.set(key, group.add(claim));
      if (!running) key ? this.#keepAlive(key, group) : this.#probe(group);
    }
  }

  /** @param {Claim} claim */
  remove(claim) {
    for (const key of [claim.ttlMs, 0]) this.#groups.get(key)?.delete(claim);
  }

  /**
   * Sends one keep-alive for sessions of the same TTL. false: it failed, and the pause before the next one is over.
   * @param {Claim[]} claims @param {boolean} background
   */
  async renew(claims, background) {
    const [{ ttlMs }] = claims, sent = now(), number = ++this.#number;
    const body = { sessions: claims.map((c) => ({ session: c.session, number })) };
    try {
      const timeoutMs = Math.min(ttlMs / 3, Math.max(ttlMs / 6, 2 * this.#client.latencyMs));
      const { alive = [] } = await this.#client.attempt("KeepAlive", body, timeoutMs, undefined, background);
      const heard = new Set(alive.map((/** @type {any} */ a) => a.session));
      for (const c of claims) heard.has(c.session) ? c.extend(sent) : c.expire();
      return true;
    } catch (e) {
      if (!mayRepeat(e, renewable)) for (const c of claims) c.expire(e);
      await pause(jitter(Math.min(1000, ttlMs / 20)), undefined, background);
      return false;
    }
  }

  /** @param {number} ttlMs @param {Set<Claim>} group */
  async #keepAlive(ttlMs, group) {
    const tickMs = Math.min(1000, ttlMs / 20); // a longer timer would stand still while the machine is suspended
    const deadlines = setInterval(() => {
      const time = now();
      for (const c of group) if (time >= c.expiresAt) c.remainingMs(); // which ends the claim
    }, tickMs).unref();
    while (group.size) {
      const claims = [...group].sort((a, b) => a.deadline - b.deadline);
      const dueMs = claims[0].deadline - ttlMs * (safe - 1 / 3) - now(); // a third of the TTL after the last one was sent
      if (dueMs > 0) {
        await pause(Math.min(dueMs, 2 * tickMs), undefined, true);
        continue;
      }
      for (let i = 0; i < claims.length; i += maxKeepAlives) {
        if (!(await this.renew(claims.slice(i, i + maxKeepAlives), true))) break;
      }
    }
    clearInterval(deadlines);
    this.#groups.delete(ttlMs);
  }

  /**
   * Checks with linearizable reads that the node has a quorum and that the locks are held, whatever long polls deliver.
   * @param {Set<Claim>} group
   */
  async #probe(group) {
    for (let dueMs = probeMs, tries = 0, first = 0; ; ) {
      await pause(dueMs, undefined, true);
      if (!group.size) break;
      const began = now(), timeoutMs = Math.min(this.#client.timeoutMs(tries), probeTimeoutMs);
      const all = [...group], held = [...all.slice(first), ...all.slice(0, first)].filter((c) => c.token);
      try {
        await (held[0] ?? all[0]).verify(timeoutMs);
        for (const c of group) c.follow();
        const size = this.#batches && held.length > maxSingleProbes ? maxCompares : 1;
        for (let i = 1; i < held.length; i += size) await this.#verify(held.slice(i, i + size), timeoutMs);
        dueMs = Math.max(0, began + probeMs - now());
        tries = 0;
      } catch (e) {
        if (overloaded(e)) { // begin the next round elsewhere, so that every holder gets its turn
          [dueMs, tries, first] = [probeMs, 0, Math.floor(Math.random() * all.length)];
          continue;
        }
        this.#batches &&= mayRepeat(e, renewable); // a batch needs permission to observe both locks and elections
        dueMs = jitter(Math.min(pauseMs * ++tries, maxPauseMs));
      }
    }
    this.#groups.delete(0);
  }

  /**
   * Ends the claims that the cluster has ended. One transaction checks many, and bisection finds the lost ones.
   * @param {Claim[]} claims @param {number} timeoutMs
   */
  async #verify(claims, timeoutMs) {
    const held = claims.filter((c) => !c.signal.aborted);
    if (held.length <= 4) {
      for (const c of held) await c.verify(timeoutMs);
      return;
    }
    const { succeeded } = await this.#client.probe("Txn", { compares: held.map(heldCompare) }, timeoutMs);
    if (succeeded) return;
    await this.#verify(held.slice(0, held.length >> 1), timeoutMs);
    await this.#verify(held.slice(held.length >> 1), timeoutMs);
  }
}

/** Returns the condition of a transaction that a claim is held. @param {Claim} claim */
const heldCompare = (claim) => ({ target: "HELD_LOCK", key: claim.name, number: claim.token });

/** Sends requests to any node that answers. */
export class Client {
  #endpoints;
  #options;
  #cell;
  #heard = -Infinity; // when a node last responded
  #gaveUp = -Infinity; // when a request last failed because no node decided it in time
  #failingSince = Infinity; // when the first request failed after the last decided one
  /** Until when sessions open without their claims. @internal */
  separateUntil = -Infinity;
  /** When a node last decided a request. @internal */
  served = -Infinity;
  /** How long recent responses took, with more weight on slow ones. @internal */
  latencyMs = 0;
  /** Releases have a limit of their own, so that none waits behind new requests. @internal */
  gates = {
    requests: new Gate(maxRequests), releases: new Gate(maxRequests), waiters: new Gate(maxPolls), listeners: new Gate(maxPolls),
    admission: new Gate(minWaiters, maxWaiters),
  };
  /** @internal */
  sessions = new Sessions(this);

  /**
   * What is not given is as the environment says.
   * @param {string} [endpoints] host:port, with commas between them.
   * @param {ClientOptions} [options]
   */
  constructor(endpoints, options = {}) {
    this.#options = options;
    const text = endpoints || process.env.CONCH_ENDPOINTS || "127.0.0.1:7654";
    this.#endpoints = readEndpoints(text);
    this.#cell = options.cell || process.env.CONCH_CELL?.trim();
    const { tls } = this.#credentials(); // a file that is missing is an error of the caller
    if (tls) createSecureContext(tls); // so is one without a certificate
    else if (/https:\/\//i.test(text)) throw new ConchError("INVALID_ARGUMENT", "https:// asks for TLS: name the file with the authorities of the nodes in CONCH_CACERT");
  }

  /** @type {Take<LockOptions>} */
  lock = (/** @type {string} */ name, /** @type {any[]} */ ...rest) => Claim.take(this, "locks", name, rest);

  /** @type {Take<ElectOptions>} */
  elect = (/** @type {string} */ name, /** @type {any[]} */ ...rest) => Claim.take(this, "elections", name, rest);

  /**
   * Calls job under the lock name, unless the job already ran in this period on any machine. The job shares its lock and history
   * with conch once. An error from the job is recorded as a failure, and thrown. If this machine's clock is so wrong that the
   * call counts for another period, it ends with the code CLOCK_SKEW. A process warning of the type ConchWarning reports a result
   * that could not be recorded, and the clock skew of a job that failed.
   * @template T
   * @param {string} name @param {OnceOptions} options @param {(lock: Claim, run: JobRun) => T} job
   * @returns {Promise<JobResult<Awaited<T>>>}
   */
  async once(name, options, job) {
    if (typeof job !== "function") throw new TypeError(`${name}: the job is ${typeof job}, not a function`);
    if (types.isGeneratorFunction(job)) throw new TypeError(`${name}: the job is a generator function, so calling it runs nothing: pass an ordinary or async function`);
    return new JobCall(this, name, options ?? {}).call(job);
  }

  /**
   * Changes the capacity of a semaphore, even while it is in use. Growing admits waiters immediately. Shrinking takes nothing
   * from holders, and rejects waiters that need more than the new capacity. Callers that still pass the old capacity keep working.
   * If the response is lost, the code is UNKNOWN_OUTCOME, and the resize may still take effect.
   * @param {string} name @param {number} capacity
   * @param {{ reason?: string }} [options] The reason goes to the audit log.
   * @returns {Promise<void>}
   */
  async resize(name, capacity, { reason = "" } = {}) {
    const { user, host } = labels(), by = [user, host].filter(Boolean).join("@").replace(/[^ -~]/g, "?").slice(0, 128);
    await this.#writeAtMostOnce("ResizeSemaphore", { name, capacity, reason, by });
  }

  /**
   * Sends a write whose late copy would undo a later write. It is sent again only after a definite rejection.
   * @param {string} method @param {object} body
   */
  async #writeAtMostOnce(method, body) {
    for (const until = now() + openingMs; ; ) {
      await this.find("WhoAmI", {}, openingMs); // finds a node with a quorum, and leaves a connection to it
      try {
        return await this.gates.requests.run(() => this.attempt(method, body, leastMs));
      } catch (/** @type {any} */ e) {
        if (!mayRepeat(e) || !e.details.definite || now() > until) throw e;
        await pause(this.backoffMs(e));
      }
    }
  }

  /**
   * Returns the text of a key; undefined: there is no such key.
   * @param {string} key
   * @returns {Promise<string | undefined>}
   */
  async get(key) {
    return textOf(key, (await this.find("Range", { key }, openingMs)).kvs?.[0]);
  }

  /**
   * Yields the text of a key, and again whenever it has changed; undefined: there is no such key.
   * @param {string} key
   * @param {WatchOptions} [options]
   * @returns {AsyncGenerator<string | undefined, void, void>}
   */
  watch(key, options = {}) {
    const read = (/** @type {any} */ answer) => textOf(key, answer.kvs?.[0]);
    return this.#watch(pathOf("keys", key), read, options, async (seen, answer, slow, request, values) => {
      if (slow) return; // a caller that is slower than the writers gets the newest value
      while (values.length <= maxMissed && answer.kvs?.[0]?.modRevision - 1 > Number(seen.revision)) {
        answer = await request("Range", { key, revision: answer.kvs[0].modRevision - 1 });
        values.push(read(answer));
      }
    });
  }

  /**
   * Yields the value of an election's leader, and again whenever it has changed; undefined: nobody leads.
   * @param {string} name
   * @param {WatchOptions} [options]
   * @returns {AsyncGenerator<string | undefined, void, void>}
   */
  watchLeader(name, options = {}) {
    const read = (/** @type {any} */ answer) => textOf(name, answer.election?.leader);
    return this.#watch(pathOf("elections", name), read, options, async (seen, { election = {} }, _, request, values) => {
      const first = seen.election?.createRevision === election.createRevision ? Number(seen.election?.term ?? 0) + 1 : 1;
      const last = Number(election.term ?? 0) - (election.leader ? 1 : 0);
      if (first > last) return;
      const limit = Math.min(last - first + 17, maxMissed); // further leaders may have followed
      const { tenures = [] } = await request("ElectionHistory", { name, limit });
      for (const t of tenures.reverse()) {
        if (t.term >= first && t.term <= last && t.fromRevision > Number(seen.revision)) values.push(textOf(name, t));
      }
    });
  }

  /**
   * Follows a path. A long poll reports a change at once; after 3 s of silence a linearizable read checks the node.
   * @param {string} path @param {(answer: any) => string | undefined} read @param {WatchOptions} options
   * @param {(seen: any, answer: any, slow: boolean, request: (method: string, body: object) => Promise<any>, values: (string | undefined)[]) => Promise<void>} addMissed
   *   Appends the values between two answers, newest first. slow: the caller has fallen behind.
   */
  async *#watch(path, read, { signal, onConnection }, addMissed) {
    const { requests, listeners } = this.gates;
    let seen = await this.find(path, undefined, openingMs, signal).catch(absent), seenAt = now(), last = read(seen);
    yield last;

    /** Returns the values up to an answer, oldest first. @param {any} answer @param {boolean} slow @param {number} timeoutMs */
    const accept = async (answer, slow, timeoutMs) => {
      const values = [read(answer)];
      await addMissed(seen, answer, slow, (method, body) => this.attempt(method, body, timeoutMs, signal), values).catch((e) => {
        if (!(e instanceof ConchError) || mayRepeat(e, renewable)) throw e; // after other errors, such as COMPACTED, the history is not to be had
      });
      seen = answer;
      seenAt = now();
      return values.reverse();
    };
    const poll = async () => {
      if (!listeners.tryEnter()) return pause(probeMs, signal);
      const slow = now() - seenAt > slowCallerMs;
      try {
        const answer = await this.poll(`${path}?after=${seen.revision}`, undefined, probeMs, new Exchange(signal)).catch(absent);
        if (answer) return await accept(answer, slow, this.timeoutMs());
      } catch (e) {
        if (!mayRepeat(e, renewable)) throw e;
        await pause(this.backoffMs(e), signal);
      } finally {
        listeners.leave();
      }
    };
    // Reads the present state, from one node after the other, until a node with a quorum answers.
    const reconnect = async () => {
      for (let began = now(), connected = true, tries = 0; ; ) {
        const timeoutMs = Math.min(this.timeoutMs(tries), probeTimeoutMs);
        const attempt = async () => accept(await this.attempt(path, undefined, timeoutMs, signal).catch(absent), false, timeoutMs);
        const values = await requests.run(attempt, signal).catch((e) => {
          if (!mayRepeat(e, renewable)) throw e;
        });
        if (values) {
          if (!connected) onConnection?.(true);
          return values;
        }
        if (connected && now() - began >= probeMs) onConnection?.((connected = false));
        await pause(jitter(Math.min(pauseMs * ++tries, maxPauseMs)), signal);
      }
    };
    for (;;) {
      for (const value of (await poll()) || (await reconnect())) {
        if (value !== last) yield (last = value);
      }
    }
  }

  /**
   * Calls without knowing whether any node answers: the next one is asked soon, and silence is an error after 5 s.
   * The time that the request waits in the client counts only if the requests ahead of it failed.
   * @internal
   * @param {string} method @param {object | (() => object) | undefined} body A function is called for each attempt.
   * @param {number} patienceMs @param {AbortSignal} [signal]
   */
  find(method, body, patienceMs, signal) {
    const began = now();
    return this.gates.requests.run(async () => {
      let start = this.#gaveUp > Math.max(began, this.served) ? began : now();
      const silentUntil = () => Math.max(start, this.#heard) + leastMs;
      /** @type {Map<string, string>} */
      const silent = new Map(); // why, by node
      for (let tries = 0; ; tries++) {
        const sent = now(), timeoutMs = Math.max(50, Math.min(patienceMs / 3, this.timeoutMs(tries), silentUntil() - sent));
        try {
          return await this.attempt(method, typeof body === "function" ? body() : body, timeoutMs, signal);
        } catch (e) {
          if (!mayRepeat(e)) throw e;
          if (e instanceof ConchError && e.cause) silent.set(e.message.split(" ")[0], e.message.replace(/ \(\w+\)$/, ""));
          else silent.clear(); // a node has answered
          start += Math.max(0, now() - sent - timeoutMs); // time in which the event loop was blocked is no silence of the nodes
          const leftMs = Math.min(start + patienceMs, silentUntil()) - pauseMs - now();
          if (leftMs <= 0) {
            this.#gaveUp = now();
            throw silent.size ? new ConchError("UNAVAILABLE", `${[...silent.values()].join("; ")}; the nodes are named in CONCH_ENDPOINTS`) : e;
          }
          await pause(Math.min(this.backoffMs(e), leftMs), signal);
        }
      }
    }, signal);
  }

  /**
   * Repeats a request unchanged until a node has decided it, or the time is over.
   * @internal
   * @param {string} method @param {object} body @param {number} until @param {AbortSignal} [signal]
   */
  async call(method, body, until, signal) {
    for (let tries = 0; ; tries++) {
      try {
        return await this.attempt(method, body, Math.max(50, Math.min(this.timeoutMs(tries), until - now())), signal);
      } catch (e) {
        const leftMs = until - pauseMs - now();
        if (!mayRepeat(e) || leftMs <= 0) throw e;
        await pause(Math.min(this.backoffMs(e), leftMs), signal);
      }
    }
  }

  /**
   * Returns how long to pause after a failed attempt. Clients that fail at the same moment retry at different ones.
   * The limit grows to a quarter of the outage so far. A killed node is left quickly, and slow nodes get fewer attempts.
   * @internal @param {any} error
   */
  backoffMs(error) {
    const limitMs = Math.min(Math.max(pauseMs, (now() - this.#failingSince) / 4), maxPauseMs);
    const requestedMs = overloaded(error) ? (error.details.retry_after_ms ?? 0) : 0;
    return Math.min(requestedMs, maxRetryAfterMs) + Math.random() * limitMs;
  }

  /** Returns how long to wait for a response after so many failed attempts. That doubles once all nodes were tried. @internal */
  timeoutMs(tries = 0) {
    const nodes = this.#endpoints.reduce((sum, { host }) => sum + (addresses.get(host)?.length || 1), 0);
    return Math.min(Math.max(firstMs, 2 * this.latencyMs), leastMs / 2) * 2 ** Math.min(Math.floor(tries / nodes), 6);
  }

  /**
   * Calls the best node, or reads a path of it (no body). If it fails, the next request goes to another one.
   * @internal
   * @param {string} method @param {object | undefined} body @param {number} timeoutMs @param {AbortSignal} [signal]
   * @param {boolean} [background] It does not keep the process alive.
   * @param {(e: unknown) => boolean} [harmless] Reports whether an error that permits a retry is no failure of the node.
   */
  async attempt(method, body, timeoutMs, signal, background, harmless) {
    const endpoint = this.#best(), sent = now(), exchange = new Exchange(signal, background);
    try {
      const answer = await this.#ask(endpoint, method, body, timeoutMs, exchange);
      this.#recordResponse(sent);
      return answer;
    } catch (e) {
      if (mayRepeat(e) && !harmless?.(e)) this.#recordFailure(endpoint, exchange);
      if (!mayRepeat(e) && !signal?.aborted) this.#recordResponse(sent);
      throw e;
    }
  }

  /**
   * Calls the best node in the background. A node that rejects a probe with OVERLOADED has not failed.
   * @internal
   * @param {string} method @param {object | undefined} body @param {number} timeoutMs @param {AbortSignal} [signal]
   */
  probe(method, body, timeoutMs, signal) {
    return this.attempt(method, body, timeoutMs, signal, true, overloaded);
  }

  /**
   * Sends a request that a node answers only after a change. undefined: it timed out or was moved, which is no failure.
   * @internal
   * @param {string} method @param {object | undefined} body @param {number} timeoutMs @param {Exchange} exchange
   */
  async poll(method, body, timeoutMs, exchange) {
    const endpoint = this.#best();
    exchange.endpoint = endpoint.text;
    exchange.sent = now();
    try {
      return await this.#ask(endpoint, method, body, timeoutMs, exchange);
    } catch (e) {
      if (e instanceof ConchError && e.cause instanceof Abandoned) return undefined;
      if (mayRepeat(e)) this.#recordFailure(endpoint, exchange);
      throw e;
    }
  }

  /** Ends a long poll unless it is at the node that the next request would go to. @internal @param {Exchange} exchange */
  follow(exchange) {
    const failedSince = (failed.get(exchange.endpoint) ?? -1) > exchange.sent; // a name or a load balancer now leads to another node
    if (exchange.endpoint !== this.#best().text || failedSince) exchange.abandon?.();
  }

  /** @param {{ text: string, host: string, port: string }} endpoint @param {Exchange} exchange */
  #recordFailure(endpoint, exchange) {
    const address = exchange.address ?? byLastFailure(addresses.get(endpoint.host) ?? [], endpoint.port)[0]?.address;
    if (address) failedAddresses.set(`${address} ${endpoint.port}`, now());
    this.#failingSince = Math.min(this.#failingSince, now());
    avoid(endpoint);
  }

  /** @param {number} sent */
  #recordResponse(sent) {
    this.#failingSince = Infinity;
    this.served = now();
    this.latencyMs = Math.max(this.served - sent, this.latencyMs / 2);
  }

  /** Returns the node that never failed, or whose last failure is the oldest. */
  #best() {
    return this.#endpoints.reduce((a, b) => ((failed.get(b.text) ?? -1) < (failed.get(a.text) ?? -1) ? b : a));
  }

  /** Returns TLS and the access token. Files are read each time, since they are renewed. */
  #credentials() {
    const { CONCH_CACERT, CONCH_CERT, CONCH_KEY, CONCH_TLS_KEY, CONCH_CREDENTIAL_FILE } = process.env;
    const read = (/** @type {string | undefined} */ file) => (file ? readFileSync(file, "utf8").replace(/^\uFEFF/, "") : undefined);
    // conch hands the key to its commands as CONCH_TLS_KEY, since CONCH_KEY may be the key of an event.
    const files = () => ({ ca: read(CONCH_CACERT), cert: read(CONCH_CERT), key: CONCH_CERT && read(CONCH_TLS_KEY || CONCH_KEY) });
    const tls = this.#options.tls ?? (CONCH_CACERT || CONCH_CERT ? files() : undefined);
    const token = this.#options.token ?? read(CONCH_CREDENTIAL_FILE)?.trim();
    if (token && !/^[!-~]+$/.test(token)) throw new ConchError("INVALID_ARGUMENT", "the access token has characters that no token has: its file must be text in UTF-8");
    return { tls, token };
  }

  /**
   * @param {{ text: string, host: string, port: string }} endpoint
   * @param {string} method @param {object | undefined} message @param {number} timeoutMs @param {Exchange} exchange
   * @returns {Promise<any>}
   */
  async #ask({ text: endpoint, host, port }, method, message, timeoutMs, exchange) {
    const { signal, background } = exchange, body = message && JSON.stringify(message);
    const service = method === "ResizeSemaphore" ? "Locks" : "Conch";
    let path = body ? `/text/conch.v1.${service}/${method}` : method, credentials;
    signal?.throwIfAborted();
    try {
      credentials = this.#credentials();
    } catch (e) { // they are being renewed
      throw new ConchError("UNAVAILABLE", `the access token or the certificate cannot be read: ${reason(e)}`);
    }
    const { tls, token } = credentials;
    const here = host === "localhost" || host === "::1" || (isIPv4(host) && host.startsWith("127."));
    if (token && !tls && !here && !(this.#options.insecure ?? /^\s*(true|t|yes|y|on|1)\s*$/i.test(process.env.CONCH_INSECURE ?? ""))) {
      throw new ConchError("INVALID_ARGUMENT", `the access token does not go to ${endpoint} without TLS`);
    }
    /** @type {Record<string, string>} */
    const headers = { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) };
    const address = addresses.get(host)?.[0];
    if (!body && !token && !tls && address) { // nodes do not know all names that lead to them
      headers.Host = address.family === 6 ? `[${address.address}]:${port}` : `${address.address}:${port}`;
    }
    if (this.#cell) path += `${path.includes("?") ? "&" : "?"}cell=${encodeURIComponent(this.#cell)}`;
    let status, text = "", timer;
    for (;;) {
      /** @type {http.ClientRequest | undefined} */
      let request;
      /** @type {Abandoned | undefined} */
      let abandoned;
      const abandon = (why = "it was given up") => request?.destroy((abandoned ??= new Abandoned(why)));
      const unsubscribe = onAbort(signal, abandon);
      exchange.abandon = abandon;
      try {
        const options = { ...tls, host, port, method: body ? "POST" : "GET", path, headers, lookup: find.bind(null, port) };
        const pool = !body && exchange.endpoint ? pollAgents : agents;
        const sent = (request = tls ? https.request({ ...options, agent: pool.https }) : http.request({ ...options, agent: pool.http }));
        // After a blocked event loop, timers run before sockets are read: let an answer that has arrived come first.
        timer = setTimeout(() => setImmediate(() => exchange.abandon === abandon && abandon(`no answer within ${Math.round(timeoutMs)} ms`)), timeoutMs);
        exchange.address = byLastFailure(addresses.get(host) ?? [], port)[0]?.address;
        sent.on("socket", (socket) => {
          const note = () => (exchange.address = socket.remoteAddress ?? exchange.address);
          if (socket.connecting) socket.once("connect", note);
          else note();
        });
        if (background) {
          timer.unref();
          sent.on("socket", (socket) => socket.unref());
        }
        sent.on("error", () => {}); // also one that comes after the answer has begun
        sent.end(body);
        const [response] = await nextEvent(sent, "response");
        status = response.statusCode;
        for await (const part of response.setEncoding("utf8")) {
          text += part;
          timer.refresh(); // a space says that the answer is still to come
        }
        break;
      } catch (/** @type {any} */ e) {
        signal?.throwIfAborted();
        const closed = !abandoned && request?.reusedSocket && e.code === "ECONNRESET" && !text; // by the node, probably since the last request
        if (closed && !unrepeatable.includes(method)) continue;
        const cause = abandoned ?? e;
        throw Object.assign(new ConchError("UNKNOWN_OUTCOME", `${endpoint} does not answer: ${reason(cause)}`), { cause });
      } finally {
        clearTimeout(timer);
        unsubscribe();
        exchange.abandon = undefined;
      }
    }
    if (service === "Locks" && status === 404 && !text.startsWith("{")) { // the node lacks that service
      throw new ConchError("NOT_ENABLED", `${endpoint} runs a version that does not support "${method}" in requests: upgrade all nodes`);
    }
    let answer;
    try {
      answer = JSON.parse(text);
    } catch {} // reported below
    const gateway = [502, 503, 504].includes(status); // a proxy may have answered, also with JSON
    if (!answer || typeof answer !== "object" || (gateway && !("definite" in answer))) {
      const code = gateway ? "UNKNOWN_OUTCOME" : "INTERNAL";
      throw new ConchError(code, `${endpoint} answered ${status} ${JSON.stringify(text.slice(0, 200))}, which is not of Conch`);
    }
    this.#heard = now();
    if (status === 200 && !("definite" in answer)) return answer; // one that took long has begun with 200
    if (answer.code === "CELL_ELSEWHERE") { // the nodes that have it come first from now on
      const others = this.#endpoints.filter((e) => !answer.endpoints.includes(e.text));
      this.#endpoints = [...readEndpoints(answer.endpoints.join(",")), ...others].slice(0, mostNodes);
      throw new ConchError("UNAVAILABLE", answer.message, answer);
    }
    const [, unknown] = /^(?:unknown rpc:|the body of .* unknown field) "(?:.*\/)?([^"]*)"/.exec(answer.message) ?? [];
    if (unknown) throw new ConchError("NOT_ENABLED", `${endpoint} runs a version that does not support "${unknown}" in requests: upgrade all nodes`, answer);
    throw new ConchError(answer.code ?? "INTERNAL", answer.message ?? text, answer);
  }
}

/** How a request is sent, and what it offers while it is in progress. */
class Exchange {
  endpoint = ""; // the node of a long poll
  sent = 0; // when the long poll was sent
  /** @type {string | undefined} */
  address; // the IP address that the request went to
  /** @type {(() => void) | undefined} */
  abandon; // ends the request

  /** @param {AbortSignal} [signal] @param {boolean} [background] The request does not keep the process alive. */
  constructor(signal, background) {
    this.signal = signal;
    this.background = background;
  }
}

/** The client has ended a request without an answer. */
class Abandoned extends Error {}

/**
 * Sends the next requests to another node. Idle connections may be as dead as the one that failed, so it closes them.
 * @param {{ text: string, host: string, port: string }} endpoint
 */
function avoid({ text, host, port }) {
  failed.set(text, now());
  if (addresses.has(host)) lookUp(host); // it may have moved
  for (const [name, sockets = []] of [agents, pollAgents].flatMap(Object.values).flatMap((agent) => Object.entries(agent.freeSockets))) {
    if (name.startsWith(`${host}:${port}:`)) for (const socket of sockets) socket.destroy();
  }
}

/** Returns the answer to a read of a key or election that does not exist, which has only the revision. @param {any} e */
function absent(e) {
  if (e?.code !== "NOT_FOUND") throw e;
  return e.details;
}

/** @param {string} kind @param {string} name */
function pathOf(kind, name) {
  try {
    return `/${kind}/${encodeURIComponent(name).replaceAll(".", "%2E")}`;
  } catch { // half of a character
    throw new ConchError("INVALID_ARGUMENT", `${JSON.stringify(name)} is not text in UTF-8`);
  }
}

/** @param {string} name @param {{ value?: string, valueBase64?: string } | undefined} found */
function textOf(name, found) {
  if (found?.valueBase64) throw new ConchError("INVALID_ARGUMENT", `${name}: its value is not text`);
  return found && (found.value ?? "");
}

/** @param {unknown} e @param {string[]} codes */
const hasCode = (e, codes) => e instanceof ConchError && codes.includes(e.code);

/** @param {unknown} e @param {string[]} [codes] */
const mayRepeat = (e, codes = repeatable) => hasCode(e, codes);

/** @param {unknown} e */
const overloaded = (e) => hasCode(e, ["OVERLOADED"]);

/** @param {any} e */
const reason = (e) => e.message || e.code || String(e);

/** Returns a random pause between half of the given time and all of it. @param {number} ms */
const jitter = (ms) => (ms * (1 + Math.random())) / 2;

/** @param {number} ms @param {AbortSignal} [signal] @param {boolean} [background] */
async function pause(ms, signal, background) {
  if (!signal) return sleep(ms, undefined, { ref: !background });
  const stop = new AbortController(), unsubscribe = onAbort(signal, () => stop.abort());
  await sleep(ms, undefined, { signal: stop.signal, ref: !background }).catch(() => signal.throwIfAborted()).finally(unsubscribe);
}

/** Returns what tells operators who holds a lock, as the conch command does. */
function labels() {
  const all = { host: hostname(), pid: String(process.pid), cmd: basename(process.argv[1] ?? ""), user: "" };
  try {
    all.user = userInfo().username;
  } catch {} // a container may have users without names
  return Object.fromEntries(Object.entries(all).filter(([, v]) => v).map(([k, v]) => [k, Buffer.from(v).subarray(0, 200).toString()]));
}

/**
 * Adds default labels to those that the user has given, as far as the cluster's limits allow.
 * @param {Record<string, string>} given @param {Record<string, string>} defaults
 */
function withDefaults(given, defaults) {
  for (const [key, value] of Object.entries(defaults)) {
    /** @type {Record<string, string>} */
    const merged = { [key]: value, ...given };
    const entries = Object.entries(merged);
    if (entries.length <= maxLabels && Buffer.byteLength(entries.flat().join("")) <= maxLabelBytes) given = merged;
  }
  return given;
}

/** Rejects labels that JSON would drop or change, such as a Map. @param {string} name @param {Record<string, string>} labels */
function checkLabels(name, labels) {
  if (!labels || typeof labels !== "object" || Symbol.iterator in labels || Object.values(labels).some((v) => typeof v !== "string")) {
    throw new TypeError(`${name}: labels must be a plain object whose values are strings`);
  }
}

/** @param {string} name @param {string} problem */
const invalid = (name, problem) => new ConchError("INVALID_ARGUMENT", `${name}: ${problem}`);

/** Returns the value of a holder or candidate, with invalid UTF-8 replaced. @param {{ value?: string, valueBase64?: string }} message */
const lossyValue = ({ value, valueBase64 = "" }) => value ?? Buffer.from(valueBase64, "base64").toString();

/**
 * Checks the options that describe a claim, and returns its request without the session and the timeout.
 * @param {"locks" | "elections"} kind @param {string} name @param {LockOptions & ElectOptions} options
 * @returns {Record<string, any>}
 */
function claimFields(kind, name, options) {
  const { labels = {}, lockDelayMs, atLeastMs, atMostMs, ...specific } = options;
  const { shared, or = [], and = [], under = [], permits, capacity, value, priority, preempt, tenureMs, agingMs, ...others } = specific;
  const [unknown] = Object.keys(others);
  if (unknown) throw invalid(name, `there is no option ${unknown}`);
  for (const [option, names] of Object.entries({ or, and })) {
    if (!Array.isArray(names) || names.some((n) => typeof n !== "string")) throw new TypeError(`${name}: ${option} is not a list of names`);
  }
  if (!Array.isArray(under) || under.some((c) => !(c instanceof Claim))) throw new TypeError(`${name}: under is not a list of claims`);
  checkLabels(name, labels);
  for (const [option, count = 0] of Object.entries({ permits, capacity, priority })) {
    if (!Number.isInteger(count)) throw invalid(name, `${option} must be a whole number, got ${typeof count === "number" ? count : JSON.stringify(count)}`);
  }
  const names = [name, ...or, ...and];
  for (const n of names) pathOf(kind, n); // which checks it

  /** @type {Record<string, any>} */
  const fields = { labels: { ...labels } };
  for (const [option, ms = 0] of Object.entries({ lockDelayMs, atLeastMs, atMostMs, tenureMs, agingMs })) {
    if (!Number.isFinite(ms) || ms < 0) throw invalid(name, `${option} must be a non-negative number of milliseconds, got ${ms}`);
    if (ms) fields[option] = Math.ceil(ms);
  }
  if (kind === "elections") {
    if (names.length > 1 || under.length || (permits ?? capacity) !== undefined) throw invalid(name, "and, or, under, permits and capacity are options of locks");
    return { ...fields, name, value, priority, preempt };
  }
  if (priority || preempt || tenureMs || agingMs) throw invalid(name, "priority, preempt, tenureMs and agingMs are options of elections");
  if (or.length && and.length) throw invalid(name, "and cannot be combined with or: request all of the locks, or one of them");
  if (capacity === undefined && permits !== undefined) throw invalid(name, "permits requires capacity, the semaphore's total number of permits");
  if (capacity !== undefined && shared) throw invalid(name, "shared and capacity cannot be combined: request a shared lock, or permits of a semaphore");
  const count = permits ?? 1;
  if (capacity !== undefined && !(count >= 1 && count <= capacity)) throw invalid(name, `cannot request ${count} of ${capacity} permits: must be between 1 and the capacity`);
  const mode = capacity === undefined ? { mode: shared ? "SHARED" : "EXCLUSIVE" } : { mode: "PERMITS", permits: count, capacity };
  const tokens = under.filter((c) => c.remainingMs() > 0).map((c) => c.token);
  return { ...fields, items: names.map((n) => ({ name: n, ...mode })), ...(or.length && { any: true }), ...(tokens.length && { under: tokens }) };
}

/**
 * Returns a claim without its session, and with the part of the wait that is left.
 * @param {Record<string, any>} what @param {number} until When a limited wait ends. @param {number} [waitMs]
 */
function claimRequest(what, until, waitMs) {
  const wait = waitMs ? { waitMs: Math.min(Math.max(1, Math.ceil(until - now())), yearMs) } : { try: waitMs === 0 };
  return { ...what, ...wait, labels: withDefaults(what.labels, labels()) };
}

/** Converts the error HELD from its form within a response to the form of an HTTP error. @param {Record<string, any>} error */
function httpError(error) {
  const { code, message, definite, sinceUnixMs, holderLabels } = error;
  const numbers = ["holder", "token", "position", "revision"].filter((field) => field in error).map((field) => [field, Number(error[field])]);
  const since = sinceUnixMs && { since: new Date(Number(sinceUnixMs)).toISOString() };
  return { code, message, definite, ...Object.fromEntries(numbers), ...since, ...(holderLabels && { holder_labels: holderLabels }) };
}

/** A lock or a leadership. It has a session of its own. Once it is lost or released, it stays so. */
export class Claim {
  /** Larger than those of all earlier holders. */
  token = 0;
  /** The names of all locks that were acquired together. @type {string[]} */
  names = [];
  /** The number of leaders that the election has had, including this one; 0 for a lock. */
  term = 0;
  /** How the previous holder or leader ended; undefined if none is known. @type {Predecessor | undefined} */
  predecessor;
  #client;
  #kind;
  #ttlMs;
  #session = "";
  #deadline = Infinity; // until there is a session
  #lost = new AbortController();
  #told = false; // the caller has got the error that says it is lost
  #closing = new AbortController(); // ends the waiting, and what runs in the background
  #ear = new Exchange(this.#closing.signal); // the long poll that hears of the grant, and then of the end of the claim
  #listening = false;
  #revision = ""; // up to which the claim is known to be held
  /** @type {Promise<void> | undefined} */
  #closed; // once it was released
  #method;
  /** @type {Record<string, any> | undefined} */
  #request; // that claimed it, and also tells what became of it; undefined: unsent or refused
  /** @type {object | undefined} */
  #opening; // finds the session while an OpenSession with the claim has no response
  #hasTemporaryKeys = false;
  #sequence = 0; // of the last request that changed something
  /** @type {Promise<unknown>} */
  #writing = Promise.resolve(); // the last write: they go one by one
  #sentAt = 0; // when the claim was last sent
  #upgradeDeadline = 0; // until when a claim that failed with NOT_ENABLED is retried
  #maxHoldDeadline = Infinity; // when atMostMs ends the claim
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #maxHoldTimer;
  /** Closing the session is not enough, because it would not count as a release. @internal */
  needsRelease = false;
  /** When the claim was granted, in Unix milliseconds on the cluster's clock. @internal */
  since = 0;
  #transferring = false; // a transfer is in flight, or has succeeded
  /** @type {Record<string, any>} */
  #fields = {}; // of the claim
  #leftBehind = ""; // says what may stay held, if the cancellation of the claim was not confirmed

  /** @internal @param {Client} client @param {"locks" | "elections"} kind @param {string} name @param {number} ttlMs */
  constructor(client, kind, name, ttlMs) {
    this.name = name;
    this.#client = client;
    this.#kind = kind;
    this.#ttlMs = ttlMs;
    this.#method = kind === "locks" ? "Acquire" : "Campaign";
  }

  /** @internal @param {Client} client @param {"locks" | "elections"} kind @param {string} name @param {any[]} rest */
  static async take(client, kind, name, rest) {
    const work = typeof rest.at(-1) === "function" ? rest.pop() : undefined;
    const { waitMs, ttlMs = defaultTtlMs, signal, ...options } = rest[0] ?? {};
    if (!((waitMs ?? 0) >= 0 && ttlMs > 0)) throw new ConchError("INVALID_ARGUMENT", `${name}: waitMs ${waitMs}, ttlMs ${ttlMs}: want milliseconds`);
    if (!name) throw new ConchError("INVALID_ARGUMENT", "name: it is empty: 1 to 512 bytes are allowed");
    if (typeof name !== "string") throw new TypeError(`the name is ${typeof name}, not a string`);
    const what = claimFields(kind, name, options);
    const claim = new Claim(client, kind, name, ttlMs);
    const unsubscribe = onAbort(signal, () => claim.#end("NOT_HOLDER", "the wait was aborted"));
    try {
      await claim.#acquire(what, JSON.stringify([kind, what.items ?? name, what.any, what.under, what.priority, what.preempt]), waitMs);
      claim.check(); // the signal may have aborted at the moment of the grant
    } catch (e) {
      const closed = claim.#close(true);
      if (signal?.aborted) closed.then(() => claim.#leftBehind && process.emitWarning(claim.#leftBehind, "ConchWarning"));
      signal?.throwIfAborted();
      await closed;
      if (claim.#leftBehind && e instanceof ConchError) e.message = e.message.replace(/(?= \(\w+\)$)/, () => `; ${claim.#leftBehind}`);
      throw e;
    } finally {
      unsubscribe();
    }
    if (!work) return claim;
    const alive = setInterval(() => {}, 2 ** 30); // nothing else keeps the process alive while work waits for the lock to end
    try {
      const result = await work(claim);
      if (!claim.#closed) claim.check(); // the work was not protected until its end
      return result;
    } finally {
      clearInterval(alive);
      await claim.#close();
    }
  }

  /** The session that holds it, under which operators see this process. */
  get session() {
    return this.#session;
  }

  /**
   * Aborts once the lock may be another's. The reason is the error Lost.
   * @returns {AbortSignal}
   */
  get signal() {
    return this.#lost.signal;
  }

  /** Returns for how long the lock is safe if nothing more is heard; 0: it is lost. */
  remainingMs() {
    return this.#over() ? 0 : Math.max(1, this.expiresAt - now());
  }

  /** Throws Lost if the lock may be another's. */
  check() {
    this.#told = this.#over();
    this.signal.throwIfAborted();
  }

  /**
   * Sets a key. The cell does it only while the lock is held; else this throws Lost.
   * @param {string} key @param {string} value
   * @param {{ temporary?: boolean }} [options] A temporary key is deleted when the lock is released or lost.
   * @returns {Promise<void>}
   */
  async put(key, value, { temporary = false } = {}) {
    if (typeof value !== "string") throw new TypeError(`${key}: the value is ${value === null ? value : typeof value}, not a string`);
    this.#hasTemporaryKeys ||= temporary;
    await this.#writeKey(key, { put: { key, value, session: temporary ? this.#session : "0" } });
  }

  /**
   * Sets a key if it was last changed at a revision, or is missing for revision 0. Returns the new revision, or undefined if not.
   * @internal
   * @param {string} key @param {string} value @param {string} revision
   */
  async putIfUnchanged(key, value, revision) {
    const txn = { compares: [{ target: "MOD", key, number: revision }], success: [{ put: { key, value } }] };
    const done = await this.#writeKey(key, { txn });
    return done.results[0].txn.succeeded ? done.revision : undefined;
  }

  /**
   * Sets the value of a leader or of an exclusive lock. The next holder finds the last value in its predecessor.
   * @param {string} value
   * @returns {Promise<void>}
   */
  async setValue(value) {
    if (typeof value !== "string") throw new TypeError(`${this.name}: the value is ${value === null ? value : typeof value}, not a string`);
    const lock = this.#kind === "locks";
    if (lock && this.#request?.items[0].mode !== "EXCLUSIVE") throw invalid(this.name, "only an exclusive lock can have a value");
    this.needsRelease = true; // so that the next holder can tell a finished predecessor from a failed one
    await this.#write("Proclaim", { name: this.name, token: this.token, value, ...(lock && { lock }) });
  }

  /**
   * Returns the waiting candidates of the election, next first.
   * @returns {Promise<Candidate[]>}
   */
  async candidates() {
    if (this.#kind !== "elections") throw invalid(this.name, "candidates() requires an election, but this is a lock");
    const { election } = await this.#client.find("ShowElection", { name: this.name }, openingMs).catch(absent);
    return (election?.candidates ?? []).map((/** @type {any} */ c) => ({ session: c.session, value: lossyValue(c), priority: c.priority ?? 0, labels: c.labels ?? {} }));
  }

  /**
   * Passes the leadership to a waiting candidate, or its session. Stop the leader's work first. If that candidate is not
   * waiting, this throws a ConchError with the code NOT_FOUND, and the caller remains the leader.
   * @param {Candidate | string} to
   * @returns {Promise<void>}
   */
  async transfer(to) {
    if (this.#kind !== "elections") throw invalid(this.name, "transfer() requires an election, but this is a lock");
    const session = typeof to === "string" ? to : to?.session;
    if (!session) throw invalid(this.name, "the candidate is missing: pass an element of candidates(), or its session");
    this.#transferring = true;
    try {
      await this.#write("Transfer", { name: this.name, token: this.token, to: session });
    } catch (e) {
      this.#transferring = false;
      if (mayRepeat(e)) this.#end("NOT_HOLDER", "the outcome of the transfer is unknown, so another candidate may lead");
      throw e;
    }
    this.needsRelease = false;
    await this.#close();
  }

  /** Gives the lock back. It throws Lost if the lock was lost and nothing has said so yet. A second time does nothing. */
  release = async () => {
    if (this.#closed) return this.#closed;
    try {
      if (!this.#told) this.check();
    } finally {
      await this.#close();
    }
  };

  [Symbol.asyncDispose]() {
    return this.release();
  }

  /** @param {string} key @param {object} operation */
  async #writeKey(key, operation) {
    const done = await this.#write("Txn", { compares: [heldCompare(this)], success: [operation] });
    if (done.succeeded) return done;
    this.#end("NOT_HOLDER", `another may hold it, and ${key} was not written`);
    this.check();
  }

  /**
   * Sends a request of the holder exactly once, after the earlier ones. It throws Lost if the claim is over.
   * @param {string} method @param {Record<string, unknown>} fields
   */
  #write(method, fields) {
    const done = this.#writing.then(async () => {
      this.check();
      const sequence = ++this.#sequence; // with it a repeated request takes effect once
      const body = { ...fields, session: this.#session, sequence, acked: sequence - 1 };
      try {
        return await this.#client.gates.requests.run(() => this.#client.call(method, body, this.#deadline));
      } catch (/** @type {any} */ e) {
        if (!["NOT_HOLDER", "SESSION_NOT_FOUND"].includes(e.code)) throw e;
        const alive = setInterval(() => {}, 2 ** 30); // the requests of verify do not keep the process alive
        await this.verify(this.#client.timeoutMs()).catch(() => {}); // finds the reason
        clearInterval(alive);
        this.check();
        throw e;
      }
    });
    this.#writing = done.catch(() => {});
    return done;
  }

  /**
   * Opens the session and waits for the grant.
   * @param {Record<string, any>} what @param {string} queue Is equal for claims that are granted in order. @param {number} [waitMs]
   */
  async #acquire(what, queue, waitMs) {
    const { signal } = this.#closing, { admission } = this.#client.gates;
    const until = now() + (waitMs ?? 0);
    this.#fields = what;
    const admitted = waitMs !== 0 && (await admission.enter(queue, signal, waitMs)); // after a timeout, the cell has the last word
    let granted;
    try {
      granted = await this.#open(() => claimRequest(what, until, waitMs), Math.min(openingMs, Math.max(leastMs, waitMs ?? openingMs)));
      granted ??= await this.#claim(what, until, waitMs);
    } finally {
      if (admitted) admission.leave(queue);
    }
    this.#checkSupported(what, granted);
    if (what.atMostMs) await this.#startMaxHold(Number(granted.atMostMs));
    this.names = what.any ? granted.names : (what.items ?? [what]).map((/** @type {any} */ item) => item.name);
    this.name = this.names[0];
    this.term = Number(granted.term ?? 0);
    this.since = Number(granted.sinceUnixMs ?? 0);
    const { token = 0, session = "", ended, reason = "", by = "", byIdentity = "" } = granted.predecessor ?? {};
    if (ended) {
      this.predecessor = { token: Number(token), session, ended: String(ended).replace("END_", "").toLowerCase(), value: lossyValue(granted.predecessor), reason, by, byIdentity };
    }
    this.needsRelease = Boolean(what.lockDelayMs || what.atLeastMs);
    this.#revision = granted.revision;
    this.token = Number(granted.token);
    this.follow();
  }

  /** Throws NOT_ENABLED if the grant shows that the node has ignored an option. @param {Record<string, any>} what @param {Record<string, any>} granted */
  #checkSupported(what, granted) {
    if (what.any && granted.names.length !== 1) throw new ConchError("NOT_ENABLED", `${this.name}: the node runs a version that cannot grant one of several locks`);
    const echoed = ["atLeastMs", "atMostMs", ...(this.#kind === "elections" ? ["lockDelayMs"] : [])];
    const ignored = echoed.find((option) => what[option] && !granted[option]);
    if (ignored) throw new ConchError("NOT_ENABLED", `${this.name}: the cluster does not support ${ignored} yet: upgrade all nodes`);
  }

  /** Sets when atMostMs ends the claim. The time left counts from sending the request, so the holder stops first. @param {number} leftMs */
  async #startMaxHold(leftMs) {
    const client = this.#client, { signal } = this.#closing;
    let deadline = this.#sentAt + leftMs;
    if (now() - this.#sentAt > leftMs / 20) { // the request has waited in the queue, so get a fresh figure
      const sent = now();
      const { atMostMs = 0 } = await client.gates.requests.run(() => client.call(this.#method, this.#request ?? {}, this.#deadline, signal), signal).catch((e) => {
        throw e.code?.startsWith?.("CLAIM_") ? new Lost(e.code, `${this.name}: ${e.details.message}`, e.details) : e;
      });
      deadline = Math.max(deadline, sent + Number(atMostMs));
    }
    this.#maxHoldDeadline = deadline - clockStepMs;
    const delayMs = this.#maxHoldDeadline - now(); // beyond the range of timers, the periodic check of Sessions ends the claim
    if (delayMs < 2 ** 31) this.#maxHoldTimer = setTimeout(() => this.#over(this.#maxHoldDeadline), Math.max(0, delayMs)).unref();
  }

  /**
   * Opens the session, and sends the claim along. Returns the grant, or undefined if the claim is queued or has not been made.
   * @param {() => object} request Returns the claim. @param {number} timeoutMs
   */
  async #open(request, timeoutMs) {
    const response = await this.#openWithClaim(request, timeoutMs), claim = response[this.#method.toLowerCase()];
    this.#session = response.session;
    if (claim) this.#request = { ...request(), session: this.#session, sequence: ++this.#sequence };
    else if (response.claimError?.code === "HELD") throw this.#notGranted(httpError(response.claimError));
    // Otherwise the claim is sent by itself with the same sequence number, and gets its result or its cached error.
    this.#deadline = this.#sentAt + this.#ttlMs * safe; // an earlier attempt may have opened it
    if (now() - this.#sentAt > this.#ttlMs / 3) {
      const unconfirmed = (this.#deadline = now() + this.#ttlMs); // until a keep-alive tells
      while (this.#deadline === unconfirmed && !this.#over()) {
        await this.#client.gates.requests.run(() => this.#client.sessions.renew([this], false), this.#closing.signal);
      }
    }
    this.check();
    this.#client.sessions.add(this);
    return claim?.token ? claim : undefined;
  }

  /**
   * Returns the response to OpenSession. Old nodes reject a claim in that request, and so do all nodes if the clocks differ.
   * @param {() => object} request Returns the claim. @param {number} timeoutMs
   */
  async #openWithClaim(request, timeoutMs) {
    const nonceBase64 = randomBytes(16).toString("base64"); // with it a repeated request opens one session
    const body = { nonceBase64, ttlMs: Math.round(this.#ttlMs), labels: labels() };
    // Without a response, a claim in this request cannot be cancelled. So it must not block others for long, or depose a leader.
    const lasting = this.#ttlMs > defaultTtlMs || this.#fields.atLeastMs || this.#fields.preempt;
    if (lasting || now() < this.#client.separateUntil) return this.#sendOpen(() => body, timeoutMs);
    try {
      return await this.#sendOpen(() => ({ ...(this.#opening ??= { ...body, createdUnixMs: Date.now() }), [this.#method.toLowerCase()]: request() }), timeoutMs);
    } catch (e) {
      this.#closing.signal.throwIfAborted();
      this.#opening = undefined;
      if (!hasCode(e, ["NOT_ENABLED", "INVALID_ARGUMENT", "SESSION_NOT_FOUND"])) throw e;
    }
    const response = await this.#sendOpen(() => body, timeoutMs);
    this.#client.separateUntil = now() + separateClaimsMs;
    return response;
  }

  /** @param {() => object} body @param {number} timeoutMs */
  async #sendOpen(body, timeoutMs) {
    const timedBody = () => {
      this.#sentAt ||= now();
      return body();
    };
    const send = () => this.#client.find("OpenSession", timedBody, timeoutMs, this.#closing.signal), closing = [...closingSessions];
    try {
      return await send();
    } catch (e) {
      if (!hasCode(e, ["LIMIT_REACHED"]) || !closing.length) throw e;
    }
    await Promise.all(closing); // their sessions may be what fills the quota
    return send();
  }

  /** @param {Record<string, any>} details */
  #notGranted(details) {
    const labels = Object.entries(details.holder_labels ?? {}).map(([k, v]) => `${k}=${v}`);
    return new NotGranted(details.code, [`${this.name}: ${details.message}`, ...(labels.length ? [labels.join(" ")] : [])].join(", "), details);
  }

  /**
   * Sends the claim until it is decided, and returns the grant.
   * @param {Record<string, any>} what @param {number} until When a limited wait ends. @param {number} [waitMs]
   * @returns {Promise<any>}
   */
  async #claim(what, until, waitMs) {
    const { signal } = this.#closing, { requests, waiters } = this.#client.gates;
    const send = () => this.#send((this.#request ??= { ...claimRequest(what, until, waitMs), session: this.#session, sequence: ++this.#sequence }));
    let granted;
    if (waitMs !== 0 && waiters.full() && !this.#request) { // a free lock needs no long poll
      granted = await this.#claim(what, until, 0).catch((e) => {
        if (!(e instanceof NotGranted)) throw e;
      });
    }
    for (let first = true; !granted; first = false) {
      const leftMs = waitMs === 0 ? 0 : waitMs ? until - now() : Infinity;
      if (leftMs <= 0) granted = await requests.run(send, signal); // the node answers at once
      else if (await waiters.enter("", signal, leftMs, first)) granted = await send().finally(() => waiters.leave());
    }
    return granted;
  }

  /** Sends the claim once. undefined: it is not decided, and keeps its place. @param {{ try?: boolean }} request */
  async #send(request) {
    const client = this.#client, { signal } = this.#closing;
    this.check();
    this.#sentAt = now();
    try {
      if (request.try) return await client.call(this.#method, request, this.#deadline, signal);
      // The connection may be dead, so ask again now and then, and sooner if other waiters need a connection.
      const timeoutMs = (Math.min(probeTimeoutMs, this.#ttlMs / 2) * maxPolls) / (maxPolls + client.gates.waiters.waiting);
      return await client.poll(this.#method, request, Math.max(timeoutMs, 250 + 2 * client.latencyMs), this.#ear);
    } catch (/** @type {any} */ e) {
      const upgrading = e.details?.code === "NOT_ENABLED" && now() < (this.#upgradeDeadline ||= now() + upgradeTimeoutMs);
      if (mayRepeat(e) || upgrading) return pause(client.backoffMs(e), signal);
      if (["HELD", "WAIT_TIMED_OUT", "DEADLOCK"].includes(e.code)) this.#request = undefined;
      throw ["HELD", "WAIT_TIMED_OUT"].includes(e.code) ? this.#notGranted(e.details) : e;
    }
  }

  /** Ends the claim for its user, with the first reason. Its keep-alives stop. @param {string} code @param {string} why */
  #end(code, why) {
    if (this.signal.aborted) return;
    if (this.#transferring && ["CLAIM_CANCELLED", "NOT_HOLDER"].includes(code)) [code, why] = ["CLAIM_TRANSFERRED", "the leadership was transferred"];
    clearTimeout(this.#maxHoldTimer);
    this.#client.sessions.remove(this);
    this.#lost.abort(new Lost(code, `${this.name}: ${why}`));
    this.#closing.abort(this.signal.reason);
  }

  /** Reports whether the lock may be another's. */
  #over(time = now()) {
    if (time >= this.#deadline) this.#end("SESSION_OVER", "the cluster was not reached in time");
    if (time >= this.#maxHoldDeadline) this.#end("CLAIM_EXPIRED", "its maximum hold time (atMostMs) is over");
    return this.signal.aborted;
  }

  /** @internal */
  get ttlMs() {
    return this.#ttlMs;
  }

  /** @internal */
  get deadline() {
    return this.#deadline;
  }

  /** When the claim ends unless a keep-alive is acknowledged. @internal */
  get expiresAt() {
    return Math.min(this.#deadline, this.#maxHoldDeadline);
  }

  /** Notes that the cluster has heard a keep-alive that was sent at a time. @internal @param {number} sent */
  extend(sent) {
    if (this.#over()) return; // an answer after the deadline does not bring the claim back
    this.#deadline = sent + this.#ttlMs * safe;
    this.follow();
  }

  /** Ends the claim, because its session is over or its keep-alive was refused. @internal @param {any} [refusal] */
  async expire(refusal) {
    const { releases } = this.#client.gates;
    this.#client.sessions.remove(this);
    if (refusal) return this.#end(refusal.code, refusal.details?.message ?? refusal.message);
    if (!this.token || this.#over() || !releases.tryEnter()) return this.#end("SESSION_OVER", "the cluster has ended the session");
    this.#end("SESSION_OVER", await this.#whyOver());
    releases.leave();
  }

  /** Moves the long poll to the node that the client's other requests go to. A holder that has none starts one. @internal */
  follow() {
    const { listeners } = this.#client.gates;
    this.#client.follow(this.#ear);
    if (!this.token || this.#listening || this.signal.aborted || !listeners.tryEnter()) return;
    this.#listening = this.#ear.background = true;
    this.#listen().catch(() => {}).finally(() => { // after an error, the next probe or keep-alive starts it again
      this.#listening = false;
      listeners.leave();
    });
  }

  /** Reads whether the claim is still held, and ends it if not. It throws if no node with a quorum answers. @internal @param {number} timeoutMs */
  async verify(timeoutMs) {
    const { token } = this;
    let held;
    try {
      const { session } = await this.#client.probe("ShowSession", { session: this.#session }, timeoutMs); // needs no permission
      held = (session[this.#kind] ?? []).includes(this.name);
    } catch (e) {
      if (mayRepeat(e, renewable)) throw e;
    }
    if (!token || held) return;
    try {
      await this.#askForEnd(timeoutMs);
    } finally {
      if (held === false) this.#end("NOT_HOLDER", "another may hold it"); // also if the request for the reason was rejected
    }
  }

  /** Hears from the cell that the claim has ended, when it does. */
  async #listen() {
    const { signal } = this.#closing;
    const path = `${pathOf(this.#kind, this.name)}?after=`;
    for (;;) {
      const shown = await this.#client.poll(path + this.#revision, undefined, listenMs, this.#ear).catch((e) => {
        if (mayRepeat(e)) return pause(Math.random() * relistenMs, signal, true);
        if (!["LOCK_NOT_FOUND", "NOT_FOUND"].includes(e.code)) throw e;
        return { lock: {} };
      });
      if (!shown) continue;
      const holders = shown.lock ? (shown.lock.holders ?? []) : [shown.election.leader ?? {}];
      if (!holders.some((/** @type {any} */ h) => h.token === String(this.token))) return this.#askForEnd(this.#client.timeoutMs());
      this.#revision = shown.revision;
      await pause(5 * holders.length, signal, true); // many may hold it, and come and go
    }
  }

  /** Repeats the claim, whose answer says how it has ended. It throws if no node with a quorum answers. @param {number} timeoutMs */
  async #askForEnd(timeoutMs) {
    try {
      await this.#client.probe(this.#method, this.#request, timeoutMs, this.#closing.signal);
    } catch (/** @type {any} */ e) {
      if (this.signal.aborted) return;
      if (e.code?.startsWith?.("CLAIM_")) this.#end(e.code, e.details.message);
      else if (e.code?.startsWith?.("SESSION_")) this.#end("SESSION_OVER", await this.#whyOver());
      else if (mayRepeat(e, renewable)) throw e;
    }
  }

  /** Returns why the cluster has ended the session, with what an operator gave as the reason. */
  async #whyOver() {
    const method = this.#kind === "locks" ? "LockHistory" : "ElectionHistory", timeoutMs = Math.min(this.#ttlMs / 6, this.#client.timeoutMs());
    const { tenures = [] } = await this.#client.attempt(method, { name: this.name, limit: 100 }, timeoutMs, undefined, true).catch(() => ({}));
    const ended = tenures.find((/** @type {any} */ t) => t.token === String(this.token) && t.reason);
    return ended ? `its session was ended by an operator (${ended.by ?? ""}): ${ended.reason}` : "the cluster has ended the session";
  }

  /**
   * Releases the claim, and reports whether that succeeded. If it was lost, this says that the holder's work has stopped, which ends the lock delay.
   * @param {boolean} lost @param {number} until
   */
  async #sendRelease(lost, until) {
    const send = (/** @type {string} */ name, fields = {}) => {
      const body = { session: this.#session, sequence: ++this.#sequence, name, token: this.token, ...fields };
      return this.#client.call(this.#kind === "locks" ? "Release" : "Resign", body, until);
    };
    // After other errors, the end of the session ends the claim, and the lock delay runs its full length.
    const code = lost ? "NOT_HOLDER" : await send(this.name).then(() => "", (e) => e.code);
    for (const name of code === "NOT_HOLDER" ? this.names : []) await send(name, { ended: true }).catch(() => {});
    return code === "";
  }

  /** Notes what may stay held. The end of the session ends the claim too, but not its minimum hold time. @param {any} e */
  #cancellationFailed(e) {
    const { items = [this.#fields], atLeastMs = 0, lockDelayMs = 0 } = this.#fields;
    if (!mayRepeat(e, renewable) && !(atLeastMs && e.code?.startsWith?.("SESSION_"))) return;
    const names = items.map((/** @type {any} */ item) => item.name).join(", ");
    this.#leftBehind = `the cluster did not confirm the cancellation, so ${names} may stay held for up to ${(this.#ttlMs + atLeastMs + lockDelayMs) / 1000} s`;
  }

  /**
   * Ends the session, and the claim with it. If no node answers, its TTL ends it.
   * @param {boolean} [withdraw] The caller never held the lock. If it was granted meanwhile, the next holder gets its predecessor's value.
   */
  #close(withdraw) {
    const client = this.#client, began = now(), lost = this.signal.aborted;
    let session = this.#session, claimSequence = this.#request?.sequence;
    const close = async () => {
      if (!session && this.#opening) { // the aborted request may have acquired the lock, as sequence number 1
        ({ session } = await client.call("OpenSession", this.#opening, now() + client.timeoutMs()).catch(() => ({})));
        claimSequence = 1;
      }
      if (!session) return;
      const until = Math.min(Math.max(this.#deadline, withdraw ? now() + firstMs : 0), Math.max(began, client.served) + leastMs);
      // Errors do not matter: the session is over, or will be.
      let empty = this.#transferring || !claimSequence;
      if (withdraw && claimSequence) await client.call("CancelClaim", { session, sequence: claimSequence + 1, claimSequence }, until).catch((e) => this.#cancellationFailed(e));
      else if (this.needsRelease) empty = await this.#sendRelease(lost, until);
      const closed = client.call("CloseSession", { session }, until).catch(() => {}).finally(() => closingSessions.delete(closed));
      if (empty && !this.#hasTemporaryKeys && closingSessions.size < maxRequests) closingSessions.add(closed);
      else await closed;
    };
    this.#closed ??= session || this.#opening ? client.gates.releases.run(close) : Promise.resolve(); // close runs after the listeners of the signal
    this.#end("NOT_HOLDER", "it was released");
    return this.#closed;
  }
}

// Once-per-period jobs follow the rules and the record format of the Go package sdk/once, which explains them.
// Times are Unix milliseconds, and durations are milliseconds.

const hourMs = 3_600_000, dayMs = 24 * hourMs;
const monday = 4 * dayMs; // periods are counted from here, so that weeks start on Monday
const maxEveryMs = 366 * dayMs;
const maxRuns = 50; // in a record
const maxSkewMs = 120_000; // how far the clock of a caller may be from that of the cluster
const maxWriteAttempts = 10; // while operators keep changing a record
const runTimes = ["begin", "end", "started", "ended", "called"]; // the fields of a run that are times

/** Divides time into periods. */
class Schedule {
  /** @param {number} every @param {number} at The start of a period, as an offset from midnight. @param {Intl.DateTimeFormat} [zone] */
  constructor(every, at, zone) {
    this.every = every;
    this.at = at;
    this.zone = zone; // undefined is the zone of this machine
    this.maxSkew = Math.min(maxSkewMs, Math.max(Math.floor(every / 10), 100)); // the limit is lower for short periods
  }

  /** Checks the options of once. @param {string} name @param {ScheduleOptions} options */
  static of(name, { everyMs, at = "00:00", timeZone }) {
    if (!(Number.isInteger(everyMs) && everyMs >= 1000 && everyMs <= maxEveryMs)) {
      throw invalid(name, `everyMs must be a whole number of milliseconds between 1 s and 366 days, got ${everyMs}`);
    }
    const [, hours, minutes] = /^([01]?\d|2[0-3]):([0-5]\d)$/.exec(at) ?? [];
    if (!hours) throw invalid(name, `at must be a time of day such as 02:30, got ${JSON.stringify(at)}`);
    let zone;
    try {
      zone = timeZone === undefined ? undefined : new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" });
    } catch {
      throw invalid(name, `unknown time zone ${JSON.stringify(timeZone)}: use a name such as Europe/Rome`);
    }
    return new Schedule(everyMs, Number(hours) * hourMs + Number(minutes) * 60_000, zone);
  }

  /**
   * Returns the effective time of a call: the caller's time, with its skew against the cluster's time capped.
   * @param {number} caller @param {number} cluster
   */
  callTime(caller, cluster) {
    return Math.min(Math.max(caller, cluster - this.maxSkew), cluster + this.maxSkew);
  }

  /** Returns the period that contains t. @param {number} t */
  period(t) {
    const n = this.#number(t);
    return { begin: this.#begin(n), end: this.#begin(n + 1) };
  }

  /** Counts the whole periods between two times. @param {number} start @param {number} end */
  countBetween(start, end) {
    const n = this.#number(start);
    return Math.max(0, this.#number(end) - n - (this.#begin(n) < start ? 1 : 0));
  }

  /** @param {number} t */
  #number(t) {
    t = Math.min(Math.max(t, -180 * 365 * dayMs), 180 * 365 * dayMs);
    let n = Math.floor((t - monday + this.#offset(t) - this.at) / this.every);
    while (this.#begin(n + 1) <= t) n++; // the clock was turned back across the start of the period
    return n;
  }

  /** Returns when the wall clock first shows the start of period n, or skips it. @param {number} n */
  #begin(n) {
    const wall = monday + n * this.every + this.at;
    for (let t = wall - 26 * hourMs; ; ) { // no zone is this far from UTC
      const offset = this.#offset(t);
      let begin = wall - offset;
      if (begin < t || this.#offset(begin) === offset) return Math.max(begin, t);
      while (begin - t > 1) { // bisect to the change of the offset
        const middle = Math.floor((t + begin) / 2);
        [t, begin] = this.#offset(middle) === offset ? [middle, begin] : [t, middle];
      }
      t = begin;
    }
  }

  /** @param {number} t */
  #offset(t) {
    if (this.every <= hourMs) return 0; // daylight saving time would skip or repeat such a period, so it follows UTC
    if (!this.zone) return -new Date(t).getTimezoneOffset() * 60_000;
    const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d+):(\d+)/.exec(this.zone.format(t)) ?? [];
    return (sign === "-" ? -1 : 1) * (Number(hours) * hourMs + Number(minutes) * 60_000);
  }
}

/** The run history of a job, as stored in the key once/NAME. It keeps the fields that it does not know. */
class JobRecord {
  /** As in the record, but with their times as numbers. @type {Record<string, any>[]} */
  runs = [];
  /** Stored after the runs, as an entry with an empty period. @type {Record<string, any> | undefined} */
  #pause;
  #fields;
  #every;
  #at; // undefined: each period starts with its run, as under sdk/gocron

  /** Parses a record. A value that another program wrote is an error, so that a run never overwrites it. @param {string} key @param {string} text */
  constructor(key, text) {
    try {
      const fields = (this.#fields = JSON.parse(text || "{}") ?? {});
      if (typeof fields !== "object" || Array.isArray(fields)) throw new Error("it is not a JSON object");
      const entries = (fields.runs ?? []).map(JobRecord.#parseRun);
      const every = (this.#every = fields.every_ms ?? 0), at = (this.#at = fields.at_ms ?? undefined);
      const empty = every === 0 && !entries.length && Object.keys(fields).every((field) => ["runs", "every_ms", "version"].includes(field));
      if (!empty && !(Number.isInteger(every) && every > 0 && every <= 100 * maxEveryMs)) throw new Error(`every_ms ${every} is not a valid period`);
      if (at !== undefined && !(Number.isInteger(at) && at >= 0 && at < dayMs)) throw new Error(`at_ms ${at} is not a valid time of day`);
      for (const entry of entries) this.#addEntry(entry);
    } catch (e) {
      throw invalid(`key ${key}`, `not a job record: ${reason(e)}; delete the key with conch kv del`);
    }
  }

  /** @param {Record<string, any>} stored */
  static #parseRun(stored) {
    /** @type {Record<string, any>} */
    const run = { missed: 0, attempt: 0, ...stored };
    for (const field of runTimes.filter((f) => run[f] || ["begin", "end", "started"].includes(f))) {
      run[field] = /^\d{4}-\d\d-\d\dT/.test(run[field]) ? Date.parse(run[field]) : NaN;
      if (Number.isNaN(run[field])) throw new Error(`${field} ${JSON.stringify(stored[field])} is not an RFC 3339 time`);
    }
    return run;
  }

  /** @param {Record<string, any>} entry */
  #addEntry(entry) {
    if (entry.begin === entry.end) {
      this.#pause = entry;
      return;
    }
    if (this.#pause) { // a caller that does not know pauses has counted the paused periods as missed
      const missed = Math.min(entry.missed, Math.max(0, Math.floor((entry.begin - this.pausedUntil) / this.#every)));
      Object.assign(entry, { paused: entry.missed - missed, missed: missed + this.#pause.missed });
      this.#pause = undefined;
    }
    this.runs.push(entry);
  }

  /** When the pause ends; -Infinity if there is none. */
  get pausedUntil() {
    return this.#pause ? Math.max(this.#pause.end, this.#pause.ended ?? 0) : -Infinity;
  }

  encode() {
    const times = (/** @type {Record<string, any>} */ run) => runTimes.filter((f) => typeof run[f] === "number").map((f) => [f, new Date(run[f])]);
    // Callers that do not know pauses take the pause for the last run, and must not repeat the real one.
    const end = Math.max(this.#pause?.end, (this.runs.at(-1)?.begin ?? -Infinity) + 1);
    const runs = this.runs.concat(this.#pause ? { ...this.#pause, begin: end, end } : []).map((run) => ({ ...run, ...Object.fromEntries(times(run)) }));
    return JSON.stringify({ ...this.#fields, version: 2, every_ms: this.#every, at_ms: this.#at, runs });
  }

  /** Records a run, and replaces any earlier attempt in the same period. @param {Schedule} schedule @param {Record<string, any>} run */
  put(schedule, run) {
    [this.#every, this.#at] = [schedule.every, schedule.at];
    if (this.runs.at(-1)?.begin === run.begin) {
      this.runs[this.runs.length - 1] = run;
      return;
    }
    this.runs = [...this.runs, run].slice(-maxRuns);
    this.#pause = run.started < this.pausedUntil ? { ...this.#pause, missed: 0 } : undefined;
  }

  /**
   * Returns the run that a call at t may start, or undefined if the job already ran in that period.
   * @param {Schedule} schedule @param {number} t @param {boolean} retry
   * @returns {Record<string, any> | undefined}
   */
  nextRun(schedule, t, retry) {
    const period = schedule.period(t), last = this.runs.at(-1);
    if (!last) return { ...period, missed: 0, attempt: 1 };
    // Even under a changed schedule, a period that has had the run gets no second one.
    const end = last.started >= period.begin ? last.end : Math.min(last.end, this.#earliestBegin(schedule, last.begin));
    if (period.begin >= end) {
      const skipped = schedule.countBetween(end, period.begin); // of these, the periods that overlap the pause were not missed
      const missed = this.#pause ? Math.min(skipped, this.#pause.missed + schedule.countBetween(this.pausedUntil, period.begin)) : skipped;
      return { ...period, missed, paused: skipped - missed, attempt: 1 };
    }
    if (!retry || last.exit === 0 || last.done || t >= last.end) return undefined;
    return { begin: last.begin, end: last.end, missed: last.missed, paused: last.paused, attempt: last.attempt + 1 };
  }

  /**
   * Returns when the next period may start after a schedule change, or Infinity if it must wait for the last period's end.
   * @param {Schedule} schedule @param {number} begin The start of the last period.
   */
  #earliestBegin(schedule, begin) {
    if (schedule.every < this.#every) return begin + schedule.every;
    if (schedule.every > this.#every || this.#at === undefined) return Infinity;
    if (schedule.at !== this.#at) return begin + Math.ceil(schedule.every / 2);
    // The time zone has changed. Machines that always differ in their zones may cause only one extra run in seven.
    const steady = this.runs.slice(-7).every((run, i, runs) => !i || run.begin - runs[i - 1].begin >= this.#every - Math.min(hourMs, this.#every / 8));
    return steady && schedule.period(begin).begin !== begin ? begin + Math.floor(schedule.every / 2) + 1 : Infinity;
  }

  /**
   * Adjusts the runs to the cluster's clock.
   * @param {Intl.DateTimeFormat | undefined} zone @param {number} time What that clock shows. @param {number} moved The sum of its corrections.
   */
  correct(zone, time, moved) {
    const schedule = new Schedule(this.#every, this.#at ?? 0, zone);
    let changed = false;
    for (const run of this.runs) {
      const located = JobRecord.#locate(run, schedule, moved - (run.moved_ms ?? 0), time);
      if (!located) continue;
      const [counted, ran] = located;
      run.called ??= run.started;
      run.moved_ms = (run.moved_ms ?? 0) + ran - counted;
      for (const field of ["begin", "end", "started", "ended"]) if (typeof run[field] === "number") run[field] += ran - counted;
      if (this.#at === undefined) continue;
      Object.assign(run, schedule.period(ran));
      changed = true;
    }
    if (changed) this.#recount(schedule);
  }

  /**
   * Returns the time that a run was counted for and the time when it really ran, or undefined if it stays where it is.
   * @param {Record<string, any>} run @param {Schedule} schedule @param {number} correction @param {number} time
   * @returns {[number, number] | undefined}
   */
  static #locate({ started, called }, schedule, correction, time) {
    const future = time + Math.max(10_000, schedule.maxSkew), latest = started + correction;
    if (!called) return latest <= future && future < started ? [started, latest] : undefined; // the writer did not know the cluster's clock
    const counted = schedule.callTime(called, started), offset = called - latest;
    if (called <= future && future < Math.min(started, latest)) return [counted, called]; // no correction explains it, but no run is in the future
    if (correction === 0 || (correction > 0 && (offset > schedule.maxSkew || Math.abs(offset) >= Math.abs(called - started)))) {
      return undefined; // the cluster's clock was right, and perhaps no node ran for a while
    }
    return [counted, offset > schedule.maxSkew ? counted + correction : called];
  }

  /** Counts the missed periods again, and keeps the last run of each period. @param {Schedule} schedule */
  #recount(schedule) {
    /** @type {Record<string, any>[]} */
    const runs = [];
    for (const run of this.runs) {
      const earlier = runs.at(-1);
      if (earlier && earlier.begin === run.begin) {
        runs.pop();
        Object.assign(run, { missed: earlier.missed, paused: earlier.paused, attempt: earlier.attempt + 1 });
      } else if (earlier) {
        run.missed = Math.max(0, schedule.countBetween(earlier.end, run.begin) - (run.paused ?? 0));
      }
      runs.push(run);
    }
    this.runs = runs;
  }
}

/** @param {Record<string, any>} run @returns {JobRun} */
const jobRun = ({ begin, end, attempt, missed, host = "", started, exit }) => (
  { begin: new Date(begin), end: new Date(end), attempt, missed, host, started: new Date(started), exit: exit ?? undefined }
);

/** Reports a problem that the caller's result or error does not show. @param {string} code @param {string} message */
const warn = (code, message) => process.emitWarning(message, { type: "ConchWarning", code });

/** A job's record and both clocks, as one read has found them. */
class JobState {
  /**
   * @param {string} key @param {any} response The response to a Range request with the clock.
   * @param {Schedule} schedule @param {number} grantedAt The time to use if the node does not report its clock; 0 if it is unknown.
   */
  constructor(key, { kvs, clock }, schedule, grantedAt) {
    const clusterTime = Number(clock?.unixMs ?? grantedAt);
    this.record = new JobRecord(key, textOf(key, kvs?.[0]) ?? "");
    this.revision = kvs?.[0]?.modRevision ?? "0"; // at which the record was last changed
    this.called = Date.now(); // on this machine's clock
    this.time = clusterTime || this.called; // on the cluster's clock
    this.moved = Number(clock?.movedMs ?? 0); // the sum of the corrections of the cluster's clock
    this.callTime = schedule.callTime(this.called, this.time);
    this.paused = this.time < this.record.pausedUntil;
    if (clusterTime) this.record.correct(schedule.zone, clusterTime, this.moved);
  }
}

/** One call of once: it acquires the job's lock, records the run that is due, runs the job, and records the result. */
class JobCall {
  #client;
  #name;
  #key;
  #schedule;
  #retry;
  #lockOptions;
  /** @type {{ error: unknown, attempt: number } | undefined} */
  #failure; // of the last attempt, if it may be retried

  /** @param {Client} client @param {string} name @param {OnceOptions} options */
  constructor(client, name, options) {
    const { everyMs, at, timeZone, retry = false, ttlMs, signal, labels = {}, lockDelayMs, atMostMs, ...others } = options;
    const [unknown] = Object.keys(others);
    if (unknown) throw invalid(name, `there is no option ${unknown}`);
    this.#client = client;
    this.#name = name;
    this.#key = `once/${name}`;
    this.#schedule = Schedule.of(name, { everyMs, at, timeZone });
    this.#retry = retry;
    checkLabels(name, labels);
    // By the label once, conch once tells other calls of a job from ordinary waiters.
    const labelled = withDefaults(labels, { once: `${everyMs / 1000}s` });
    this.#lockOptions = { ttlMs, signal, labels: labelled, lockDelayMs, atMostMs };
  }

  /** @param {(lock: Claim, run: JobRun) => unknown} job @returns {Promise<JobResult<any>>} */
  async call(job) {
    const { every } = this.#schedule;
    let lock;
    try {
      lock = await this.#lock(0);
    } catch (held) {
      if (!(held instanceof NotGranted)) throw held;
      const state = await this.#read(undefined, this.#lockOptions.signal), last = state.record.runs.at(-1);
      const running = last && String(last.token) === String(held.details.token) && state.callTime < last.end;
      if (state.paused || (running && !this.#retry)) return this.#skipped(state); // with retry, the call may have to take over from the holder
      lock = await this.#lock(every);
    }
    for (;;) {
      const alive = setInterval(() => {}, 2 ** 30); // nothing else keeps the process alive while the job waits for the lock to end
      try {
        const result = await this.#runIfDue(lock, job);
        if (result) return result;
      } finally {
        clearInterval(alive);
        await lock.release().catch(() => {}); // a lost lock is reported as the failure of the attempt
      }
      await pause(Math.min(1000 * 2 ** ((this.#failure?.attempt ?? 1) - 1), 300_000, every / 10), this.#lockOptions.signal);
      lock = await this.#lock(every);
    }
  }

  /** @param {number} waitMs */
  async #lock(waitMs) {
    const lock = await this.#client.lock(this.#name, { ...this.#lockOptions, waitMs });
    lock.needsRelease = true;
    return lock;
  }

  /**
   * Runs the job under its lock, if this period needs a run. undefined: the attempt has failed, and may be retried.
   * @param {Claim} lock @param {(lock: Claim, run: JobRun) => unknown} job
   * @returns {Promise<JobResult<unknown> | undefined>}
   */
  async #runIfDue(lock, job) {
    let state, run;
    try {
      [state, run] = await this.#recordStart(lock);
    } catch (e) {
      if (!(e instanceof Lost)) throw e;
      return this.#fail(e, 1);
    }
    if (!run) return this.#skipped(state);
    const began = performance.now(), [outcome] = await Promise.allSettled([(async () => job(lock, jobRun(run)))()]);
    const held = lock.remainingMs() > 0, exit = outcome.status === "fulfilled" ? 0 : 1;
    const recordError = held && (await this.#recordEnd(lock, state, Math.floor(performance.now() - began), exit).catch((e) => e));
    if (recordError) warn(recordError.code, `job ${JSON.stringify(this.#name)} finished, but its result could not be recorded, so the run counts as lost: ${recordError.message}`);
    const skew = this.#skewError(state, true);
    if (outcome.status === "rejected" || !held) {
      if (skew) warn(skew.code, skew.message); // the caller gets the job's own error
      return this.#fail(outcome.status === "rejected" ? outcome.reason : lock.signal.reason, run.attempt);
    }
    if (skew) throw skew;
    return { ran: true, paused: false, value: outcome.value, run: jobRun({ ...run, exit }), ...(recordError && { recordError }) };
  }

  /**
   * Records and returns the run that is due, if any. It throws the last failure if that cannot be retried any more.
   * @param {Claim} lock
   * @returns {Promise<[JobState, Record<string, any> | undefined]>}
   */
  async #recordStart(lock) {
    const { host = "", user = "" } = { ...labels(), ...this.#lockOptions.labels };
    for (let i = 0; i < maxWriteAttempts; i++) {
      const state = await this.#read(lock, this.#lockOptions.signal), { record } = state;
      const run = state.paused ? undefined : record.nextRun(this.#schedule, state.callTime, this.#retry);
      if (this.#failure && (state.paused || run?.attempt === 1)) {
        this.#retry = false;
        throw this.#failure.error;
      }
      if (!run) return [state, undefined];
      Object.assign(run, { token: lock.token, host, user, started: state.time, ended: null, exit: null, called: state.called, moved_ms: state.moved });
      record.put(this.#schedule, run);
      if (await this.#write(lock, state)) return [state, run];
    }
    throw this.#conflictError();
  }

  /** @param {Claim} lock @param {JobState} state @param {number} elapsedMs @param {number} exit */
  async #recordEnd(lock, state, elapsedMs, exit) {
    for (let i = 0; i < maxWriteAttempts; i++) {
      const last = state.record.runs.at(-1);
      if (last?.token !== lock.token) return; // the job was removed while it ran
      Object.assign(last, { ended: last.started + elapsedMs, exit });
      if (await this.#write(lock, state)) return;
      state = await this.#read(lock);
    }
    throw this.#conflictError();
  }

  #conflictError() {
    return new ConchError("UNAVAILABLE", `key ${this.#key} changed during each of ${maxWriteAttempts} attempts to record the run: stop what writes it`);
  }

  /**
   * Writes the record. false: it has changed since it was read, because conch once pause and rm do not take the lock.
   * @param {Claim} lock @param {JobState} state
   */
  async #write(lock, state) {
    state.revision = await lock.putIfUnchanged(this.#key, state.record.encode(), state.revision);
    return state.revision !== undefined;
  }

  /** @param {JobState} state @returns {JobResult<never>} */
  #skipped(state) {
    if (state.paused) return { ran: false, paused: true };
    const skew = this.#skewError(state, false);
    if (skew) throw skew;
    return { ran: false, paused: false, run: jobRun(state.record.runs[state.record.runs.length - 1]) };
  }

  /** Returns the error CLOCK_SKEW if the call has counted for another period than its caller meant. @param {JobState} state @param {boolean} ran */
  #skewError({ called, time, callTime }, ran) {
    const skewMs = Math.abs(called - time);
    if (skewMs <= maxSkewMs || this.#schedule.period(called).begin === this.#schedule.period(callTime).begin) return undefined;
    const problem = `this machine's clock is ${Math.floor(skewMs / 1000)} s ${called > time ? "ahead of" : "behind"} the cluster's clock`;
    const effect = `the call counted for another period; the job ${ran ? "ran" : "was skipped"}`;
    return new ConchError("CLOCK_SKEW", `${this.#name}: ${problem}, so ${effect}: correct the clock that is wrong`, { ran });
  }

  /** Throws an error, unless the job is to be retried. @param {unknown} error @param {number} attempt @returns {undefined} */
  #fail(error, attempt) {
    if (!this.#retry || this.#lockOptions.signal?.aborted) throw error;
    this.#failure = { error, attempt };
  }

  /** @param {Claim} [lock] @param {AbortSignal} [signal] */
  async #read(lock, signal) {
    const response = await this.#client.find("Range", { key: this.#key, clock: true }, openingMs, signal).catch((e) => {
      if (e.code !== "NOT_ENABLED") throw e;
      return this.#client.find("Range", { key: this.#key }, openingMs, signal);
    });
    return new JobState(this.#key, response, this.#schedule, lock?.since ?? 0);
  }
}

/** @type {{ environment: string, client: Client } | undefined} */
let cached;

/** Returns the same client while the environment stays the same, so that its limits hold for all callers together. */
function defaultClient() {
  const client = new Client(); // which checks the environment
  const environment = JSON.stringify(["CONCH_ENDPOINTS", "CONCH_CELL", "CONCH_CREDENTIAL_FILE", "CONCH_CERT"].map((name) => process.env[name]));
  if (cached?.environment !== environment) cached = { environment, client };
  return cached.client;
}

/**
 * Client.lock, for the cluster of the environment.
 * @type {Take<LockOptions>}
 */
export const lock = async (/** @type {string} */ name, /** @type {any[]} */ ...rest) => Claim.take(defaultClient(), "locks", name, rest);

/**
 * Client.elect, for the cluster of the environment.
 * @type {Take<ElectOptions>}
 */
export const elect = async (/** @type {string} */ name, /** @type {any[]} */ ...rest) => Claim.take(defaultClient(), "elections", name, rest);

/**
 * Client.once, for the cluster of the environment.
 * @template T
 * @param {string} name @param {OnceOptions} options @param {(lock: Claim, run: JobRun) => T} job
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
