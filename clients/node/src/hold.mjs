// The caller's side of one acquisition, from its request to its release. The engine's Session does the rest.

import { AsyncResource } from "node:async_hooks";
import { cancellationTimeOf, causesOf, hasKilledChild, markCancellation } from "./cancellation.mjs";
import { now } from "./clock.mjs";
import { Lost, hasCode } from "./errors.mjs";
import { logStandby } from "./standby-log.mjs";
import { onAbort } from "./timing.mjs";
import { lossyValue } from "./wire.mjs";

/** @import { Core } from "./core.mjs" */
/** @import { ClaimOptions } from "./options.mjs" */
/** @import { Predecessor } from "./types.mjs" */

const toleratedHoldLossMs = 1_000; // of a short maximum hold time, which the round trips before the work may use up

/** Why work has not begun under a grant. */
export const shortHoldTime = "too little of its maximum hold time (atMostMs) was left to begin the work";

/** The fencing tokens of the locks and leaderships of all clients. @type {Set<number>} */
const ownTokens = new Set();

/** Reports whether this process holds a token, or runs under a conch command that holds it. @param {number} token */
function isOwnToken(token) {
  const { CONCH_TOKEN, CONCH_UNDER = "" } = process.env;
  const under = CONCH_UNDER.split(" ").slice(2); // the tokens follow a process ID and a checksum
  return ownTokens.has(token) || [CONCH_TOKEN, ...under].includes(String(token));
}

/** @param {Record<string, any> | undefined} message @returns {Predecessor | undefined} */
function parsePredecessor(message) {
  if (!message?.ended) return undefined;
  const { token = 0, session = "", reason = "", by = "", byIdentity = "" } = message;
  const ended = String(message.ended).replace("END_", "").toLowerCase();
  return { token, session: String(session), ended, value: lossyValue(message), reason, by, byIdentity };
}

/** One request for a lock or a leadership, with a session of its own. Once it has ended, it stays so. */
export class Hold {
  // The grant. The token is 0 until then.
  session = "";
  token = 0;
  /** @type {string[]} */
  names = [];
  term = 0;
  /** @type {Predecessor | undefined} */
  predecessor;
  /** Another process leads an election with the lock's name, or holds a lock with the election's name. */
  hasConflict = false;

  /** The engine's event, if the request has failed or the lock was lost. @type {Record<string, any> | undefined} */
  failed;
  /** The hold has ended against the will of its holder. */
  isLost = false;
  /** The caller has got the lock, so its end is a release, and not a withdrawal. */
  wasUsed = false;
  /** Closing the session is not enough, because it would not count as a release. */
  needsRelease = false;
  hasTemporaryKeys = false;
  /** A function runs under the lock, and releases the lock when it returns. */
  hasWork = false;
  /** The work has ended, and only its result is still to be written. A later end of the hold is no loss. */
  isWorkOver = false;
  /** A transfer is in flight, or has succeeded. */
  transferring = false;
  /** Whether the holder has given the lock up. */
  released = false;

  #id;
  #slot; // among the thread's grant slots
  #context = new AsyncResource("conch"); // of the call that takes the lock, for AsyncLocalStorage
  #deadline = Infinity; // until when the session is safe without another keep-alive
  #maxHoldDeadline = Infinity; // when atMostMs ends the hold
  #takeBy = -Infinity; // after which too little of the session remains to begin work
  #cancelledAt = -Infinity; // when a loss, close or the caller's signal last cancelled the work
  #innerCancelledAt = -Infinity; // when the work of a hold under this hold was last cancelled
  #confirmAt = -Infinity; // before which the cluster must not hear that the work has stopped
  /** @type {Hold[]} */
  #under; // the outer holds; dropped at the release, because each hold could keep all earlier holds
  #unsubscribe; // from the caller's signal
  #doubt = ""; // why the engine gets no keep-alive acknowledged
  #resignReason = "";
  /** @type {{ code: string, message: string } | undefined} */
  #ending;
  /** @type {Lost | undefined} */
  #reason; // this and the controller are made on demand, because most holds need neither
  /** @type {AbortController | undefined} */
  #controller;
  #isRetained = false;
  #isSettled = false;
  /** @type {PromiseWithResolvers<void>} */
  #decided = Promise.withResolvers();
  #closed = Promise.withResolvers();
  /** @type {PromiseWithResolvers<void>} */
  #settled = Promise.withResolvers();
  /** @type {PromiseWithResolvers<void>} */
  #finished = Promise.withResolvers();

