// The renewal of sessions.

import { isOverloaded, isTransient } from "./errors.mjs";
import { jitter, now, pause } from "./timing.mjs";

/** @import { Hold } from "./hold.mjs" */
/** @import { Monitor } from "./monitor.mjs" */
/** @import { Transport } from "./transport.mjs" */

export const safeFraction = 0.9; // the part of the TTL in which the holder may rely on its session
const maxKeepAlives = 1024; // sessions in one request, as the cluster allows

/** Keeps the sessions of a client alive, with few requests however many sessions there are. */
export class KeepAlives {
  #transport;
  #monitor;
  #number = 0; // of the last keep-alive
  #lastFailed = false; // the last keep-alive may have gone to a node that hangs or is cut off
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
   * Sends one keep-alive for sessions of the same TTL. false: it failed, and the pause before the next one is over.
   * @param {Hold[]} holds @param {boolean} background
   */
  async renew(holds, background) {
    const [{ ttlMs }] = holds;
    const sent = now();
    const number = ++this.#number;
    const body = { sessions: holds.map(({ session }) => ({ session, number })) };
    const timeoutMs = Math.min(ttlMs / 3, Math.max(ttlMs / 6, 2 * this.#transport.latencyMs));
    try {
      const { alive = [] } = await this.#send(body, timeoutMs, background);
      this.#lastFailed = false;
      const renewed = new Set(alive.map((/** @type {any} */ entry) => entry.session));
      for (const hold of holds) {
        if (renewed.has(hold.session)) this.#extend(hold, sent);
        else this.#expire(hold);
      }
      return true;
    } catch (/** @type {any} */ error) {
      this.#lastFailed = !isOverloaded(error);
      if (!isTransient(error)) for (const hold of holds) hold.end(error.code, error.details?.message ?? error.message);
      await pause(jitter(Math.min(1000, ttlMs / 20)), undefined, background);
      return false;
    }
  }

  /**
   * Returns the response to a keep-alive. After a failure, it sends two copies at once, each on a connection of its own. The
   * TTL leaves time for only two or three attempts, and a round-robin load balancer could pass each of them to the same bad node,
   * because other connections advance its rotation in between. Two consecutive connections reach different nodes.
   * @param {object} body @param {number} timeoutMs @param {boolean} background
   */
  async #send(body, timeoutMs, background) {
    if (!this.#lastFailed) return this.#transport.attempt("KeepAlive", body, timeoutMs, { background });
    const answered = new AbortController();
    const sendCopy = () => this.#transport.attempt("KeepAlive", body, timeoutMs, { background, signal: answered.signal });
    try {
      return await Promise.any([sendCopy(), sendCopy()]);
    } catch (/** @type {any} */ failures) {
      throw failures.errors[0];
    } finally {
      answered.abort();
    }
  }

  /** @param {Hold} hold @param {number} sent When the keep-alive was sent that the cluster has acknowledged. */
  #extend(hold, sent) {
    if (hold.isOver()) return; // a response after the deadline does not bring the lock back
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
      for (let i = 0; i < holds.length; i += maxKeepAlives) {
        const renewed = await this.renew(holds.slice(i, i + maxKeepAlives), true);
        if (!renewed) break;
      }
    }
    clearInterval(deadlines);
    this.#groups.delete(ttlMs);
  }
}
