// The renewal of sessions.

import { isOverloaded, isTransient } from "./errors.mjs";
import { sendKeepAlive } from "./keep-alive-round.mjs";
import { jitter, now, pause } from "./timing.mjs";
import { pollSilenceMs } from "./transport.mjs";

/** @import { Route } from "./addresses.mjs" */
/** @import { Hold } from "./hold.mjs" */
/** @import { Monitor } from "./monitor.mjs" */
/** @import { Transport } from "./transport.mjs" */

export const safeFraction = 0.9; // the part of the TTL in which the holder may rely on its session
const maxKeepAlives = 1024; // sessions in one request, as the cluster allows
const maxCopies = 7; // of one keep-alive
const failedCopies = 2; // to a single endpoint after a failed keep-alive
const overdueCopies = 4; // the same after the first overdue keep-alive, which leaves time for few others
const maxOpeningCopies = 2; // for a session that is being opened, because each of those has keep-alives of its own

/** Keeps the sessions of a client alive, with few requests however many sessions there are. */
export class KeepAlives {
  #transport;
  #monitor;
  #number = 0; // of the last keep-alive
  #nextCopies = 1; // of the next keep-alive to a single endpoint; more than 1 after a failed or overdue keep-alive
  /** @type {Map<number, Set<Hold>>} */
  #groups = new Map(); // by TTL, with a loop each

  /** @param {Transport} transport @param {Monitor} monitor */
  constructor(transport, monitor) {
    this.#transport = transport;
    this.#monitor = monitor;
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
   * Sends one keep-alive for sessions of the same TTL: to the best node, or to all nodes after a failure. false: the keep-alive has
   * failed or is overdue, and the next one is due. The response to an overdue keep-alive still counts.
   * @param {Hold[]} holds @param {boolean} background It is false while a caller waits for its session to open.
   */
  async renew(holds, background) {
    const [{ ttlMs }] = holds;
    const transport = this.#transport;
    const copies = Math.min(this.#nextCopies, transport.sawDeadNode() ? failedCopies : maxCopies);
    const routes = copies > 1 ? transport.freshRoutes(copies).slice(0, background ? maxCopies : maxOpeningCopies) : [transport.bestRoute()];
    const overdueMs = Math.min(ttlMs / 3, Math.max(ttlMs / 6, 2 * transport.latencyMs));
    const decided = new AbortController();
    try {
      const renewed = await Promise.race([this.#send(holds, routes), pause(overdueMs, decided.signal, background)]);
      this.#nextCopies = renewed ? 1 : Math.min(Math.max(overdueCopies, 2 * copies), maxCopies);
      return Boolean(renewed);
    } catch (/** @type {any} */ error) {
      this.#nextCopies = isOverloaded(error) ? 1 : failedCopies;
      if (!isTransient(error)) for (const hold of holds) hold.end(error.code, error.details?.message ?? error.message);
      await pause(jitter(Math.min(1000, ttlMs / 20)), undefined, background);
      return false;
    } finally {
      decided.abort();
    }
  }

  /** Reports whether a node has responded while a session needed the response. @param {Hold[]} holds @param {Route[]} routes */
  async #send(holds, routes) {
    const sent = now();
    const number = ++this.#number;
    const body = { sessions: holds.map(({ session }) => ({ session, number })) };
    const timeoutMs = Math.min(holds[0].ttlMs * safeFraction, pollSilenceMs);
    const isNeeded = () => holds.some((hold) => !hold.isOver() && hold.renewedAt < sent);
    const response = await sendKeepAlive(this.#transport, routes, body, timeoutMs, isNeeded);
    if (!response) return false;
    const renewed = new Set(response.alive?.map((/** @type {any} */ entry) => entry.session));
    for (const hold of holds) {
      if (renewed.has(hold.session)) this.#extend(hold, sent);
      else this.#expire(hold);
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

  /** @param {Hold} hold */
  #expire(hold) {
    this.remove(hold);
    this.#monitor.reportSessionEnd(hold);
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
      if (dueMs > 0) {
        await pause(Math.min(dueMs, 2 * tickMs), undefined, true);
        continue;
      }
      const batches = [];
      while (holds.length) batches.push(this.renew(holds.splice(0, maxKeepAlives), true));
      await Promise.all(batches);
    }
    clearInterval(deadlines);
    this.#groups.delete(ttlMs);
  }
}