  /**
   * Sends the request.
   * @param {Core} core @param {ClaimOptions} options @param {number | undefined} waitMs
   * @param {{ hasWaited: boolean, takeTimeoutMs: number }} attempt Whether an earlier request of the same call has had a session, and
   *   after how long the engine gives an untaken grant back.
   */
  constructor(core, { kind, name, ttlMs, sessionTtlMs, fields, opensWithClaim, under, signal, isLead, health }, waitMs, attempt) {
    this.core = core;
    this.kind = kind;
    this.name = name;
    this.sessionTtlMs = sessionTtlMs;
    this.fields = fields;
    this.#under = under;
    this.#unsubscribe = signal && onAbort(signal, () => this.#noteCancellation(signal.reason));
    this.#slot = core.thread.grantSlots.allocate();
    /** @type {number} */
    this.lockDelayMs = fields.lockDelayMs ?? sessionTtlMs - ttlMs;
    const operation = kind === "locks" ? "acquire" : "campaign";
    const request = { operation, name, claim: fields, ttlMs, sessionTtlMs, waitMs, opensWithClaim };
    const command = { op: "hold", slot: this.#slot, ...request, ...attempt };
    if (isLead) Object.assign(command, { isLead, lockDelayMs: this.lockDelayMs, healthLimits: health?.limits });
    if (health) health.onResult = () => this.post("health", { limits: health.limits });
    this.#id = core.start(command, (event) => this.#onEvent(event), this.#context);
    core.holds.add(this);
  }

  /** Resolves when the request was granted, or has ended. */
  get decided() {
    return this.#decided.promise;
  }

  /** Resolves when the engine has closed the session, or when that is overdue. A delayed release is due after its delay. */
  get settled() {
    return this.#settled.promise;
  }

  /** Whether the promise settled has resolved. */
  get isSettled() {
    return this.#isSettled;
  }

  /** Resolves when the engine has closed the session, also after an outage. */
  get finished() {
    return this.#finished.promise;
  }

  /** Why the hold has ended, if it has. */
  get ending() {
    return this.#ending;
  }

  /** The error Lost, once the hold has ended. */
  get reason() {
    if (this.#ending) this.#reason ??= new Lost(this.#ending.code, `${this.name}: ${this.#ending.message}`);
    return this.#reason;
  }

  /** Aborts when the hold ends. The reason is the error Lost. */
  get signal() {
    this.#controller ??= new AbortController();
    if (this.#ending) this.#controller.abort(this.reason);
    return this.#controller.signal;
  }

  /** Reports whether another client may hold the lock. It needs no turn of the event loop, so a busy loop sees a loss too. */
  isOver() {
    if (this.#ending) return true;
    const time = now();
    this.core.thread.drain();
    if (time >= Math.min(this.#deadline, this.#maxHoldDeadline)) {
      // In an outage, the engine has reported its doubt by now. It is silent only if it has not run.
      const cause = this.#doubt || `${this.core.thread.pauseCause}, so it sent no keep-alive`;
      if (this.#deadline < this.#maxHoldDeadline) this.end("SESSION_OVER", cause);
      else this.end("CLAIM_EXPIRED", "its maximum hold time (atMostMs) is over");
    }
    return this.#ending !== undefined;
  }

  /** Reports whether the request was granted, and enough of its session and of its maximum hold time remains to begin work. */
  mayBeTaken() {
    if (!this.isOver() && now() > this.#takeBy) this.end("SESSION_OVER", "the grant was about to expire when the event loop could take it");
    if (this.isHoldTimeShort()) this.end("CLAIM_EXPIRED", shortHoldTime);
    return this.#ending === undefined;
  }

  /** Reports whether more than a fifth of the maximum hold time is gone, so that work which relies on that time must not begin. */
  isHoldTimeShort() {
    const { atMostMs } = this.fields;
    return Boolean(atMostMs) && atMostMs - (this.#maxHoldDeadline - now()) > Math.max(atMostMs / 5, toleratedHoldLossMs);
  }

  /** Takes the grant for the caller, unless the engine has given it back. The engine then reports the reason. */
  take() {
    this.wasUsed = this.#ending === undefined && this.core.thread.grantSlots.tryTake(this.#slot);
    return this.wasUsed;
  }

  remainingMs() {
    return this.isOver() ? 0 : Math.max(1, Math.min(this.#deadline, this.#maxHoldDeadline) - now());
  }

  /** Throws Lost if another client may hold the lock. */
  check() {
    if (this.isOver()) throw this.reason;
  }

  /**
   * Returns the error Lost for work that has failed after the loss. The work's own error becomes its cause, unless the loss has
   * caused that error, as with an aborted timer.
   * @param {unknown} error
   */
  lossInsteadOf(error) {
    const lost = /** @type {Lost} */ (this.reason);
    if (!causesOf(error).has(lost)) lost.cause ??= error;
    return lost;
  }

  /** Ends the hold for its user, with the first reason. Its keep-alives stop. @param {string} code @param {string} why */
  end(code, why) {
    if (this.#ending) return;
    const transferred = this.transferring && ["CLAIM_CANCELLED", "NOT_HOLDER"].includes(code);
    this.#ending = transferred ? { code: "CLAIM_TRANSFERRED", message: "the leadership was transferred" } : { code, message: why };
    if (!this.released) this.post("stop");
    const cancelsWork = this.wasUsed && !this.released && !this.isWorkOver && !transferred;
    this.isLost = cancelsWork && code !== "CLOSED";
    if (cancelsWork) this.#noteCancellation(this.reason);
    if (this.isLost) this.#reportCancellationToOuter(this.#cancelledAt);
    this.#decided.resolve();
    if (!this.#controller && !this.isLost) return;
    this.#context.runInAsyncScope(() => {
      this.#controller?.abort(this.reason);
      if (this.isLost) this.core.warn(`lost ${this.kind === "locks" ? "lock" : "leadership"} ${this.reason?.message}`, "LOST");
    });
  }

  /** @param {unknown} reason */
  #noteCancellation(reason) {
    this.#cancelledAt = now();
    markCancellation(reason, this.#cancelledAt);
  }

  /** Tells the outer holds when work was cancelled that they protect too. @param {number} cancelledAt */
  #reportCancellationToOuter(cancelledAt) {
    for (const outer of this.#under) {
      if (outer.#innerCancelledAt >= cancelledAt) continue;
      outer.#innerCancelledAt = cancelledAt;
      outer.#reportCancellationToOuter(cancelledAt);
    }
  }

  /**
   * Sends a request of the holder exactly once, after the earlier ones. It throws Lost if the hold is over.
   * @param {string} operation @param {object} body
   */
  async write(operation, body) {
    this.check();
    try {
      return await this.core.request(operation, body, undefined, this.#id);
    } catch (error) {
      if (hasCode(error, "NOT_HOLDER")) this.check();
      throw error;
    }
  }

  /** Runs an operation on a key if the lock is held, and throws Lost otherwise. @param {string} key @param {object} operation */
  async writeKey(key, operation) {
    const isHeld = { target: "HELD_LOCK", key: this.name, number: this.token };
    const response = await this.write("txn", { compares: [isHeld], success: [operation] });
    if (response.succeeded) return response;
    this.end("NOT_HOLDER", `another may hold it, and ${key} was not written`);
    throw this.reason;
  }

  /** Makes close resign with a reason, unless the leadership was lost or given up. @param {string} reason */
  resignWith(reason) {
    if (this.released || (this.isOver() && this.#ending?.code !== "CLOSED")) return;
    this.#resignReason = reason;
    this.needsRelease = true;
  }

  /**
   * Notes that the work has not returned normally, so a child process or a query may go on. If that work was cancelled, it gets the
   * lock delay to stop: close then releases in the background. The session needs no keep-alive meanwhile, because the cluster adds the
   * lock delay to its TTL.
   * @param {unknown} [error] Of the work. It can show a cancellation that none of the call's options lead to.
   */
  delayConfirmation(error) {
    if (!this.wasUsed || this.released) return;
    const holds = [this, ...this.#under];
    for (const hold of holds) hold.isOver(); // a loss may show only now
    const cancelledAt = Math.max(cancellationTimeOf(error), this.#innerCancelledAt, ...holds.map((hold) => hold.#cancelledAt));
    if (cancelledAt === -Infinity) return;
    this.#confirmAt = Math.max(this.#confirmAt, cancelledAt + this.lockDelayMs);
    markCancellation(error, cancelledAt);
    if (hasKilledChild(error)) this.core.thread.noteKilledChild();
    this.#reportCancellationToOuter(cancelledAt);
  }

  /**
   * Releases the lock, or withdraws a request that the caller has not used. For a lost lock, that confirms that the work has stopped.
   * If no node responds in time, the close goes on in the background. It never throws.
   * @returns {Promise<{ mayStayHeld?: boolean, hasSession?: boolean }>} Says whether a withdrawal is unconfirmed.
   */
  close() {
    if (this.released) return this.#closed.promise;
    const { wasUsed, hasTemporaryKeys, transferring: isTransferred } = this;
    const isLost = this.#ending !== undefined && this.#ending.code !== "CLOSED";
    const delayMs = this.#confirmAt === -Infinity ? 0 : Math.max(0, this.#confirmAt - now());
    const isSessionOver = wasUsed && this.#ending?.code === "SESSION_OVER";
    // A session that the holder has given up may still live, and its interrupted work must not count as released.
    const needsRelease = wasUsed && this.needsRelease && !(isSessionOver && !this.fields.lockDelayMs);
    const how = { wasUsed, needsRelease, reason: this.#resignReason, isLost, isSessionOver, isTransferred, hasTemporaryKeys, delayMs };
    this.released = true;
    this.#under = [];
    this.#unsubscribe?.();
    this.end("NOT_HOLDER", "it was released");
    if (!this.#isSettled) {
      this.#isRetained = true;
      this.core.thread.retain();
      if (delayMs) this.core.thread.noteDelayedRelease(delayMs, this.lockDelayMs);
      this.post("close", how);
    }
    return this.#closed.promise;
  }

  /** Tells the engine something about this hold. @param {string} op @param {object} [fields] */
  post(op, fields) {
    this.core.thread.post({ op, id: this.#id, ...fields });
  }

  /** Says which locks may stay held after an unconfirmed withdrawal, and for how long. */
  describeLeftBehind() {
    const { items = [this.fields], atLeastMs = 0, lockDelayMs = 0 } = this.fields;
    const names = items.map((/** @type {any} */ item) => item.name).join(", ");
    const seconds = (this.sessionTtlMs + atLeastMs + lockDelayMs) / 1000;
    return `the cluster did not confirm the cancellation, so ${names} may stay held for up to ${seconds} s`;
  }

  /** @param {any} event */
  #onEvent(event) {
    if (event.type === "granted") {
      this.#onGranted(event);
    } else if (event.type === "standby") {
      logStandby(this);
    } else if (event.type === "renewed") {
      this.#takeBy += Math.max(0, event.deadline - this.#deadline);
      this.#deadline = Math.max(this.#deadline, event.deadline);
      this.#doubt = "";
      this.core.refreshSettings();
    } else if (event.type === "doubt") {
      this.#doubt = event.cause;
      this.core.refreshSettings();
    } else if (event.type === "failed") {
      this.failed = event;
      this.end(event.failure.code, event.failure.message);
    }
    if (event.type === "closed" || event.last) this.#closed.resolve(event);
    if (event.isDelayed && this.core.thread.releasesAtExit) this.#allowExit();
    if (event.isOverdue || event.last) this.#onSettled();
    if (event.last) {
      this.core.holds.delete(this);
      this.core.thread.grantSlots.free(this.#slot);
      this.#unsubscribe?.();
      ownTokens.delete(this.token);
      this.#finished.resolve();
    }
  }

  /** @param {any} grant */
  #onGranted({ session, token, names, term = 0, predecessor, conflictToken, deadline, takeBy, maxHoldDeadline }) {
    ownTokens.add(token);
    this.hasConflict = Boolean(conflictToken) && !isOwnToken(conflictToken);
    this.#takeBy = takeBy;
    this.session = String(session);
    this.token = token;
    this.names = names;
    this.name = names[0];
    this.term = term;
    this.predecessor = parsePredecessor(predecessor);
    this.needsRelease = Boolean(this.fields.lockDelayMs || this.fields.atLeastMs);
    this.#deadline = deadline;
    this.#maxHoldDeadline = maxHoldDeadline;
    this.#decided.resolve();
  }

  #allowExit() {
    if (this.#isRetained) this.core.thread.release();
    this.#isRetained = false;
  }

  #onSettled() {
    this.#allowExit();
    this.#isSettled = true;
    this.#settled.resolve();
  }
}
