// The connections that all clients of the process share, and how they are opened without adding load to a slow node.

import net from "node:net";
import tls from "node:tls";
import { addressesOf, lookupFor } from "./addresses.mjs";
import { maxRequests } from "./limits.mjs";
import { now } from "./timing.mjs";

/** @import { Endpoint } from "./endpoint.mjs" */

export const connectTimeoutMs = 5_000; // for which other requests wait for a connection attempt, and it outlives its own request
const tcpKeepAliveMs = 1_000;

/** @type {WeakMap<object, Map<string, Buffer>>} */
const tlsSessions = new WeakMap(); // by TLS settings and endpoint; a resumed session saves the node a signature

/** A socket, with what it leads to. */
export class Connection {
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
export class Pool {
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

export const requestPool = new Pool();
// Long polls for changes have connections of their own. A poll may end by closing its connection, so taking one from
// requestPool would make the next request, such as the release, connect again.
export const pollPool = new Pool();

/** @param {Endpoint} endpoint */
export function closeIdleConnections(endpoint) {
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
export async function connect(endpoint, secure, { pool, abandoned, quickMs, pinned, extra, standby, background }) {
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
