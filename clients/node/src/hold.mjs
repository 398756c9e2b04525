// The state of one acquisition, from its request to its release.

import { Lost, hasCode, hasCodePrefix, isRetryable, isTransient } from "./errors.mjs";
import { Exchange } from "./exchange.mjs";
import { maxRequests } from "./limits.mjs";
import { lostReason } from "./term-reason.mjs";
import { keepingProcessAlive, maxTimerMs, now } from "./timing.mjs";
import { firstTimeoutMs, maxTransferMs, silenceTimeoutMs } from "./transport.mjs";
import { heldCompare } from "./wire.mjs";

/** @import { Core } from "./core.mjs" */
/** @import { ClaimOptions } from "./options.mjs" */
/** @import { Predecessor } from "./types.mjs" */

/** The requests of all clients that close empty sessions in the background. @type {Set<Promise<unknown>>} */
export const closingSessions = new Set();

/** Returns the body of CancelClaim. @param {string} session @param {number} claimSequence */
const cancellation = (session, claimSequence) => ({ session, sequence: claimSequence + 1, claimSequence });

/** One request for a lock or a leadership, with a session of its own. Once it has ended, it stays so. */
export class Hold {
  session = "";
  /** Until when the session is safe without another keep-alive. */
  deadline = Infinity;
  /** When the newest acknowledged keep-alive was sent. */
  renewedAt = -Infinity;
  /**
   * The claim as it was sent; undefined if it is unsent or rejected. Repeating the request tells what became of the claim.
   * @type {Record<string, any> | undefined}
   */
  request;
  /** Finds the session while an OpenSession with the claim has no response. @type {object | undefined} */
  openRequest;
  /** The OpenSession without a claim, whose nonce also finds the session. @type {object} */
  plainOpenRequest = {};
  /** An OpenSession has had a connection, so a node may have received it. */
  wasSent = false;

  // The grant. The token is 0 until then.
  token = 0;
  /** @type {string[]} */
  names = [];
  term = 0;
  /** @type {Predecessor | undefined} */
  predecessor;
  /** The revision up to which the lock is known to be held. */
  revision = "";

  /** Closing the session is not enough, because it would not count as a release. */
  needsRelease = false;
  hasTemporaryKeys = false;
  /** A function runs under the lock, and releases the lock when it returns. */
  hasWork = false;
  /** A transfer is in flight, or has succeeded. */
  transferring = false;
  /** The loss was reported without its cause, because the cluster was slow to tell it. close asks again. */
  reasonUnknown = false;
  /**
   * Set once the cluster has reported the end of the grant or its session. Resolves when the hold has ended with the cause.
   * @type {Promise<void> | undefined}
   */
  endReport;
  /** The cluster did not confirm the cancellation of the claim. */
  leftBehind = false;
  /** No node has decided the withdrawal in time, so the request may still be queued or granted. */
  withdrawalPending = false;

  #ended = new AbortController();
  #isWithdrawn = false;
  #resignReason = "";
  #sequence = 0; // of the last request that changed something
  /** @type {Promise<unknown>} */
  #lastWrite = Promise.resolve(); // writes go one by one
  #maxHoldDeadline = Infinity; // when atMostMs ends the hold
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #maxHoldTimer;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #forgetTimer;
  /** @type {Promise<void> | undefined} */
  #closed;

  /** @param {Core} core @param {ClaimOptions} options */
  constructor(core, { kind, name, ttlMs, sessionTtlMs, fields }) {
    this.core = core;
    this.kind = kind;
    this.name = name;
    this.ttlMs = ttlMs;
    this.sessionTtlMs = sessionTtlMs;
    this.fields = fields;
    this.method = kind === "locks" ? "Acquire" : "Campaign";
    /** Aborts when the hold ends. The reason is the error Lost. */
    this.signal = this.#ended.signal;
    /** The long poll that reports the grant. */
    this.exchange = new Exchange(this.signal);
  }

  /** Whether the holder has given the lock up. */
  get released() {
    return this.#closed !== undefined;
  }

  /** Returns the next sequence number. With it, a repeated request takes effect once. */
  nextSequence() {
    return ++this.#sequence;
  }

