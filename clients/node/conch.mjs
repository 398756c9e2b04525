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
 * a ConchError with the code DEADLOCK.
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
const agents = { http: new http.Agent({ keepAlive: true, maxFreeSockets: 8 }), https: new https.Agent({ keepAlive: true, maxFreeSockets: 8 }) };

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

/** Sends requests to any node that answers. */
export class Client {
  #endpoints;
  #options;
  #cell;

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
   * @param {{ signal?: AbortSignal }} [options] The signal ends it.
   * @returns {AsyncGenerator<string | undefined, void, void>}
   */
  watch(key, { signal } = {}) {
    return this.#watch(pathOf("keys", key), (answer) => textOf(key, answer.kvs?.[0]), signal);
  }

  /**
   * Yields the value of an election's leader, and again whenever it has changed; undefined: nobody leads.
   * @param {string} name
   * @param {{ signal?: AbortSignal }} [options] The signal ends it.
   * @returns {AsyncGenerator<string | undefined, void, void>}
   */
  watchLeader(name, { signal } = {}) {
    return this.#watch(pathOf("elections", name), (answer) => textOf(name, answer.election?.leader), signal);
  }

  /** @param {string} path @param {(answer: any) => string | undefined} read @param {AbortSignal} [signal] */
  async *#watch(path, read, signal) {
    let after = "", last;
    for (let first = true; ; ) {
      let answer;
      try {
        answer = after ? await this.listen(path + after, signal, false) : await this.find(path, undefined, openingMs, signal);
      } catch (/** @type {any} */ e) {
        if (!first && mayRepeat(e, renewable)) {
          after = ""; // the node may be gone: read again at another one
          await pause(pauseMs, signal);
          continue;
        }
        if (e.code !== "NOT_FOUND") throw e;
        answer = e.details;
      }
      after = `?after=${answer.revision}`;
      const value = read(answer);
      if (first || value !== last) yield value;
      last = value;
      first = false;
    }
  }

  /**
   * Calls without knowing whether any node answers: the next one is asked soon, and silence is an error after 5 s.
   * @internal
   * @param {string} method @param {object | undefined} body @param {number} patienceMs @param {AbortSignal} [signal]
   */
  async find(method, body, patienceMs, signal) {
    const until = now() + patienceMs;
    /** @type {Map<string, string>} */
    const silent = new Map(); // why, by node
    for (let heard = now(), tries = 0; ; tries++) {
      try {
        const timeoutMs = Math.min(patienceMs / 3, firstMs * 2 ** Math.floor(tries / this.#endpoints.length), heard + leastMs - now());
        return await this.once(method, body, Math.max(50, timeoutMs), signal);
      } catch (e) {
        if (e instanceof ConchError && e.cause) {
          silent.set(e.message.split(" ")[0], e.message.replace(/ \(\w+\)$/, ""));
        } else { // a node has answered
          heard = now();
          silent.clear();
        }
        if (!mayRepeat(e) || now() + pauseMs >= Math.min(until, heard + leastMs)) {
          throw silent.size ? new ConchError("UNAVAILABLE", `${[...silent.values()].join("; ")}; the nodes are named in CONCH_ENDPOINTS`) : e;
        }
      }
      await pause(pauseMs, signal);
    }
  }

  /**
   * Repeats a request unchanged until a node has decided it, or the time is over.
   * @internal
   * @param {string} method @param {object} body @param {number} until @param {number} patienceMs @param {AbortSignal} [signal]
   */
  async call(method, body, until, patienceMs, signal) {
    for (;;) {
      try {
        return await this.once(method, body, Math.max(50, Math.min(patienceMs, until - now())), signal);
      } catch (e) {
        if (!mayRepeat(e) || now() + pauseMs >= until) throw e;
      }
      await pause(pauseMs, signal);
    }
  }

  /**
   * Calls the best node, or reads a path of it (no body). If it fails, the next request goes to another one.
   * @internal
   * @param {string} method @param {object | undefined} body @param {number} timeoutMs @param {AbortSignal} [signal]
   * @param {boolean} [background] It does not keep the process alive.
   */
  async once(method, body, timeoutMs, signal, background) {
    const endpoint = this.#best();
    try {
      const path = body ? `/text/conch.v1.Conch/${method}` : method;
      return await this.#ask(endpoint, path, body && JSON.stringify(body), timeoutMs, signal, background);
    } catch (e) {
      if (mayRepeat(e)) failed.set(endpoint.text, now());
      throw e;
    }
  }

  /**
   * Returns what there is on a path once it has changed.
   * @internal
   * @param {string} path @param {AbortSignal} [signal] @param {boolean} [background]
   */
  listen(path, signal, background) {
    return this.#ask(this.#best(), path, undefined, listenMs, signal, background);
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
   * @param {string} path @param {string | undefined} body @param {number} timeoutMs @param {AbortSignal} [signal] @param {boolean} [background]
   * @returns {Promise<any>}
   */
  async #ask({ text: endpoint, host, port }, path, body, timeoutMs, signal, background) {
    let credentials;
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
      try {
        const options = { ...tls, host, port, method: body ? "POST" : "GET", path, headers, signal, lookup: find };
        const sent = (request = tls ? https.request({ ...options, agent: agents.https }) : http.request({ ...options, agent: agents.http }));
        timer = setTimeout(() => sent.destroy(new Error(`no answer within ${Math.round(timeoutMs)} ms`)), timeoutMs);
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
        if (request?.reusedSocket && e.code === "ECONNRESET" && !text) continue; // the node has closed it since the last request
        if (addresses.has(host)) lookUp(host); // it may have moved
        throw Object.assign(new ConchError("UNKNOWN_OUTCOME", `${endpoint} does not answer: ${reason(e)}`), { cause: e });
      } finally {
        clearTimeout(timer);
      }
    }
    let answer;
    try {
      answer = JSON.parse(text);
    } catch {
      const code = [502, 503, 504].includes(status) ? "UNKNOWN_OUTCOME" : "INTERNAL"; // a proxy may have answered
      throw new ConchError(code, `${endpoint} answered ${status} ${JSON.stringify(text.slice(0, 200))}, which is not of Conch`);
    }
    if (status === 200 && !("definite" in answer)) return answer; // one that took long has begun with 200
    if (answer.code === "CELL_ELSEWHERE") { // the nodes that have it come first from now on
      const others = this.#endpoints.filter((e) => !answer.endpoints.includes(e.text));
      this.#endpoints = [...readEndpoints(answer.endpoints.join(",")), ...others].slice(0, mostNodes);
      throw new ConchError("UNAVAILABLE", answer.message, answer);
    }
    throw new ConchError(answer.code ?? "INTERNAL", answer.message ?? text, answer);
  }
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

/** @param {any} e */
const reason = (e) => e.message || e.code || String(e);

/** @param {number} ms @param {AbortSignal} [signal] @param {boolean} [background] */
async function pause(ms, signal, background) {
  await sleep(ms, undefined, { signal, ref: !background }).catch(() => signal?.throwIfAborted());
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
  #deadline = 0;
  #lost = new AbortController();
  #told = false; // the caller has got the error that says it is lost
  #closing = new AbortController(); // ends what runs in the background
  #ear = new AbortController(); // the same for the connection on which news of the claim come
  /** @type {Promise<void> | undefined} */
  #closed; // once it was released
  #method = "";
  /** @type {object} */
  #request = {}; // that claimed it, and also tells what became of it
  #beat = 0;
  #sequence = 1; // of the last request that changed something
  #writing = Promise.resolve(); // the last put: they go one by one

  /** @internal @param {Client} client @param {"locks" | "elections"} kind @param {string} name @param {number} ttlMs */
  constructor(client, kind, name, ttlMs) {
    this.name = name;
    this.#client = client;
    this.#kind = kind;
    this.#ttlMs = ttlMs;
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
    const what = kind === "locks" ? { items, ...(or.length && { any: true }), ...(under.length && { under: under.map((c) => c.token) }) } : { name, value };
    const wait = waitMs > 0 ? { waitMs: Math.min(Math.ceil(waitMs), yearMs) } : { try: waitMs !== undefined };
    const claim = new Claim(client, kind, name, ttlMs);
    try {
      await claim.#open(Math.min(openingMs, Math.max(leastMs, waitMs ?? openingMs)), signal);
      await claim.#acquire({ ...what, ...wait }, signal);
    } catch (e) {
      const closed = claim.#close();
      if (!signal?.aborted) await closed;
      throw e;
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
    const compares = [{ target: "HELD_LOCK", key: this.name, number: this.token }];
    const sequence = ++this.#sequence; // with it a repeated request takes effect once
    const body = { compares, success: [{ put }], session: this.#session, sequence, acked: sequence - 1 };
    const done = await this.#client.call("Txn", body, this.#deadline, this.#ttlMs / 3);
    if (done.succeeded) return;
    this.#end("NOT_HOLDER", `another may hold it, and ${put.key} was not written`);
    this.check();
  }

  /** @param {number} patienceMs @param {AbortSignal} [signal] */
  async #open(patienceMs, signal) {
    const began = now();
    const nonceBase64 = randomBytes(16).toString("base64"); // with it a repeated request opens one session
    const body = { nonceBase64, ttlMs: Math.round(this.#ttlMs), labels: labels() };
    this.#session = (await this.#client.find("OpenSession", body, patienceMs, signal)).session;
    this.#deadline = began + this.#ttlMs * safe; // an earlier attempt may have opened it
    if (now() - began > this.#ttlMs / 3) {
      this.#deadline = now() + this.#ttlMs; // until a keep-alive tells
      await this.#keepAlive(false);
    }
    this.#keep();
  }

  /** @param {object} what @param {AbortSignal} [signal] */
  async #acquire(what, signal) {
    this.#request = { ...what, session: this.#session, sequence: 1, labels: labels() };
    this.#method = this.#kind === "locks" ? "Acquire" : "Campaign";
    let revision = "";
    while (!this.token) {
      this.check();
      try {
        // A node that is gone may never answer, so ask again now and then. The claim keeps its place.
        const granted = await this.#client.call(this.#method, this.#request, this.#deadline, this.#ttlMs / 2, signal);
        if (granted.names?.length > 1) throw new ConchError("NOT_ENABLED", `${this.name}: the node runs a version that cannot grant one of several locks`);
        this.name = granted.names?.[0] ?? this.name;
        revision = granted.revision;
        this.token = Number(granted.token);
      } catch (/** @type {any} */ e) {
        if (["HELD", "WAIT_TIMED_OUT"].includes(e.code)) {
          const labels = Object.entries(e.details.holder_labels ?? {}).map(([k, v]) => `${k}=${v}`);
          throw new NotGranted(e.code, [`${this.name}: ${e.details.message}`, ...(labels.length ? [labels.join(" ")] : [])].join(", "), e.details);
        }
        if (!mayRepeat(e)) throw e;
      }
    }
    this.check();
    this.#listen(revision);
  }

  /** Ends the claim for its user, with the first reason. @param {string} code @param {string} why */
  #end(code, why) {
    this.#lost.abort(new Lost(code, `${this.name}: ${why}`));
    this.#closing.abort();
    this.#ear.abort();
  }

  /** Reports whether the lock may be another's. */
  #over() {
    if (now() >= this.#deadline) this.#end("SESSION_OVER", "the cluster was not reached in time");
    return this.signal.aborted;
  }

  /** Keeps the session alive until the claim is closed or lost. */
  async #keep() {
    const { signal } = this.#closing;
    const watch = setInterval(() => this.#over(), this.#ttlMs / 20).unref(); // a longer timer would stand still while the machine is suspended
    try {
      for (;;) {
        await pause(this.#deadline - now() - this.#ttlMs * (safe - 1 / 3), signal, true); // a third of the TTL after the last one was sent
        await this.#keepAlive(true);
      }
    } catch (/** @type {any} */ e) {
      this.#end(e.code, e.details?.message ?? e.message); // unless it has ended before
    } finally {
      clearInterval(watch);
    }
  }

  /** Extends the deadline, or throws an error if it passes first. @param {boolean} background */
  async #keepAlive(background) {
    const { signal } = this.#closing;
    for (;;) {
      if (this.#over()) throw this.signal.reason;
      const body = { sessions: [{ session: this.#session, number: ++this.#beat }] };
      const sent = now();
      try {
        const { alive } = await this.#client.once("KeepAlive", body, this.#ttlMs / 6, signal, background);
        if (this.#over()) throw this.signal.reason; // an answer after the deadline does not bring the claim back
        if (!alive?.length) this.#end("SESSION_OVER", await this.#whyOver());
        else this.#deadline = sent + this.#ttlMs * safe;
        if (alive?.length) return;
      } catch (e) {
        if (!mayRepeat(e, renewable)) throw this.signal.aborted ? this.signal.reason : e;
        this.#ear.abort(); // the node may hang
        await pause(this.#ttlMs / 20, signal, background);
      }
    }
  }

  /** Hears from the cell that the claim has ended, when it does. @param {string} revision */
  async #listen(revision) {
    const { signal } = this.#closing;
    const path = `${pathOf(this.#kind, this.name)}?after=`;
    while (!signal.aborted) {
      this.#ear = new AbortController();
      try {
        const shown = await this.#client.listen(path + revision, this.#ear.signal, true);
        const holders = shown.lock ? (shown.lock.holders ?? []) : [shown.election.leader ?? {}];
        if (holders.some((/** @type {any} */ h) => h.token === String(this.token))) {
          revision = shown.revision;
          await pause(Math.min(1000, 5 * holders.length), signal, true).catch(() => {}); // many may hold it, and come and go
          continue;
        }
      } catch (/** @type {any} */ e) {
        if (!["LOCK_NOT_FOUND", "NOT_FOUND"].includes(e.code)) await pause(5 * pauseMs, signal, true).catch(() => {});
      }
      if (!signal.aborted) await this.#askForEnd();
    }
  }

  /** Repeats the claim, whose answer says how it has ended. */
  async #askForEnd() {
    try {
      await this.#client.once(this.#method, this.#request, this.#ttlMs / 6, this.#closing.signal, true);
    } catch (/** @type {any} */ e) {
      if (e.code?.startsWith?.("CLAIM_")) this.#end(e.code, e.details.message);
      else if (e.code?.startsWith?.("SESSION_")) this.#end("SESSION_OVER", await this.#whyOver());
    }
    await pause(pauseMs, this.#closing.signal, true).catch(() => {});
  }

  /** Returns why the cluster has ended the session, with what an operator gave as the reason. */
  async #whyOver() {
    const method = this.#kind === "locks" ? "LockHistory" : "ElectionHistory";
    const { tenures = [] } = await this.#client.once(method, { name: this.name, limit: 100 }, this.#ttlMs / 6, undefined, true).catch(() => ({}));
    const ended = tenures.find((/** @type {any} */ t) => t.token === String(this.token) && t.reason);
    return ended ? `its session was ended by an operator (${ended.by ?? ""}): ${ended.reason}` : "the cluster has ended the session";
  }

  /** Ends the session, and the claim with it. If no node answers, its TTL ends it. */
  #close() {
    this.#closed ??= (async () => {
      this.#end("NOT_HOLDER", "it was released");
      if (!this.#session) return;
      const until = Math.min(this.#deadline, now() + leastMs);
      await this.#client.call("CloseSession", { session: this.#session }, until, this.#ttlMs / 3).catch(() => {}); // it is over, or will be
    })();
    return this.#closed;
  }
}

/**
 * Client.lock, for the cluster of the environment.
 * @type {Take<LockOptions>}
 */
export const lock = async (/** @type {string} */ name, /** @type {any[]} */ ...rest) => Claim.take(new Client(), "locks", name, rest);

/**
 * Client.elect, for the cluster of the environment.
 * @type {Take<ElectOptions>}
 */
export const elect = async (/** @type {string} */ name, /** @type {any[]} */ ...rest) => Claim.take(new Client(), "elections", name, rest);

/**
 * Client.get, for the cluster of the environment.
 * @param {string} key
 */
export async function get(key) {
  return new Client().get(key);
}
