/**
 * Locks and elections of Conch, for Node 18 and later. Copy this file, and conch.d.mts for TypeScript.
 *
 *     import * as conch from "./conch.mjs";
 *
 *     await conch.lock("backup", async (lock) => {
 *       await upload(lock.token, lock.signal);  // what the lock protects should refuse smaller tokens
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
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { isIPv4 } from "node:net";
import { hostname, uptime, userInfo } from "node:os";
import { basename } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createSecureContext } from "node:tls";

const safe = 0.9; // of the TTL: the part in which the holder may rely on its session
const pauseMs = 100; // between attempts
const openingMs = 30_000; // for a cluster without a leader, unless the caller waits for less
const leastMs = 5_000; // the same, however short the caller waits, and for finding a node that answers
const firstMs = 1_000; // for the first answer of a node; a node that hangs costs no more
const yearMs = 31_536_000_000; // the cell counts no longer wait
const listenMs = 30_000; // in which a connection that waits for news may be silent
const probeMs = 3_000; // between the linearizable reads by which holders, waiters and watches check their node
const probeTimeoutMs = 4_000; // for such a read at most, so that two nodes that hang delay a change by less than 10 s

// Each request in progress takes a connection. Requests beyond these limits of a client wait in a queue.
const maxRequests = 32; // that a node answers at once; also the limit for releases, and for idle connections
const maxPolls = 256; // long polls of waiters; also the limit for those of holders and watches, of which the rest only probe
const maxWaiters = (maxPolls * 3) / 4; // in the cluster's queues; further waiters queue in the client ...
const minWaiters = 4; // ... if this many of the client's waiters for the same lock are ahead of them
const maxSingleProbes = 32; // holders that are checked one by one; more are checked in batches, if the client is permitted to

const maxKeepAlives = 1024; // sessions in one request, as the cluster allows
const maxCompares = 128; // in one transaction, as the cluster allows
const maxMissed = 1000; // values that a watch reads from the history at a time
const slowCallerMs = 1_000; // a caller that takes longer for the values of a key is given the newest one next

const repeatable = ["UNKNOWN_OUTCOME", "NO_LEADER", "OVERLOADED", "UNAVAILABLE"];
const renewable = [...repeatable, "UNAUTHENTICATED"]; // of a session: it outlives an access token that is renewed

/**
 * @typedef {object} Options
 * @property {number} [waitMs] For how long to wait; 0: not at all. Without it: for ever.
 * @property {number} [ttlMs] For how long the cluster keeps the claim of a silent process; 10,000 without it.
 * @property {AbortSignal} [signal] Ends the waiting. What is held stays held.
 */
/**
 * With shared, others that do the same hold it, too. With or, the first free one of the name and these is taken; the claim's
 * name says which. under are claims that the caller keeps while it waits: a wait that could never end because of them throws
 * a ConchError with the code DEADLOCK, and the claim passes the waiters that they block.
 * @typedef {Options & { shared?: boolean, or?: string[], under?: Claim[] }} LockOptions
 */
/** @typedef {Options & { value?: string }} ElectOptions All clients can read the value of a leader. */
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
/** @type {Map<string, import("node:dns").LookupAddress[]>} */
const addresses = new Map(); // of hosts, so that a name server that is away harms nothing
const pooling = { keepAlive: true, maxFreeSockets: maxRequests };
const agents = { http: new http.Agent(pooling), https: new https.Agent(pooling) };

/** @param {string} host @param {(error: Error | null, found?: import("node:dns").LookupAddress[]) => void} [done] */
function lookUp(host, done) {
  lookup(host, { all: true }, (error, found) => {
    if (!error) addresses.set(host, found);
    done?.(error, found);
  });
}