  /** Reports whether another client may hold the lock. It ends a hold whose time is over. */
  isOver(time = now()) {
    if (time >= this.deadline) {
      const { rejection } = this.core.transport;
      this.end("SESSION_OVER", rejection ? `the cluster rejects the credential: ${rejection}` : "the cluster was not reached in time");
    }
    if (time >= this.#maxHoldDeadline) this.end("CLAIM_EXPIRED", "its maximum hold time (atMostMs) is over");
    return this.signal.aborted;
  }

  remainingMs() {
    return this.isOver() ? 0 : Math.max(1, Math.min(this.deadline, this.#maxHoldDeadline) - now());
  }

  /** Throws Lost if another client may hold the lock. */
  check() {
    if (this.isOver()) throw this.signal.reason;
  }

  /**
   * Returns the error Lost for work that has failed after the loss. The work's own error becomes its cause, unless the loss has
   * caused that error, as with an aborted timer.
   * @param {unknown} error
   */
  lossInsteadOf(error) {
    const lost = this.signal.reason;
    const causes = new Set();
    for (let next = /** @type {any} */ (error); next && !causes.has(next); next = next.cause) causes.add(next);
    if (!causes.has(lost)) lost.cause ??= error;
    return lost;
  }

  /** Sets when the maximum hold time ends. @param {number} deadline */
  endAt(deadline) {
    this.#maxHoldDeadline = deadline;
    const delayMs = deadline - now(); // beyond the range of timers, the periodic check of KeepAlives ends the hold
    if (delayMs <= maxTimerMs) this.#maxHoldTimer = setTimeout(() => this.isOver(deadline), Math.max(0, delayMs)).unref();
  }

  /** Ends the hold for its user, with the first reason. Its keep-alives stop. @param {string} code @param {string} why */
  end(code, why) {
    if (this.signal.aborted) return;
    const transferred = this.transferring && ["CLAIM_CANCELLED", "NOT_HOLDER"].includes(code);
    const lost = transferred
      ? new Lost("CLAIM_TRANSFERRED", `${this.name}: the leadership was transferred`)
      : new Lost(code, `${this.name}: ${why}`);
    clearTimeout(this.#maxHoldTimer);
    this.core.keepAlives.remove(this);
    this.core.monitor.remove(this);
    if (this.token && !this.released && !this.hasWork) {
      // The cluster keeps the place of a lost lock for this long at most. Until then, Client.close confirms the stop.
      const keptMs = Math.min(this.sessionTtlMs + (this.fields.lockDelayMs ?? 0), maxTimerMs);
      this.#forgetTimer = setTimeout(() => this.core.held.delete(this), keptMs).unref();
    }
    this.#ended.abort(lost);
    const givenUp = this.released || transferred || code === "CLOSED";
    if (this.token && !givenUp) this.#warnOfLoss();
  }

  #warnOfLoss() {
    this.core.warn(`lost ${this.kind === "locks" ? "lock" : "leadership"} ${this.signal.reason.message}`, "LOST");
  }

  /**
   * Sends a request of the holder exactly once, after the earlier ones. It throws Lost if the hold is over.
   * @param {string} method @param {Record<string, unknown>} fields
   */
  write(method, fields) {
    const { limits, monitor, transport } = this.core;
    const written = this.#lastWrite.then(async () => {
      this.check();
      const sequence = this.nextSequence();
      const body = { ...fields, session: this.session, sequence, acked: sequence - 1 };
      try {
        return await limits.requests.run(() => this.#sendWrite(method, body));
      } catch (error) {
        if (!hasCode(error, "NOT_HOLDER", "SESSION_NOT_FOUND")) throw error;
        await keepingProcessAlive(monitor.verify(this, transport.timeoutMs())).catch(() => {}); // finds the reason
        this.check();
        throw error;
      }
    });
    this.#lastWrite = written.catch(() => {});
    return written;
  }

  /**
   * Repeats a write until the session's deadline. A large write can outlast that deadline, so it gets a second period if the session
   * was renewed meanwhile.
   * @param {string} method @param {object} body
   */
  async #sendWrite(method, body) {
    const transferMs = maxTransferMs(body);
    const send = () => this.core.transport.retryUntil(method, body, this.deadline, undefined, transferMs);
    try {
      return await send();
    } catch (error) {
      if (!transferMs || !isRetryable(error) || this.isOver()) throw error;
      return send();
    }
  }

  /** Runs an operation on a key if the lock is held, and throws Lost otherwise. @param {string} key @param {object} operation */
  async writeKey(key, operation) {
    const response = await this.write("Txn", { compares: [heldCompare(this)], success: [operation] });
    if (response.succeeded) return response;
    this.end("NOT_HOLDER", `another may hold it, and ${key} was not written`);
    throw this.signal.reason;
  }

  /** Makes close resign with a reason, unless the leadership was lost or given up. @param {string} reason */
  resignWith(reason) {
    if (this.released || (this.isOver() && !hasCode(this.signal.reason, "CLOSED"))) return;
    this.#resignReason = reason;
    this.needsRelease = true;
  }

  /**
   * Releases the lock, and ends its session. For a lost lock, either request confirms that the work has stopped. If no node responds
   * in time, the close goes on in the background. It never throws.
   */
  close() {
    const lost = this.signal.aborted && !hasCode(this.signal.reason, "CLOSED");
    const began = now();
    return this.#closeWith(async () => {
      const deadline = this.#closeDeadline(began, firstTimeoutMs);
      if (lost && this.reasonUnknown) await this.#findReason((now() + deadline) / 2); // the rest is for the release
      // A session that the holder has given up may still live, and its interrupted work must not count as released.
      if (this.#isSessionOver() && !this.fields.lockDelayMs) this.needsRelease = false;
      const empty = this.needsRelease ? await this.#sendRelease(lost, deadline) : this.transferring;
      await this.#closeSession(empty, deadline);
    });
  }

