// Requests to the cluster: the choice of a node, timeouts and retries.

import { Route, addressesOf, avoidAddress, lastDisruption, lastFailure, markDisrupted, markFailed, markServing } from "./addresses.mjs";
import { ConnectionSearch, searchIntervalMs } from "./connection-search.mjs";
import { Pool, closeIdleConnections, requestPool } from "./connections.mjs";
import { isUnverified, wrongClusterKey } from "./credentials.mjs";
import { parseEndpoints } from "./endpoint.mjs";
import { ConchError, describeSilence, isOverloaded, isRetryable, messageOf } from "./errors.mjs";
import { Abandoned, Exchange } from "./exchange.mjs";
import { clockErrorMs, jitter, now, pause } from "./timing.mjs";
import { isRepeatable, parseResponse, responseError, rpcPath } from "./wire.mjs";

/** @import { Config } from "./config.mjs" */
/** @import { Endpoint } from "./endpoint.mjs" */
/** @import { Connection } from "./connections.mjs" */
/** @import { Limits } from "./limits.mjs" */

export const leaderlessTimeoutMs = 30_000; // for a cluster without a leader, unless the caller waits for less
export const silenceTimeoutMs = 5_000; // for finding a node that responds, however short the caller waits
export const firstTimeoutMs = 1_000; // for the first response of a node; a node that hangs costs no more
export const probeIntervalMs = 3_000; // between the linearizable reads by which holders, waiters and watches check their node
export const maxProbeTimeoutMs = 4_000; // so that two nodes that hang delay a change by less than 10 s
export const pollSilenceMs = 30_000; // for which the connection of a long poll may be silent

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
export const maxTransferMs = (body) => 1000 * Math.floor((3 * Buffer.byteLength(JSON.stringify(body))) / slowLinkBytesPerSecond);

/** Returns the pause of a background task after a number of failures in a row. @param {number} failures */
export const retryPauseMs = (failures) => jitter(Math.min(minBackoffMs * failures, maxBackoffMs));

/** Sends requests to any node that responds. A method without a body is a path to read. */
export class Transport {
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