/** Finds a host as the module dns does. @param {string} host @param {any} options @param {(...answer: any[]) => void} done */
function find(host, options, done) {
  const tell = (/** @type {Error | null} */ error, /** @type {any[]} */ found = []) => {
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
      const { alive = [] } = await this.#client.once("KeepAlive", body, timeoutMs, undefined, background);
      const heard = new Set(alive.map((/** @type {any} */ a) => a.session));
      for (const c of claims) heard.has(c.session) ? c.extend(sent) : c.expire();
      return true;
    } catch (e) {
      if (!mayRepeat(e, renewable)) for (const c of claims) c.expire(e);
      await pause(Math.min(1000, ttlMs / 20), undefined, background);
      return false;
    }
  }

  /** @param {number} ttlMs @param {Set<Claim>} group */
  async #keepAlive(ttlMs, group) {
    const tickMs = Math.min(1000, ttlMs / 20); // a longer timer would stand still while the machine is suspended
    const deadlines = setInterval(() => group.forEach((c) => now() >= c.deadline && c.remainingMs()), tickMs).unref();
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
        dueMs = pauseMs * Math.min(++tries, 5);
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
    return this.#watch(pathOf("keys", key), read, options, async (seen, answer, slow, once, values) => {
      if (slow) return; // a caller that is slower than the writers gets the newest value
      while (values.length <= maxMissed && answer.kvs?.[0]?.modRevision - 1 > Number(seen.revision)) {
        answer = await once("Range", { key, revision: answer.kvs[0].modRevision - 1 });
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
    return this.#watch(pathOf("elections", name), read, options, async (seen, { election = {} }, _, once, values) => {
      const first = seen.election?.createRevision === election.createRevision ? Number(seen.election?.term ?? 0) + 1 : 1;
      const last = Number(election.term ?? 0) - (election.leader ? 1 : 0);
      if (first > last) return;
      const limit = Math.min(last - first + 17, maxMissed); // further leaders may have followed
      const { tenures = [] } = await once("ElectionHistory", { name, limit });
      for (const t of tenures.reverse()) {
        if (t.term >= first && t.term <= last && t.fromRevision > Number(seen.revision)) values.push(textOf(name, t));
      }
    });
  }

  /**
   * Follows a path. A long poll reports a change at once; after 3 s of silence a linearizable read checks the node.
   * @param {string} path @param {(answer: any) => string | undefined} read @param {WatchOptions} options
   * @param {(seen: any, answer: any, slow: boolean, once: (method: string, body: object) => Promise<any>, values: (string | undefined)[]) => Promise<void>} addMissed
   *   Appends the values between two answers, newest first. slow: the caller has fallen behind.
   */
  async *#watch(path, read, { signal, onConnection }, addMissed) {
    const { requests, listeners } = this.gates;
    let seen = await this.find(path, undefined, openingMs, signal).catch(absent), seenAt = now(), last = read(seen);
    yield last;

    /** Returns the values up to an answer, oldest first. @param {any} answer @param {boolean} slow @param {number} timeoutMs */
    const accept = async (answer, slow, timeoutMs) => {
      const values = [read(answer)];
      await addMissed(seen, answer, slow, (method, body) => this.once(method, body, timeoutMs, signal), values).catch((e) => {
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
        await pause(pauseMs, signal);
      } finally {
        listeners.leave();
      }
    };
    // Reads the present state, from one node after the other, until a node with a quorum answers.
    const reconnect = async () => {
      for (let began = now(), connected = true, tries = 0; ; ) {
        const timeoutMs = Math.min(this.timeoutMs(tries), probeTimeoutMs);
        const attempt = async () => accept(await this.once(path, undefined, timeoutMs, signal).catch(absent), false, timeoutMs);
        const values = await requests.run(attempt, signal).catch((e) => {
          if (!mayRepeat(e, renewable)) throw e;
        });
        if (values) {
          if (!connected) onConnection?.(true);
          return values;
        }
        if (connected && now() - began >= probeMs) onConnection?.((connected = false));
        await pause(pauseMs * Math.min(++tries, 5), signal);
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
   * @param {string} method @param {object | undefined} body @param {number} patienceMs @param {AbortSignal} [signal]
   * @param {() => void} [onStart] Is called before the first attempt.
   */
  find(method, body, patienceMs, signal, onStart) {
    const began = now();
    return this.gates.requests.run(async () => {
      let start = this.#gaveUp > Math.max(began, this.served) ? began : now();
      const silentUntil = () => Math.max(start, this.#heard) + leastMs;
      /** @type {Map<string, string>} */
      const silent = new Map(); // why, by node
      onStart?.();
      for (let tries = 0; ; tries++) {
        const sent = now(), timeoutMs = Math.max(50, Math.min(patienceMs / 3, this.timeoutMs(tries), silentUntil() - sent));
        try {
          return await this.once(method, body, timeoutMs, signal);
        } catch (e) {
          if (!mayRepeat(e)) throw e;
          if (e instanceof ConchError && e.cause) silent.set(e.message.split(" ")[0], e.message.replace(/ \(\w+\)$/, ""));
          else silent.clear(); // a node has answered
          start += Math.max(0, now() - sent - timeoutMs); // time in which the event loop was blocked is no silence of the nodes
          if (now() + pauseMs >= Math.min(start + patienceMs, silentUntil())) {
            this.#gaveUp = now();
            throw silent.size ? new ConchError("UNAVAILABLE", `${[...silent.values()].join("; ")}; the nodes are named in CONCH_ENDPOINTS`) : e;
          }
        }
        await pause(pauseMs, signal);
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
        return await this.once(method, body, Math.max(50, Math.min(this.timeoutMs(tries), until - now())), signal);
      } catch (e) {
        if (!mayRepeat(e) || now() + pauseMs >= until) throw e;
      }
      await pause(pauseMs, signal);
    }
  }

  /** Returns how long to wait for a response after so many failed attempts. That doubles once all nodes were tried. @internal */
  timeoutMs(tries = 0) {
    return Math.min(Math.max(firstMs, 2 * this.latencyMs), leastMs / 2) * 2 ** Math.min(Math.floor(tries / this.#endpoints.length), 6);
  }

  /**
   * Calls the best node, or reads a path of it (no body). If it fails, the next request goes to another one.
   * @internal
   * @param {string} method @param {object | undefined} body @param {number} timeoutMs @param {AbortSignal} [signal]
   * @param {boolean} [background] It does not keep the process alive.
   * @param {(e: unknown) => boolean} [harmless] Reports whether an error that permits a retry is no failure of the node.
   */
  async once(method, body, timeoutMs, signal, background, harmless) {
    const endpoint = this.#best(), sent = now();
    try {
      const answer = await this.#ask(endpoint, method, body, timeoutMs, new Exchange(signal, background));
      this.#recordResponse(sent);
      return answer;
    } catch (e) {
      if (mayRepeat(e) && !harmless?.(e)) avoid(endpoint);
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
    return this.once(method, body, timeoutMs, signal, true, overloaded);
  }

  /**
   * Sends a request that a node answers only after a change. undefined: it timed out or was moved, which is no failure.
   * @internal
   * @param {string} method @param {object | undefined} body @param {number} timeoutMs @param {Exchange} exchange
   */
  async poll(method, body, timeoutMs, exchange) {
    const endpoint = this.#best();
    exchange.endpoint = endpoint.text;
    try {
      return await this.#ask(endpoint, method, body, timeoutMs, exchange);
    } catch (e) {
      if (e instanceof ConchError && e.cause instanceof Abandoned) return undefined;
      if (mayRepeat(e)) avoid(endpoint);
      throw e;
    }
  }

  /** Ends a long poll unless it is at the node that the next request would go to. @internal @param {Exchange} exchange */
  follow(exchange) {
    if (exchange.endpoint !== this.#best().text) exchange.abandon?.();
  }

  /** @param {number} sent */
  #recordResponse(sent) {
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
    let path = body ? `/text/conch.v1.Conch/${method}` : method, credentials;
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
        const options = { ...tls, host, port, method: body ? "POST" : "GET", path, headers, lookup: find };
        const sent = (request = tls ? https.request({ ...options, agent: agents.https }) : http.request({ ...options, agent: agents.http }));
        // After a blocked event loop, timers run before sockets are read: let an answer that has arrived come first.
        timer = setTimeout(() => setImmediate(() => exchange.abandon === abandon && abandon(`no answer within ${Math.round(timeoutMs)} ms`)), timeoutMs);
        if (background) {
          timer.unref();
          sent.on("socket", (socket) => socket.unref());
        }
        sent.on("error", () => {}); // also one that comes after the answer has begun
        sent.end(body);
        const [response] = await once(sent, "response");
        status = response.statusCode;
        for await (const part of response.setEncoding("utf8")) {
          text += part;
          timer.refresh(); // a space says that the answer is still to come
        }
        break;
      } catch (/** @type {any} */ e) {
        signal?.throwIfAborted();
        if (!abandoned && request?.reusedSocket && e.code === "ECONNRESET" && !text) continue; // the node has closed it since the last request
        const cause = abandoned ?? e;
        throw Object.assign(new ConchError("UNKNOWN_OUTCOME", `${endpoint} does not answer: ${reason(cause)}`), { cause });
      } finally {
        clearTimeout(timer);
        unsubscribe();
        exchange.abandon = undefined;
      }
    }
    let answer;
    try {
      answer = JSON.parse(text);
    } catch {
      const code = [502, 503, 504].includes(status) ? "UNKNOWN_OUTCOME" : "INTERNAL"; // a proxy may have answered
      throw new ConchError(code, `${endpoint} answered ${status} ${JSON.stringify(text.slice(0, 200))}, which is not of Conch`);
    }
    this.#heard = now();
    if (status === 200 && !("definite" in answer)) return answer; // one that took long has begun with 200
    if (answer.code === "CELL_ELSEWHERE") { // the nodes that have it come first from now on
      const others = this.#endpoints.filter((e) => !answer.endpoints.includes(e.text));
      this.#endpoints = [...readEndpoints(answer.endpoints.join(",")), ...others].slice(0, mostNodes);
      throw new ConchError("UNAVAILABLE", answer.message, answer);
    }
    throw new ConchError(answer.code ?? "INTERNAL", answer.message ?? text, answer);
  }
}

/** How a request is sent, and what it offers while it is in progress. */
class Exchange {
  endpoint = ""; // the node of a long poll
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
  for (const [name, sockets = []] of [...Object.entries(agents.http.freeSockets), ...Object.entries(agents.https.freeSockets)]) {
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

/** @param {unknown} e @param {string[]} [codes] */
const mayRepeat = (e, codes = repeatable) => e instanceof ConchError && codes.includes(e.code);

/** @param {unknown} e */
const overloaded = (e) => mayRepeat(e, ["OVERLOADED"]);

/** @param {any} e */
const reason = (e) => e.message || e.code || String(e);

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

/** A lock or a leadership. It has a session of its own. Once it is lost or released, it stays so. */
export class Claim {
  /** Larger than those of all earlier holders. */
  token = 0;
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
  #sequence = 0; // of the last request that changed something
  #writing = Promise.resolve(); // the last put: they go one by one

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
    const { waitMs, ttlMs = 10_000, signal, shared, value, or = [], under = [], ...others } = rest[0] ?? {};
    const [unknown] = Object.keys(others);
    if (unknown) throw new ConchError("INVALID_ARGUMENT", `${name}: there is no option ${unknown}`);
    if (!((waitMs ?? 0) >= 0 && ttlMs > 0)) throw new ConchError("INVALID_ARGUMENT", `${name}: waitMs ${waitMs}, ttlMs ${ttlMs}: want milliseconds`);
    if (!name) throw new ConchError("INVALID_ARGUMENT", "name: it is empty: 1 to 512 bytes are allowed");
    if (typeof name !== "string") throw new TypeError(`the name is ${typeof name}, not a string`);
    if (!Array.isArray(or) || or.some((n) => typeof n !== "string")) throw new TypeError(`${name}: or is not a list of names`);
    if (!Array.isArray(under) || under.some((c) => !(c instanceof Claim))) throw new TypeError(`${name}: under is not a list of claims`);
    if (kind !== "locks" && or.length + under.length) throw new ConchError("INVALID_ARGUMENT", `${name}: or and under are options of locks`);
    for (const n of [name, ...or]) pathOf(kind, n); // which checks it
    const items = [name, ...or].map((n) => ({ name: n, mode: shared ? "SHARED" : "EXCLUSIVE" }));
    const tokens = under.filter((c) => c.remainingMs() > 0).map((c) => c.token);
    const what = kind === "locks" ? { items, ...(or.length && { any: true }), ...(tokens.length && { under: tokens }) } : { name, value };
    const claim = new Claim(client, kind, name, ttlMs);
    const unsubscribe = onAbort(signal, () => claim.#end("NOT_HOLDER", "the wait was aborted"));
    try {
      await claim.#acquire(what, JSON.stringify([kind, items, tokens]), waitMs);
      claim.check(); // the signal may have aborted at the moment of the grant
    } catch (e) {
      const closed = claim.#close(true);
      signal?.throwIfAborted();
      await closed;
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
    return this.#over() ? 0 : this.#deadline - now();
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
    const done = this.#writing.then(() => this.#put({ key, value, session: temporary ? this.#session : "0" }));
    this.#writing = done.catch(() => {});
    return done;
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

  /** @param {{ key: string, value: string, session: string }} put */
  async #put(put) {
    this.check();
    const sequence = ++this.#sequence; // with it a repeated request takes effect once
    const body = { compares: [heldCompare(this)], success: [{ put }], session: this.#session, sequence, acked: sequence - 1 };
    const done = await this.#client.gates.requests.run(() => this.#client.call("Txn", body, this.#deadline));
    if (done.succeeded) return;
    this.#end("NOT_HOLDER", `another may hold it, and ${put.key} was not written`);
    this.check();
  }

  /**
   * Opens the session and waits for the grant.
   * @param {object} what @param {string} queue Is equal for claims that are granted in order. @param {number} [waitMs]
   */
  async #acquire(what, queue, waitMs) {
    const { signal } = this.#closing, { admission } = this.#client.gates;
    const until = now() + (waitMs ?? 0);
    const admitted = waitMs !== 0 && (await admission.enter(queue, signal, waitMs)); // after a timeout, the cell has the last word
    let granted;
    try {
      await this.#open(Math.min(openingMs, Math.max(leastMs, waitMs ?? openingMs)));
      granted = await this.#claim(what, until, waitMs);
    } finally {
      if (admitted) admission.leave(queue);
    }
    if (granted.names?.length > 1) throw new ConchError("NOT_ENABLED", `${this.name}: the node runs a version that cannot grant one of several locks`);
    this.name = granted.names?.[0] ?? this.name;
    this.#revision = granted.revision;
    this.token = Number(granted.token);
    this.follow();
  }

  /** @param {number} patienceMs */
  async #open(patienceMs) {
    let began = 0;
    const nonceBase64 = randomBytes(16).toString("base64"); // with it a repeated request opens one session
    const body = { nonceBase64, ttlMs: Math.round(this.#ttlMs), labels: labels() };
    this.#session = (await this.#client.find("OpenSession", body, patienceMs, this.#closing.signal, () => (began = now()))).session;
    this.#deadline = began + this.#ttlMs * safe; // an earlier attempt may have opened it
    if (now() - began > this.#ttlMs / 3) {
      const unconfirmed = (this.#deadline = now() + this.#ttlMs); // until a keep-alive tells
      while (this.#deadline === unconfirmed && !this.#over()) {
        await this.#client.gates.requests.run(() => this.#client.sessions.renew([this], false), this.#closing.signal);
      }
    }
    this.check();
    this.#client.sessions.add(this);
  }

  /**
   * Sends the claim until it is decided, and returns the grant.
   * @param {object} what @param {number} until When a limited wait ends. @param {number} [waitMs]
   * @returns {Promise<any>}
   */
  async #claim(what, until, waitMs) {
    const { signal } = this.#closing, { requests, waiters } = this.#client.gates;
    const send = () => {
      const wait = waitMs ? { waitMs: Math.min(Math.max(1, Math.ceil(until - now())), yearMs) } : { try: waitMs === 0 };
      return this.#send((this.#request ??= { ...what, ...wait, session: this.#session, sequence: ++this.#sequence, labels: labels() }));
    };
    let granted;
    if (waitMs !== 0 && waiters.full()) { // a free lock needs no long poll
      granted = await this.#claim(what, until, 0).catch((e) => {
        if (!(e instanceof NotGranted)) throw e;
      });
    }
    while (!granted) {
      const leftMs = waitMs === 0 ? 0 : waitMs ? until - now() : Infinity;
      if (leftMs <= 0) granted = await requests.run(send, signal); // the node answers at once
      else if (await waiters.enter("", signal, leftMs, !this.#request)) granted = await send().finally(() => waiters.leave());
    }
    return granted;
  }

  /** Sends the claim once. undefined: it is not decided, and keeps its place. @param {{ try?: boolean }} request */
  async #send(request) {
    const client = this.#client, { signal } = this.#closing;
    this.check();
    try {
      if (request.try) return await client.call(this.#method, request, this.#deadline, signal);
      // The connection may be dead, so ask again now and then, and sooner if other waiters need a connection.
      const timeoutMs = (Math.min(probeTimeoutMs, this.#ttlMs / 2) * maxPolls) / (maxPolls + client.gates.waiters.waiting);
      return await client.poll(this.#method, request, Math.max(timeoutMs, 250 + 2 * client.latencyMs), this.#ear);
    } catch (/** @type {any} */ e) {
      if (mayRepeat(e)) return pause(pauseMs, signal);
      if (["HELD", "WAIT_TIMED_OUT", "DEADLOCK"].includes(e.code)) this.#request = undefined;
      if (!["HELD", "WAIT_TIMED_OUT"].includes(e.code)) throw e;
      const labels = Object.entries(e.details.holder_labels ?? {}).map(([k, v]) => `${k}=${v}`);
      throw new NotGranted(e.code, [`${this.name}: ${e.details.message}`, ...(labels.length ? [labels.join(" ")] : [])].join(", "), e.details);
    }
  }

  /** Ends the claim for its user, with the first reason. Its keep-alives stop. @param {string} code @param {string} why */
  #end(code, why) {
    if (this.signal.aborted) return;
    this.#client.sessions.remove(this);
    this.#lost.abort(new Lost(code, `${this.name}: ${why}`));
    this.#closing.abort(this.signal.reason);
  }

  /** Reports whether the lock may be another's. */
  #over() {
    if (now() >= this.#deadline) this.#end("SESSION_OVER", "the cluster was not reached in time");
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
        if (mayRepeat(e)) return pause(5 * pauseMs, signal, true);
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
    const { tenures = [] } = await this.#client.once(method, { name: this.name, limit: 100 }, timeoutMs, undefined, true).catch(() => ({}));
    const ended = tenures.find((/** @type {any} */ t) => t.token === String(this.token) && t.reason);
    return ended ? `its session was ended by an operator (${ended.by ?? ""}): ${ended.reason}` : "the cluster has ended the session";
  }

  /**
   * Ends the session, and the claim with it. If no node answers, its TTL ends it.
   * @param {boolean} [withdraw] The caller never held the lock. If it was granted meanwhile, the next holder gets its predecessor's value.
   */
  #close(withdraw) {
    const client = this.#client, session = this.#session, began = now();
    const close = async () => {
      const until = Math.min(Math.max(this.#deadline, withdraw ? now() + firstMs : 0), Math.max(began, client.served) + leastMs);
      // Errors do not matter: the session is over, or will be.
      const claimSequence = withdraw && this.#request?.sequence;
      if (claimSequence) await client.call("CancelClaim", { session, sequence: claimSequence + 1, claimSequence }, until).catch(() => {});
      await client.call("CloseSession", { session }, until).catch(() => {});
    };
    this.#closed ??= session ? client.gates.releases.run(close) : Promise.resolve(); // close runs after the listeners of the signal
    this.#end("NOT_HOLDER", "it was released");
    return this.#closed;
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
 * Client.get, for the cluster of the environment.
 * @param {string} key
 */
export async function get(key) {
  return defaultClient().get(key);
}
