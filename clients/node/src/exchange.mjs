// One HTTP request and its response.

import http from "node:http";
import { addressesOf } from "./addresses.mjs";
import { connect, pollPool, requestPool } from "./connections.mjs";
import { ConchError, messageOf } from "./errors.mjs";
import { onAbort } from "./timing.mjs";

/** @import { Endpoint } from "./endpoint.mjs" */
/** @import { Connection, Pool } from "./connections.mjs" */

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
export class Abandoned extends Error {}

/** Sends requests, one at a time, and lets others see and end the request in progress. */
export class Exchange {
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
