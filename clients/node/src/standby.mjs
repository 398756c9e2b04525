// The idle connection to another node, with which a holder needs no TLS handshake to survive a failover.

import { now } from "./timing.mjs";

/** @import { Route } from "./addresses.mjs" */
/** @import { Transport } from "./transport.mjs" */

const standbyDelayMs = 3_000; // before a standby is opened, on average
const maxStandbyDelayMs = 300_000; // to which that delay grows while no standby can be opened, or none lasts
const standbyCheckMs = 30_000; // between checks, which is less than the idle timeouts of nodes and of common load balancers

/**
 * Only a keep-alive takes the standby, which then becomes an ordinary connection.
 * HTTP responses do not name their node. Behind a load balancer, the standby may therefore lead to the node that is in use.
 */
export class Standby {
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
