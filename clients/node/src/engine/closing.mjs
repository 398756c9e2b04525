// The end of a session: find it again if necessary, cancel or release its claim, and close it.

import { lostReason } from "../term-reason.mjs";
import { Task, silenceTimeoutMs } from "./task.mjs";

/** @import { Link } from "./link.mjs" */
/** @import { Session } from "./session.mjs" */
/** @import { Failure, Message, Request } from "./types.mjs" */

export const claimSequence = 1; // of a session's only claim
const minWaitMs = 1_000; // for which a caller waits, although its session's deadline has passed
const maxWithdrawals = 1_000; // of requests without a response, in the background; further claims end with their TTL

/**
 * The event closed lets the caller continue. The task goes on after that if the session is empty, or if no node has responded in
 * time: sessions outlive an outage, so the cluster would otherwise keep the lock for a whole TTL, or grant it to nobody.
 */
export class Closing extends Task {
  #session;
  #how;
  #sessionID;
  /** @type {Link | undefined} */
  #knownLink; // on which this task has confirmed the nonce
  /** @type {Request[]} */
  #steps = []; // the requests that remain
  #isCancelled;
  #hasToldCaller = false;
  #isOverdue = false;
  #isDelayed; // nothing may be sent yet, because any request would confirm that the work has stopped
  #dueAt; // when the first request may be sent

  /**
   * @param {Session} session
   * @param {object} how
   * @param {boolean} [how.wasUsed] The caller has held the lock. Otherwise the claim is withdrawn.
   * @param {boolean} [how.isOutage] The request has failed because no node responds, so the caller does not wait again.
   * @param {boolean} [how.needsRelease] Closing the session is not enough, because it would not count as a release.
   * @param {string} [how.reason] Of a resignation.
   * @param {boolean} [how.isUnhealthy] The leader resigns because it has failed its health check.
   * @param {boolean} [how.isLost] The requests confirm that the work has stopped.
   * @param {boolean} [how.isSessionOver] The holder has lost its session, or has given the session up.
   * @param {boolean} [how.isTransferred]
   * @param {boolean} [how.hasTemporaryKeys] The caller waits until they are deleted.
   * @param {number} [how.delayMs] For which the work may go on after its cancellation. The caller does not wait for that.
   */
  constructor(session, how) {
    super(session.engine, { op: "close", id: session.id, client: session.client });
    this.#session = session;
    this.#how = how;
    this.#isDelayed = Boolean(how.delayMs);
    this.#dueAt = this.beganAt + (how.delayMs ?? 0);
    this.#sessionID = session.sessionID;
    this.#isCancelled = Boolean(how.wasUsed) || !session.mayHaveClaim;
    if (!this.#isCancelled) this.#steps.push(["cancelClaim", { sequence: ++session.sequence, claimSequence }]);
    if (how.needsRelease) {
      const body = { sequence: ++session.sequence, name: session.names[0], token: session.token, ended: true };
      const resignation = { ...body, reason: how.reason, unhealthy: how.isUnhealthy };
      this.#steps.push(session.operation === "acquire" ? ["release", body] : ["resign", resignation]);
    }
    this.#steps.push(["closeSession", { reason: how.isSessionOver ? lostReason : "" }]);
  }

  start() {
    const { wasUsed, isTransferred } = this.#how;
    // A request that has had no effect needs no withdrawal. That is true of most calls in an outage.
    if (!this.#session.opens) return this.finish("closed");
    if (this.#isDelayed) this.emit("closed", { isDelayed: true });
    this.engine.add(this);
    if (wasUsed ? isTransferred && this.#steps.length === 1 : this.#sessionID && this.#isCancelled) this.#continueInBackground();
  }

  get delaysExit() {
    return !this.#isOverdue;
  }

  /** @param {Link} link @returns {Request | undefined} */
  nextRequest(link) {
    if (this.#isDelayed) return undefined;
    const session = this.#sessionID;
    if (!session) return ["openSession", this.#session.opening];
    const isKnown = link === this.#knownLink || this.#session.isKnownTo(link);
    if (!isKnown) return ["attachSession", { session, nonce: this.#session.opening.nonce }];
    const [[operation, body]] = this.#steps;
    return [operation, { session, ...body }];
  }

  /** @param {string} operation @param {Message} result @param {Link} link */
  receive(operation, result, link) {
    if (operation === "openSession" || operation === "attachSession") {
      this.#sessionID = result.session;
      this.#knownLink = link;
      if (operation === "openSession") this.#session.enlist(result.session);
    } else if (operation === "closeSession") {
      this.#session.unlist();
      this.#end();
    } else {
      this.#steps.shift();
      if (operation === "cancelClaim") this.#isCancelled = true;
      else if (!this.#how.isLost) this.#continueInBackground();
    }
  }

  /** @param {string} operation @param {Failure} failure */
  receiveError(operation, failure) {
    if (failure.code.startsWith("SESSION_")) this.#session.unlist();
    // The end of the session ends the claim too, but not its minimum hold time.
    this.#isCancelled ||= !this.#session.claim.atLeastMs || !failure.code.startsWith("SESSION_");
    if (operation === this.#steps[0][0] && operation !== "closeSession") this.#steps.shift();
    else this.#end();
  }

  /** Gives up, and leaves the rest to the session's expiry. */
  fail() {
    this.#end();
  }

  /** A caller waits while the session lives, and while any node decides requests. @param {number} time */
  expire(time) {
    if (this.#isDelayed) {
      if (time < this.#dueAt && !this.engine.host.skipsDelays) return this.#dueAt;
      this.#isDelayed = false;
      this.engine.dispatcher.advance(this);
    }
    if (this.#isOverdue) return Infinity;
    const sessionEnd = Math.max(this.#session.deadline, this.#dueAt + minWaitMs);
    const overdueAt = Math.min(sessionEnd, Math.max(this.#dueAt, this.engine.dispatcher.decidedAt) + silenceTimeoutMs);
    if (time < overdueAt && !this.#how.isOutage) return overdueAt;
    this.#isOverdue = true;
    this.emit("closed", { ...this.#outcome(), isOverdue: true });
    if (!this.#sessionID && this.engine.withdrawals.add(this).size > maxWithdrawals) this.#end();
    return Infinity;
  }

  #continueInBackground() {
    if (this.#hasToldCaller || this.#how.hasTemporaryKeys) return;
    this.#hasToldCaller = true;
    this.engine.emptySessions.add(this);
    this.emit("closed");
  }

  #outcome() {
    return { mayStayHeld: !this.#isCancelled, hasSession: this.#sessionID !== 0 };
  }

  #end() {
    this.#session.engine.renewals.remove(this.#session); // an unhealthy leader is renewed until it has resigned
    this.finish("closed", this.#isCancelled ? undefined : this.#outcome());
  }
}
