// How a holder learns that the cluster has ended its lock.

import { hasCode, hasCodePrefix, isOverloaded, isRetryable, isTransient } from "./errors.mjs";
import { Exchange } from "./exchange.mjs";
import { now, pause } from "./timing.mjs";
import { maxProbeTimeoutMs, pollSilenceMs, probeIntervalMs, retryPauseMs } from "./transport.mjs";
import { heldCompare, pathOf } from "./wire.mjs";

/** @import { CredentialExpiry } from "./credential-expiry.mjs" */
/** @import { Hold } from "./hold.mjs" */
/** @import { Limits } from "./limits.mjs" */
/** @import { Transport } from "./transport.mjs" */

const pollDelayMs = 100; // for which a holder has no long poll, because most holds are shorter
const pollLingerMs = 1_000; // for which a long poll outlives its hold: the release answers it, which saves the connection
const maxLockPolls = 16; // locks with a long poll; the others are checked in batches, if the client is permitted to
const batchIntervalMs = 1_000; // between the checks of holders without a long poll
const maxSingleProbes = 32; // holders that are checked one by one; more are checked in batches, if the client is permitted to
const maxCompares = 128; // in one transaction, as the cluster allows
const minRepollMs = 3_000; // before a long poll follows a failover: its handshake can wait, since the probe notices a loss too
const maxRepollMs = 12_000;
const yieldMs = 100; // after which a probe that waits for a keep-alive looks again

/**
 * Watches the locks of a client. A long poll reports a loss at once, and holders without one are checked each second. Every
 * 3 s, linearizable reads check that the node has a quorum and that all locks are held, whatever the long polls deliver.
 */
export class Monitor {
  /** Resolves with true when the first request of the current probe ends. @type {Promise<boolean> | undefined} */
  probing;
  #transport;
  #limits;
  #expiry;
  #mustYield;
  /** @type {Set<Hold>} */
  #holds = new Set(); // with the waiters
  /** @type {Map<Hold, ReturnType<typeof setTimeout>>} */
  #young = new Map(); // the holders whose long poll is not due yet
  /** @type {Map<Hold, Exchange>} */
  #polls = new Map(); // of holders
  #lockPolls = 0; // how many of these polls are not for elections
  #running = false;
  #mayBatch = true; // the client may check many tokens in one transaction

  /**
   * @param {Transport} transport @param {Limits} limits @param {CredentialExpiry} expiry
   * @param {(dueAt: number) => boolean} mustYield Reports whether a probe must wait for a keep-alive.
   */
  constructor(transport, limits, expiry, mustYield) {
    this.#mustYield = mustYield;
    this.#transport = transport;
    this.#limits = limits;
    this.#expiry = expiry;
  }