  /**
   * Is close for a caller that never held the lock. If it was granted meanwhile, the next holder gets its predecessor's value.
   * @param {boolean} [isOutage] The request has failed because no node responds, so the caller does not wait for its session again.
   */
  withdraw(isOutage) {
    const began = now();
    this.#isWithdrawn = true;
    return this.#closeWith(async () => {
      if (!this.wasSent) return; // as for most calls in an outage, whose withdrawals would delay the requests after it
      if (this.session || !isOutage) await this.#sendWithdrawal(began);
      else this.withdrawalPending = true;
      if (this.withdrawalPending) this.core.cleanups.add(this);
    });
  }

  /**
   * Sends an unconfirmed release or withdrawal again. The nonce identifies the session, because a cluster that was recreated during
   * the outage may have given the session's ID to another client.
   * @param {(method: string, body: object) => Promise<any>} send
   */
  async repeatCleanup(send) {
    const { session } = await send("OpenSession", this.openRequest ?? this.plainOpenRequest);
    if (this.#isWithdrawn) {
      await send("CancelClaim", cancellation(session, this.request?.sequence ?? 1)).catch((error) => {
        if (isRetryable(error)) throw error;
      });
    }
    await send("CloseSession", this.#closeRequest(session));
  }

  /** Reports whether the holder has lost its session, or has given the session up. */
  #isSessionOver() {
    return !this.#isWithdrawn && hasCode(this.signal.reason, "SESSION_OVER");
  }

  /** Returns the body of CloseSession. @param {string} session */
  #closeRequest(session) {
    return this.#isSessionOver() ? { session, reason: lostReason } : { session };
  }

  /** @param {() => Promise<void>} send Runs after the listeners of the signal. */
  #closeWith(send) {
    if (this.#closed) return this.#closed;
    const { limits, releases } = this.core;
    const sent = this.session || this.openRequest ? limits.releases.run(send) : Promise.resolve();
    const closed = sent.finally(() => releases.delete(closed));
    releases.add(closed);
    this.#closed = closed;
    clearTimeout(this.#forgetTimer);
    this.core.held.delete(this);
    this.end("NOT_HOLDER", "it was released");
    return this.#closed;
  }

  /**
   * Returns until when a caller waits: while the session lives, and while any node responds.
   * @param {number} began @param {number} minMs
   */
  #closeDeadline(began, minMs) {
    const sessionEnd = Math.max(this.deadline, minMs && now() + minMs);
    return Math.min(sessionEnd, Math.max(began, this.core.transport.decidedAt) + silenceTimeoutMs);
  }

  /**
   * Replaces NOT_HOLDER with the cluster's reason for the loss, and adds an operator's reason to SESSION_OVER, in the error that
   * the release throws.
   * @param {number} deadline
   */
  async #findReason(deadline) {
    const { transport } = this.core;
    if (hasCode(this.signal.reason, "SESSION_OVER")) {
      const why = await this.readOperatorReason(Math.min(deadline, now() + transport.timeoutMs())).catch(() => undefined);
      if (!why) return;
      this.#replaceReason("SESSION_OVER", why);
      this.#warnOfLoss();
    } else if (hasCode(this.signal.reason, "NOT_HOLDER") && this.request) {
      await transport.retryUntil(this.method, this.request, deadline).catch((error) => {
        if (hasCodePrefix(error, "CLAIM_")) this.#replaceReason(error.code, error.details.message);
      });
    }
  }

  /** Says who has ended the session and why; undefined if no operator has. It throws if the history is late. @param {number} deadline */
  async readOperatorReason(deadline) {
    const method = this.kind === "locks" ? "LockHistory" : "ElectionHistory";
    const { tenures = [] } = await this.core.transport.readHistory(method, { name: this.name, limit: 100 }, deadline);
    const ended = tenures.find((/** @type {any} */ tenure) => tenure.token === String(this.token) && tenure.reason);
    return ended && `its session was ended by an operator (${ended.by ?? ended.byIdentity ?? ""}): ${ended.reason}`;
  }

  /** Changes the error in place, because callers recognize the loss by its identity. @param {string} code @param {string} why */
  #replaceReason(code, why) {
    const { message, stack } = new Lost(code, `${this.name}: ${why}`);
    Object.assign(this.signal.reason, { code, message, stack });
  }

  /**
   * Releases the lock, and reports whether that succeeded. The request also confirms that the work has stopped, in case the lock
   * was lost.
   * @param {boolean} lost @param {number} deadline
   */
  async #sendRelease(lost, deadline) {
    const send = (/** @type {string} */ name, fields = {}) => {
      const body = { session: this.session, sequence: this.nextSequence(), name, token: this.token, ended: true, ...fields };
      return this.core.transport.retryUntil(this.kind === "locks" ? "Release" : "Resign", body, deadline);
    };
    if (!lost) {
      try {
        await send(this.name, this.#resignReason ? { reason: this.#resignReason } : {});
        return true;
      } catch {
        return false; // the end of the session frees the lock, after the full lock delay
      }
    }
    // Below feature level 7, each lock has a delay of its own.
    for (const name of this.names) await send(name).catch(() => {});
    return false;
  }

  /** @param {number} began */
  async #sendWithdrawal(began) {
    const { transport } = this.core;
    if (!this.session && this.openRequest) {
      const opened = await transport.retryUntil("OpenSession", this.openRequest, this.#closeDeadline(began, 0)).catch((error) => {
        this.withdrawalPending = isRetryable(error);
      });
      if (!opened) return;
      this.session = opened.session;
      this.request = { sequence: 1 }; // the aborted request may have acquired the lock
    }
    const deadline = this.#closeDeadline(began, firstTimeoutMs);
    const claimSequence = this.request?.sequence;
    if (claimSequence) {
      const body = cancellation(this.session, claimSequence);
      await transport.retryUntil("CancelClaim", body, deadline).catch((error) => this.#noteLeftBehind(error));
    }
    await this.#closeSession(!claimSequence, deadline);
  }

  /** The end of the session ends the claim too, but not its minimum hold time. @param {unknown} error Of the cancellation. */
  #noteLeftBehind(error) {
    this.withdrawalPending = isRetryable(error);
    this.leftBehind = isTransient(error) || Boolean(this.fields.atLeastMs && hasCodePrefix(error, "SESSION_"));
  }

  /** Says which locks may stay held after an unconfirmed withdrawal, and for how long. */
  describeLeftBehind() {
    const { items = [this.fields], atLeastMs = 0, lockDelayMs = 0 } = this.fields;
    const names = items.map((/** @type {any} */ item) => item.name).join(", ");
    const seconds = (this.sessionTtlMs + atLeastMs + lockDelayMs) / 1000;
    return `the cluster did not confirm the cancellation, so ${names} may stay held for up to ${seconds} s`;
  }

  /** @param {boolean} empty The session has no claim, so the caller need not wait. @param {number} deadline */
  async #closeSession(empty, deadline) {
    const closed = this.core.transport
      .retryUntil("CloseSession", this.#closeRequest(this.session), deadline)
      .catch((error) => isRetryable(error) && this.core.cleanups.add(this))
      .finally(() => closingSessions.delete(closed));
    if (empty && !this.hasTemporaryKeys && closingSessions.size < maxRequests) closingSessions.add(closed);
    else await closed;
  }
}
