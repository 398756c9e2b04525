// The renewal of sessions.

import { Route } from "./addresses.mjs";
import { isOverloaded, isTransient } from "./errors.mjs";
import { Round, sendKeepAlive } from "./keep-alive-round.mjs";
import { Standby } from "./standby.mjs";
import { jitter, now, pause } from "./timing.mjs";
import { firstTimeoutMs, pollSilenceMs, probeIntervalMs, silenceTimeoutMs } from "./transport.mjs";

/** @import { Hold } from "./hold.mjs" */
/** @import { Monitor } from "./monitor.mjs" */
/** @import { Transport } from "./transport.mjs" */

export const safeFraction = 0.9; // the part of the TTL in which the holder may rely on its session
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
export class KeepAlives {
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
