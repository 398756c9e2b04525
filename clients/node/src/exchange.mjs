// One HTTP request and its response, on the connection pools that all clients of the process share.

import http from "node:http";
import https from "node:https";
import { addressesOf, lookupFor } from "./addresses.mjs";
import { ConchError, messageOf } from "./errors.mjs";
import { maxRequests } from "./limits.mjs";
import { onAbort } from "./timing.mjs";

/** @import { Endpoint } from "./config.mjs" */

/** Keeps connections with different TLS contexts apart, so that no request uses the certificate of another client. */
class ContextAgent extends https.Agent {
  /** @param {any} options */
  getName(options) {
    return `${super.getName(options)}:${options?.contextID}`;
  }
}

function newPool() {
  const options = { keepAlive: true, maxFreeSockets: maxRequests };
  return { http: new http.Agent(options), https: new ContextAgent(options) };
}

const requestPool = newPool();
// Long polls for changes have connections of their own. A poll may end by closing its connection, so taking one from
// requestPool would make the next request, such as the release, connect again.
const pollPool = newPool();

/** @param {Endpoint} endpoint */
export function closeIdleConnections({ host, port }) {
  for (const agent of [requestPool.http, requestPool.https, pollPool.http, pollPool.https]) {
    for (const [name, sockets = []] of Object.entries(agent.freeSockets)) {
      if (name.startsWith(`${host}:${port}:`)) for (const socket of sockets) socket.destroy();
    }
  }
}

/** Reports whether a request would reuse a connection. @param {Endpoint} endpoint @param {{ contextID?: number }} [tls] */
export function hasIdleConnection({ host, port }, tls) {
  return Object.entries((tls ? requestPool.https : requestPool.http).freeSockets).some(([name, sockets = []]) => {
    const matches = name.startsWith(`${host}:${port}:`) && (!tls || name.endsWith(`:${tls.contextID}`));
    return matches && sockets.some((socket) => !socket.destroyed);
  });
}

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
  /** @type {http.ClientRequest | undefined} */
  #request;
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
    if (!this.#request) return;
    this.#abandoned ??= new Abandoned(why);
    this.#request.destroy(this.#abandoned);
  }

  /**
   * Returns the response. Without a response, it throws UNKNOWN_OUTCOME with the network error as its cause.
   * @param {Endpoint} endpoint
   * @param {{ path: string, body?: string, token?: string, tls?: object, repeatable: boolean, hostAsAddress?: boolean }} message
   *   Without a body, it is a GET. With hostAsAddress, the Host header has the IP address in place of the endpoint's name.
   * @param {number} timeoutMs For how long the node may be silent.
   */
  async send(endpoint, message, timeoutMs) {
    for (;;) {
      const unsubscribe = onAbort(this.signal, () => this.abandon());
      try {
        return await this.#roundTrip(endpoint, message, timeoutMs);
      } catch (/** @type {any} */ error) {
        this.signal?.throwIfAborted();
        const closedWhileIdle = !this.#abandoned && this.#request?.reusedSocket && error.code === "ECONNRESET" && !this.#text;
        if (closedWhileIdle && message.repeatable) continue;
        const cause = this.#abandoned ?? error;
        const mayNeedTls = cause.code === "ECONNRESET" && !message.tls && !closedWhileIdle && !this.#text;
        const reason = mayNeedTls ? "connection closed: if the cluster uses TLS, set CONCH_CACERT" : messageOf(cause);
        throw Object.assign(new ConchError("UNKNOWN_OUTCOME", `${endpoint.text} does not answer: ${reason}`), { cause });
      } finally {
        unsubscribe();
        this.#request = undefined;
        this.#abandoned = undefined;
        this.#text = "";
      }
    }
  }

  /**
   * @param {Endpoint} endpoint @param {Parameters<Exchange["send"]>[1]} message @param {number} timeoutMs
   * @returns {Promise<{ status: number, text: string }>}
   */
  #roundTrip(endpoint, message, timeoutMs) {
    const request = this.#open(endpoint, message);
    this.#request = request;
    // After a blocked event loop, timers run before sockets are read. setImmediate lets a response that has arrived come first.
    const timeOut = () => this.#request === request && this.abandon(`no answer within ${Math.round(timeoutMs)} ms`);
    const timer = setTimeout(() => setImmediate(timeOut), timeoutMs);
    if (this.background) timer.unref();
    request.on("socket", (socket) => {
      const noteAddress = () => {
        this.address = socket.remoteAddress ?? this.address;
      };
      if (socket.connecting) socket.once("connect", noteAddress);
      else noteAddress();
      if (this.background) socket.unref();
    });
    return new Promise((resolve, reject) => {
      request.on("error", reject);
      request.on("response", (response) => {
        response.setEncoding("utf8");
        response.on("data", (part) => {
          if (this.#request !== request) return;
          this.#text += part;
          timer.refresh(); // a space says that the response is still to come
        });
        response.on("error", reject);
        response.on("end", () => resolve({ status: response.statusCode ?? 0, text: this.#text }));
      });
      request.end(message.body);
    }).finally(() => clearTimeout(timer));
  }

  /** @param {Endpoint} endpoint @param {Parameters<Exchange["send"]>[1]} message */
  #open(endpoint, { path, body, token, tls, hostAsAddress }) {
    const { host, port } = endpoint;
    const first = this.pinned ?? addressesOf(endpoint)[0];
    this.address = first?.address;
    /** @type {Record<string, string>} */
    const headers = { "Content-Type": "application/json" };
    if (token) headers.Authorization = `Bearer ${token}`;
    if (hostAsAddress && first) headers.Host = first.family === 6 ? `[${first.address}]:${port}` : `${first.address}:${port}`;
    const pool = !body && this.polled ? pollPool : requestPool;
    const options = { host, port, method: body ? "POST" : "GET", path, headers, lookup: lookupFor(endpoint, this.pinned) };
    return tls ? https.request({ ...tls, ...options, agent: pool.https }) : http.request({ ...options, agent: pool.http });
  }
}