  /** @param {Hold} hold */
  add(hold) {
    this.#holds.add(hold);
    if (!this.#running) this.#run();
  }

  /** @param {Hold} hold */
  granted(hold) {
    if (hold.signal.aborted) return;
    const startPoll = () => {
      this.#young.delete(hold);
      this.refreshPoll(hold);
    };
    this.#young.set(hold, setTimeout(startPoll, pollDelayMs).unref());
  }

  /** @param {Hold} hold */
  remove(hold) {
    this.#holds.delete(hold);
    clearTimeout(this.#young.get(hold));
    this.#young.delete(hold);
    const exchange = this.#polls.get(hold);
    if (exchange) setTimeout(() => exchange.abandon(), pollLingerMs).unref();
  }

  /** Ends the long polls that have outlived their holds. */
  abandonPolls() {
    for (const exchange of this.#polls.values()) exchange.abandon();
  }

  /** Moves a long poll to the node that the client's other requests go to. A holder that has none may start one. @param {Hold} hold */
  refreshPoll(hold) {
    this.#transport.movePoll(this.#polls.get(hold) ?? hold.exchange);
    if (!this.#lacksPoll(hold)) return;
    const isLock = hold.kind === "locks";
    if (isLock && this.#mayBatch && this.#lockPolls >= maxLockPolls) return;
    const admitted = this.#limits.tryStartOptionalPoll();
    if (!admitted) return;
    const exchange = new Exchange(undefined, true);
    this.#polls.set(hold, exchange);
    if (isLock) this.#lockPolls++;
    this.#poll(hold, exchange)
      .catch(() => {}) // after an error, the next probe or keep-alive starts it again
      .finally(() => {
        this.#polls.delete(hold);
        if (isLock) this.#lockPolls--;
        this.#limits.endOptionalPoll();
      });
  }

  /** @param {Hold} hold */
  #lacksPoll(hold) {
    return hold.token > 0 && this.#holds.has(hold) && !this.#young.has(hold) && !this.#polls.has(hold);
  }

  /**
   * Reads whether a lock is still held, and ends the hold if not. It throws if no node with a quorum responds.
   * @param {Hold} hold @param {number} timeoutMs
   */
  async verify(hold, timeoutMs) {
    const { token } = hold;
    let held;
    try {
      const { session } = await this.#transport.probe("ShowSession", { session: hold.session }, timeoutMs); // needs no permission
      held = (session[hold.kind] ?? []).includes(hold.name);
    } catch (error) {
      if (isTransient(error)) throw error;
      if (token && hasCodePrefix(error, "SESSION_")) return this.reportSessionEnd(hold);
    }
    if (!token || held) return;
    try {
      await this.#endWithReason(hold, timeoutMs);
    } catch (error) {
      hold.reasonUnknown = isRetryable(error) && !isOverloaded(error);
      throw error;
    } finally {
      if (held === false) hold.end("NOT_HOLDER", "another may hold it"); // also if the request for the reason was rejected
    }
  }

  /**
   * Ends a hold whose session the cluster no longer knows. Before its deadline, only an operator can have ended the session, so the
   * holder gets that operator's name and reason if the history responds quickly.
   * @param {Hold} hold
   */
  reportSessionEnd(hold) {
    return this.#endAfterLookup(hold, "SESSION_OVER", "the cluster has ended the session", async (timeoutMs) => {
      const why = await hold.readOperatorReason(now() + timeoutMs);
      hold.reasonUnknown = false;
      if (why) hold.end("SESSION_OVER", why);
    });
  }

  /** Ends a hold whose grant the cluster has taken away, although its session lives. @param {Hold} hold */
  reportGrantEnd(hold) {
    return this.#endAfterLookup(hold, "NOT_HOLDER", "another may hold it", async (timeoutMs) => {
      await this.#transport.probe(hold.method, hold.request, timeoutMs, hold.signal).catch((error) => {
        if (hasCodePrefix(error, "CLAIM_")) hold.end(error.code, error.details.message);
      });
    });
  }

  /**
   * Ends a hold, unless a short lookup has ended it with a better reason. A poll, a probe and a keep-alive may all notice the end.
   * @param {Hold} hold @param {string} code @param {string} why @param {(timeoutMs: number) => Promise<void>} endWithReason
   */
  #endAfterLookup(hold, code, why, endWithReason) {
    const { releases } = this.#limits;
    const end = async () => {
      this.remove(hold);
      hold.reasonUnknown = !hold.isOver();
      if (hold.token && hold.reasonUnknown && releases.tryEnter()) {
        await endWithReason(Math.min(hold.ttlMs / 6, this.#transport.timeoutMs())).catch(() => {}); // the release asks again
        releases.leave();
      }
      hold.end(code, why);
    };
    hold.endReport ??= end();
    return hold.endReport;
  }

  async #run() {
    this.#running = true;
    let dueMs = batchIntervalMs;
    let probeAt = now() + probeIntervalMs; // when all holds are checked next
    let failures = 0;
    let first = 0; // the index of the hold that such a check begins with
    for (;;) {
      await pause(dueMs, undefined, true);
      const dueAt = now();
      while (this.#mustYield(dueAt)) await pause(yieldMs, undefined, true);
      if (!this.#holds.size) break;
      const began = now();
      const timeoutMs = Math.min(2 * this.#transport.timeoutMs(failures), maxProbeTimeoutMs); // outlasts an election
      try {
        if (began >= probeAt - batchIntervalMs / 2) {
          await this.#probeAll(first, timeoutMs);
          probeAt = began + probeIntervalMs;
        } else if (this.#mayBatch) {
          await this.#verifyUnpolled(timeoutMs);
        }
        dueMs = Math.max(0, began + batchIntervalMs - now());
        failures = 0;
      } catch (error) {
        this.#mayBatch &&= isTransient(error); // a batch needs permission to observe both locks and elections
        probeAt = began;
        failures = isOverloaded(error) ? 0 : failures + 1;
        dueMs = isOverloaded(error) ? probeIntervalMs : retryPauseMs(failures);
        if (isOverloaded(error)) first = Math.floor(Math.random() * this.#holds.size); // so that every holder gets its turn
      }
    }
    this.#running = false;
  }

  /** @param {number} first @param {number} timeoutMs */
  async #probeAll(first, timeoutMs) {
    const all = [...this.#holds];
    const held = [...all.slice(first), ...all.slice(0, first)].filter((hold) => hold.token);
    const verified = this.verify(held[0] ?? all[0], timeoutMs);
    this.probing = Promise.allSettled([verified]).then(() => {
      this.probing = undefined;
      return true;
    });
    await verified;
    for (const hold of this.#holds) this.refreshPoll(hold);
    const size = this.#mayBatch && held.length > maxSingleProbes ? maxCompares : 1;
    for (let i = 1; i < held.length; i += size) await this.#verifyBatch(held.slice(i, i + size), timeoutMs);
    await this.#expiry.check((held[0] ?? all[0]).name).catch(() => {});
  }

  /** @param {number} timeoutMs */
  async #verifyUnpolled(timeoutMs) {
    const holds = [...this.#holds].filter((hold) => this.#lacksPoll(hold));
    for (let i = 0; i < holds.length; i += maxCompares) await this.#verifyBatch(holds.slice(i, i + maxCompares), timeoutMs, 0);
  }

  /**
   * Ends the holds that the cluster has ended. One transaction checks many, and bisection finds the lost ones.
   * @param {Hold[]} holds @param {number} timeoutMs
   * @param {number} [maxSingles] Up to this many holds are checked one by one.
   */
  async #verifyBatch(holds, timeoutMs, maxSingles = 4) {
    const held = holds.filter((hold) => !hold.signal.aborted);
    if (held.length <= maxSingles) {
      for (const hold of held) await this.verify(hold, timeoutMs);
      return;
    }
    const { succeeded } = await this.#transport.probe("Txn", { compares: held.map(heldCompare) }, timeoutMs);
    if (succeeded) return;
    const half = held.length >> 1;
    await this.#verifyBatch(held.slice(0, half), timeoutMs);
    await this.#verifyBatch(held.slice(half), timeoutMs);
  }

  /** Follows a lock with long polls until the holder is no longer among its holders. @param {Hold} hold @param {Exchange} exchange */
  async #poll(hold, exchange) {
    const { signal } = hold;
    while (!signal.aborted) {
      const path = `${pathOf(hold.kind, hold.name)}?after=${hold.revision}`;
      const shown = await this.#transport.poll(path, undefined, pollSilenceMs, exchange).catch((error) => {
        if (isRetryable(error)) return undefined;
        if (!hasCode(error, "LOCK_NOT_FOUND", "NOT_FOUND")) throw error;
        return { lock: {} };
      });
      if (!shown) await pause(minRepollMs + Math.random() * (maxRepollMs - minRepollMs), signal, true);
      if (!shown || signal.aborted) continue;
      /** @type {{ token?: string }[]} */
      const holders = shown.lock ? (shown.lock.holders ?? []) : [shown.election.leader ?? {}];
      if (!holders.some(({ token }) => token === String(hold.token))) return this.#endWithReason(hold, this.#transport.timeoutMs());
      hold.revision = shown.revision;
      await pause(5 * holders.length, signal, true); // many may hold it, and come and go
    }
  }

  /**
   * Repeats the claim, whose response says how it has ended. It throws if no node with a quorum responds.
   * @param {Hold} hold @param {number} timeoutMs
   */
  async #endWithReason(hold, timeoutMs) {
    try {
      await this.#transport.probe(hold.method, hold.request, timeoutMs, hold.signal);
    } catch (/** @type {any} */ error) {
      if (hold.signal.aborted) return;
      if (hasCodePrefix(error, "CLAIM_")) hold.end(error.code, error.details.message);
      else if (hasCodePrefix(error, "SESSION_")) await this.reportSessionEnd(hold);
      else if (isTransient(error)) throw error;
    }
  }
}
