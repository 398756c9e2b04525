// One request for a lock or a leadership, with a session of its own: open, attach, claim, and write. Closing follows it.

import { randomUUID } from "node:crypto";
import { clockErrorMs, now } from "../clock.mjs";
import { retryableCodes } from "../errors.mjs";
import { withDefaultLabels } from "../labels.mjs";
import { Closing, claimSequence } from "./closing.mjs";
import { Task, leaderlessTimeoutMs, silenceTimeoutMs } from "./task.mjs";

/** @import { Engine } from "./engine.mjs" */
/** @import { Link } from "./link.mjs" */
/** @import { Command, Failure, Message, Request } from "./types.mjs" */

const safeFraction = 0.9; // the part of the TTL in which the holder may rely on its session
const maxWaitMs = 31_536_000_000; // a year, which is the cluster's limit
const separateClaimsMs = 60_000; // for which sessions open without their claims, after a node has rejected the combination
const renewalDelayMs = 20; // by which an early keep-alive waits for other sessions that need one
const outageWarningIntervalMs = 30_000;

/**
 * A grant is handed to the caller only with half of the TTL in hand. No deadline applies before that, so a waiter keeps its session
 * and its place through an outage. A grant that the caller does not take in time is given back, so that a program that hangs does not
 * keep the lock. The session gets no keep-alive after it has ended for its caller, except that an unhealthy leader needs its session to
 * resign.
 */
export class Session extends Task {
  /** The cluster's ID of the session; 0 until it is known. */
  sessionID = 0;
  /** When the newest request was sent that the cluster has counted as a sign of life. */
  renewedAt = -Infinity;
  /** Until when the session is safe without another keep-alive. */
  deadline = -Infinity;
  /** The OpenSession without the claim. With its nonce, a repeated request opens one session. @type {Message} */
  opening;
  /** How many OpenSession requests may have taken effect. */
  opens = 0;
  /** The cluster may have the claim. */
  mayHaveClaim = false;
  /** The number of the last request that changes something. */
  sequence = claimSequence;
  /** The names of the granted locks. @type {string[]} */
  names = [];
  token = 0;

  #command;
  #waitDeadline;
  #opensWithClaim;
  /** @type {Task[] | undefined} */
  #awaitedCloses; // the empty sessions that may fill the quota; undefined if none was closing when the session was requested
  /** @type {Link | undefined} */
  #knownLink; // on which the nonce was last confirmed
  /** @type {number | bigint} */
  #life = 0; // of that link
  #listedID = 0; // the ID that conch supervise was told; 0 before that, and once the cluster has ended the session
  #isAttached = false; // the current link has told the claim's state, and delivers its events
  #isClaimed = false; // the cluster has accepted the claim
  #claimSentAt = Infinity; // no later than the request that the grant's atMostMs counts from
  #hasRepeatedClaim = false;
  /** @type {Message | undefined} */
  #grant;
  #maxHoldDeadline = Infinity; // when atMostMs ends the hold
  #neededMs; // how much of the session must remain for the grant to be handed over
  #isHeld = false; // the grant was sent to the caller
  #giveBackAt = Infinity; // unless the caller has taken the grant by then
  /** @type {{ candidateUntil: number, leaderUntil: number, cause: string } | undefined} */
  #health; // until when the caller counts as healthy; undefined without a health check
  #resignAt = Infinity; // when an unhealthy leader resigns, even if its work goes on
  #outageWarningAt = -Infinity; // before which a candidate does not warn again
  #unreachableAt = -Infinity; // when an outage was last seen after the end of the hold
  #endedAt = Infinity;
  #stalledMs = 0; // the engine's total at the last renewal
  /** @type {{ id: number, operation: string, body: Message, isSent?: boolean, outcome?: Message }[]} */
  #writes = []; // they go one by one
  /** @type {Message | undefined} */
  #close; // how the caller has given the claim up

  /** @param {Engine} engine @param {Command} command */
  constructor(engine, command) {
    super(engine, command);
    this.#command = command;
    /** @type {"acquire" | "campaign"} */
    this.operation = command.operation;
    /** @type {string} */
    this.name = command.name;
    /** The TTL that the client counts. @type {number} */
    this.ttlMs = command.ttlMs;
    /** @type {Message} */
    this.claim = command.claim;
    this.#neededMs = this.ttlMs / 2;
    this.#waitDeadline = this.beganAt + (command.waitMs ?? Infinity);
    this.#opensWithClaim = command.opensWithClaim && this.beganAt >= engine.separateClaimsUntil;
    const nonce = Buffer.from(randomUUID().replaceAll("-", ""), "hex"); // cheaper than randomBytes, because it caches entropy
    this.opening = { nonce, ttlMs: Math.round(command.sessionTtlMs), labels: engine.host.labels };
    if (command.healthLimits) this.setHealth(command.healthLimits);
    engine.host.supervisor.connect(); // it must have seen this process alive before a session exists
  }

  get #hasEnded() {
    return this.#endedAt !== Infinity;
  }

  get #isSteppingDown() {
    return this.#resignAt !== Infinity;
  }

  /** Reports whether the caller's code has got the grant. */
  get isTaken() {
    return this.engine.host.grantSlots.isTaken(this.#command.slot);
  }

  /** Reports whether the caller's work holds the lock. */
  get isInUse() {
    return this.isTaken && !this.#hasEnded;
  }

  /** A release waits for a write. */
  get delaysExit() {
    return this.#close !== undefined;
  }

  /** Reports whether the ID means this session on a link. A rebuilt cluster gives the same ID to another client. @param {Link} link */
  isKnownTo(link) {
    return link === this.#knownLink || (this.#life !== 0 && this.#life === link.life);
  }

  /** Has conch supervise end the session if this process dies. @param {number} sessionID */
  enlist(sessionID) {
    this.#listedID = sessionID;
    this.engine.host.supervisor.add(sessionID, this.opening.nonce);
  }

  /** Tells conch supervise that the session has ended in the cluster. */
  unlist() {
    if (this.#listedID) this.engine.host.supervisor.remove(this.#listedID);
    this.#listedID = 0;
  }

  /** @param {{ candidateMs: number, leaderMs: number, cause: string }} limits See HealthCheck.limits. */
  setHealth({ candidateMs, leaderMs, cause }) {
    const time = now();
    this.#health = { candidateUntil: time + candidateMs, leaderUntil: time + leaderMs, cause };
    this.engine.dispatcher.expireAt(time + (this.isTaken ? leaderMs : candidateMs));
  }

  /** @returns {Request | undefined} */
  nextRequest() {
    const [write] = this.#writes;
    if (this.#hasEnded && !write) return undefined;
    if (!this.sessionID) return this.#openRequest();
    const session = this.sessionID;
    if (!this.#isAttached) return ["attachSession", { session, nonce: this.opening.nonce }];
    if (!this.#isClaimed) return [this.operation, { ...this.#claimRequest(), session, sequence: claimSequence }];
    if (!write) return undefined;
    if (!write.isSent) Object.assign(write.body, { session, acked: this.sequence, sequence: ++this.sequence });
    write.isSent = true;
    return [write.operation, write.body];
  }

  /** @param {string} operation @param {Message} result @param {Link} link @param {number} time */
  receive(operation, result, link, time) {
    if (operation === "openSession") this.#onOpened(result, link, time);
    else if (operation === "attachSession") this.#onAttached(result, link, time);
    else if (operation === this.operation) this.#onClaimState(result, time);
    else this.#onWritten({ result }, operation === "txn" && !result.succeeded);
  }

  /** @param {string} operation @param {Failure} failure */
  receiveError(operation, failure) {
    if (operation === "openSession") {
      this.#onOpenError(failure);
    } else if (failure.code.startsWith("SESSION_")) {
      this.onSessionEnd("the cluster has ended the session", failure.code === "SESSION_NOT_FOUND" || now() >= this.deadline);
    } else if (operation === "attachSession") {
      this.fail(failure);
      this.#dropWrites(failure);
    } else if (operation === this.operation) {
      this.mayHaveClaim &&= !failure.definite;
      this.fail(failure);
    } else {
      this.#onWritten({ failure }, failure.code === "NOT_HOLDER");
    }
  }

  discountRequest() {
    if (!this.sessionID) this.opens--;
  }

  detach() {
    this.#isAttached = false;
  }

  /** @param {Engine} engine */
  moveTo(engine) {
    this.engine.renewals.remove(this);
    super.moveTo(engine);
    this.#stalledMs = engine.stalledMs;
    if (this.sessionID && (!this.#hasEnded || this.#isSteppingDown)) engine.renewals.add(this);
  }

  /** A session outlives the renewal of its credential, until its deadline. @param {Failure} failure */
  reject(failure) {
    if (!this.sessionID) this.fail(failure);
  }

  /** @param {number} time */
  expire(time) {
    if (this.#isHeld) return Math.min(this.#expireHold(time), this.#expireHealth(time));
    if (this.#hasEnded) return Infinity;
    return Math.min(this.#warnOfOutage(time), this.#expireWait(time), this.#expireHealth(time));
  }

  /** Withdraws an unhealthy candidate, or lets an unhealthy leader step down, and returns when to look again. @param {number} time */
  #expireHealth(time) {
    if (this.#health && !this.#hasEnded) {
      const { candidateUntil, leaderUntil, cause } = this.#health;
      if (time < candidateUntil) return candidateUntil;
      const isLeader = !this.#tryGiveBack();
      if (isLeader && time < leaderUntil) return leaderUntil;
      if (isLeader) this.#resignAt = time + this.#command.lockDelayMs;
      this.fail({ code: "UNHEALTHY", message: `the health check failed${isLeader ? `: ${cause}` : ""}` }, !isLeader);
    }
    if (time < this.#resignAt) return this.#resignAt;
    this.close({});
    return Infinity;
  }

  /** Lets a candidate warn of an outage that outlasts its TTL, and returns when to look again. @param {number} time */
  #warnOfOutage(time) {
    const { router } = this.engine;
    if (this.operation !== "campaign" || !(this.sessionID || this.#command.hasWaited)) return Infinity;
    const warnAt = Math.max(router.outageBeganAt + this.ttlMs, this.#outageWarningAt);
    if (time < warnAt) return warnAt;
    const { message } = router.rejection ?? router.nodeError ?? router.describeOutage();
    const outage = `no service from the cluster for ${Math.round((time - router.outageBeganAt) / 1000)} s`;
    this.emit("log", { code: "OUTAGE", message: `election ${JSON.stringify(this.name)}: ${outage}: ${message}; still campaigning` });
    this.#outageWarningAt = time + outageWarningIntervalMs;
    return this.#outageWarningAt;
  }

  /** @param {number} time */
  #expireWait(time) {
    const { waitMs, hasWaited } = this.#command;
    const { rejection, nodeError, outageBeganAt } = this.engine.router;
    if (!this.sessionID) {
      // A first call fails in an outage, because its endpoints may be wrong.
      if (hasWaited && time < this.#waitDeadline) return this.#waitDeadline;
      return this.failWithoutService(time, Math.min(Math.max(silenceTimeoutMs, waitMs ?? Infinity), leaderlessTimeoutMs));
    }
    // The cluster ends the wait itself, but its clock stands still in an outage. A request that is not queued may only be slow.
    const isQueued = this.#isClaimed && !this.#grant;
    const graceMs = isQueued ? 0 : Math.min(this.deadline - this.#waitDeadline, leaderlessTimeoutMs);
    const giveUpAt = this.#waitDeadline + Math.max(silenceTimeoutMs, graceMs);
    if (time >= giveUpAt && isQueued && outageBeganAt === Infinity) {
      this.fail({ code: "WAIT_TIMED_OUT", message: "the time for waiting is over" });
    } else if (time >= giveUpAt || (rejection && time >= this.deadline)) {
      this.fail(rejection ?? nodeError ?? this.lastError ?? this.engine.router.describeOutage());
    }
    return Math.min(giveUpAt, Math.max(this.deadline, time + 1_000));
  }

  /**
   * Ends the claim for its caller, with the first reason. A claim that the caller has not taken is withdrawn.
   * @param {Failure} failure @param {boolean} [mayRequeue] Nobody has rejected or ended the request, so a waiter can ask again.
   */
  fail(failure, mayRequeue = false) {
    if (this.#hasEnded) return;
    this.emit("failed", { failure, mayRequeue, wasGranted: Boolean(this.#grant) });
    this.stop();
    const { isLead, lockDelayMs } = this.#command;
    if (this.#tryGiveBack()) this.close({ isOutage: retryableCodes.includes(failure.code) });
    else if (isLead) this.engine.host.ignoredLosses?.expectReport(this.id, this.name, failure.message, lockDelayMs);
  }

  /** Makes sure that no work begins under the claim, and reports false if work has begun. */
  #tryGiveBack() {
    return this.engine.host.grantSlots.tryGiveBack(this.#command.slot);
  }

  /** Stops the keep-alives. The session stays open until close, because its end would tell the cluster that the work has stopped. */
  stop() {
    if (this.#hasEnded) return;
    this.#endedAt = now();
    if (!this.#isSteppingDown) this.engine.renewals.remove(this);
    if (this.#writes.length) this.engine.dispatcher.expireAt(this.#endedAt);
    const unsent = this.#writes.splice(this.#writes[0]?.isSent ? 1 : 0);
    for (const { id } of unsent) this.#settle(id, { failure: holdIsOver });
  }

  /** Releases or withdraws the claim. @param {Message} how See Closing. */
  close(how) {
    this.stop();
    this.#close ??= this.#isSteppingDown ? this.#unhealthyResignation(how) : how;
    this.#closeWhenIdle();
  }

  /** A caller whose work may go on asks for a delay, which ends with the lock delay at the latest. @param {Message} how */
  #unhealthyResignation({ delayMs = 0, hasTemporaryKeys }) {
    const leftMs = Math.max(0, Math.min(delayMs, this.#resignAt - now()));
    return { wasUsed: true, needsRelease: true, isUnhealthy: true, isLost: true, hasTemporaryKeys, delayMs: leftMs };
  }

  /** Sends a write exactly once, after the earlier ones. @param {number} id @param {string} operation @param {Message} body */
  write(id, operation, body) {
    if (this.#hasEnded) return this.#settle(id, { failure: holdIsOver });
    this.#writes.push({ id, operation, body });
    this.engine.dispatcher.advance(this);
  }

  /** @param {number} sentAt When the keep-alive was sent that the cluster has acknowledged. @param {number} time */
  onAlive(sentAt, time) {
    this.renewedAt = Math.max(this.renewedAt, sentAt);
    this.#extend(time);
    if (this.#grant && this.#isAttached) this.#neededMs /= 2; // if responses are slow, that much may never remain
  }

  /** @param {Message} event @param {number} time */
  onClaimEvent({ error, granted, leads }, time) {
    if (!error) return this.#onClaimState(granted ?? leads, time);
    if (error.code === "SESSION_OVER") return; // SessionEnded follows, and has the reason
    this.mayHaveClaim = Boolean(this.#grant); // a lost grant keeps its place until it is closed
    this.fail(error);
  }

  /** @param {string} message @param {boolean} mayRequeue false: an operator has ended the session. */
  onSessionEnd(message, mayRequeue) {
    this.unlist();
    if (this.#isHeld) this.#expireHold(now());
    this.fail({ code: "SESSION_OVER", message }, mayRequeue);
    this.#dropWrites(holdIsOver);
  }

  /** Tells the caller why the lock is about to be lost, because the caller may notice the deadline first. @param {number} time */
  warnIfInDoubt(time) {
    if (this.#isHeld && this.deadline - time < 0.4 * this.ttlMs) this.emit("doubt", { cause: this.#describeExpiry() });
  }

  /** @returns {Request | undefined} */
  #openRequest() {
    const { dispatcher, emptySessions } = this.engine;
    if (this.#awaitedCloses?.some((closing) => emptySessions.has(closing))) {
      dispatcher.retry(this, { code: "LIMIT_REACHED", message: "the quota of sessions is in use" });
      return undefined;
    }
    if (!this.opens) {
      this.#awaitedCloses ??= emptySessions.size ? [] : undefined;
      this.renewedAt = now(); // of the first attempt, which may have opened the session
      this.deadline = this.renewedAt + safeFraction * this.ttlMs;
      this.opening.createdUnixMs = this.#opensWithClaim ? Date.now() : undefined;
    }
    this.opens++;
    return ["openSession", this.#opensWithClaim ? { ...this.opening, [this.operation]: this.#claimRequest() } : this.opening];
  }

  /** Returns the claim without its session, and with the part of the wait that is left. */
  #claimRequest() {
    const { waitMs } = this.#command;
    const time = now();
    this.mayHaveClaim = true;
    this.#claimSentAt = Math.min(this.#claimSentAt, time);
    const leftMs = waitMs ? Math.min(Math.max(1, Math.ceil(this.#waitDeadline - time)), maxWaitMs) : 0;
    return { ...this.claim, try: waitMs === 0, waitMs: leftMs, labels: withDefaultLabels(this.claim.labels, this.engine.host.labels) };
  }

  /** @param {Message} result @param {Link} link @param {number} time */
  #onOpened(result, link, time) {
    const isRepeated = this.opens > 1;
    this.sessionID = result.session;
    this.#knownLink = link;
    this.#life = link.life;
    this.#isAttached = !isRepeated; // the events of a repeated request may have gone to another connection
    this.#stalledMs = this.engine.stalledMs;
    this.engine.renewals.add(this);
    this.enlist(this.sessionID);
    this.engine.dispatcher.expireAt(Math.max(this.deadline, time + 1_000));
    if (result[this.operation]) this.#onClaimState(result[this.operation], time);
    else if (result.claimError?.code === "HELD") this.receiveError(this.operation, { ...result.claimError, definite: true });
    // Otherwise the claim is sent by itself with the same sequence number, and gets its result or its cached error.
  }

  /** @param {Failure} failure */
  #onOpenError(failure) {
    const { engine } = this;
    if (this.#opensWithClaim && ["SESSION_NOT_FOUND", "NOT_ENABLED"].includes(failure.code)) {
      if (!this.opens) engine.separateClaimsUntil = now() + separateClaimsMs;
      // An earlier attempt may have acquired the lock in a session that has since ended.
      const message = `the new session has ended, or the clocks differ; requesting ${JSON.stringify(this.name)} again`;
      if (failure.code === "SESSION_NOT_FOUND") this.emit("log", { level: "info", message });
      this.#opensWithClaim = false;
      this.opening.createdUnixMs = undefined;
    } else if (failure.code === "LIMIT_REACHED" && this.#awaitedCloses?.length === 0) {
      this.#awaitedCloses = [this, ...engine.emptySessions]; // never empty, so the request is repeated only once
    } else {
      this.fail(failure);
    }
  }

  /** @param {Message} result @param {Link} link @param {number} time */
  #onAttached({ claims, candidacies, ended }, link, time) {
    if (!this.isKnownTo(link)) this.engine.renewals.renewBy(this, time + renewalDelayMs);
    this.#knownLink = link;
    this.#life = link.life;
    this.#isAttached = true;
    const [state] = claims ?? candidacies ?? [];
    if (state) {
      this.#onClaimState(state, time);
      this.#extend(time);
    } else if (this.#isClaimed) {
      this.fail(ended?.[0]?.error ?? { code: "NOT_HOLDER", message: "another may hold it" });
    }
    const outcome = this.#writes[0]?.outcome;
    if (outcome) this.#onWritten(outcome, false);
  }

  /** @param {Message} state Of a claim that is queued or granted. @param {number} time */
  #onClaimState(state, time) {
    if (!state.token && !this.#isClaimed) this.#onQueued();
    this.#isClaimed = true;
    if (!state.token || this.#isHeld || this.#hasEnded) return;
    this.#grant = state;
    if (state.atMostMs) {
      // The time counts from sending the request, so the holder stops first. After a wait, a repeated request gets a fresh figure.
      if (time - this.#claimSentAt > state.atMostMs / 20 && !this.#hasRepeatedClaim) {
        this.#hasRepeatedClaim = true;
        this.#isClaimed = false;
        this.#claimSentAt = time;
        return this.engine.dispatcher.advance(this);
      }
      this.#maxHoldDeadline = this.#claimSentAt + state.atMostMs - clockErrorMs;
    }
    this.#handOver(time);
  }

  #onQueued() {
    this.engine.dispatcher.expireAt(this.#waitDeadline + silenceTimeoutMs);
    if (this.operation === "campaign") this.emit("standby");
  }

  /** @param {number} time */
  #handOver(time) {
    if (!this.#grant || !this.#isClaimed || !this.#isAttached) return;
    if (this.deadline - time < this.#neededMs) return this.engine.renewals.renewBy(this, time + renewalDelayMs);
    const { token, names, term, predecessor, conflictToken } = this.#grant;
    const { host, dispatcher } = this.engine;
    this.#isHeld = true;
    this.#giveBackAt = time + this.#command.takeTimeoutMs;
    this.token = token;
    this.names = this.claim.any ? names : (this.claim.items ?? [this.claim]).map((/** @type {Message} */ item) => item.name);
    const [deadline, maxHoldDeadline] = [host.toCallerTime(this.deadline), host.toCallerTime(this.#maxHoldDeadline)];
    const takeBy = deadline - this.#neededMs / 2; // only an outage or a pause of the process leaves less
    const session = this.sessionID;
    this.emit("granted", { session, token, names: this.names, term, predecessor, conflictToken, deadline, takeBy, maxHoldDeadline });
    dispatcher.expireAt(Math.min(this.deadline, this.#maxHoldDeadline, this.#giveBackAt));
  }

  /**
   * Moves the deadline after a keep-alive. The cluster also acknowledges the keep-alive of a holder whose lock was broken, so it counts
   * only once the link has shown the claim. A response after the deadline does not bring the lock back.
   * @param {number} time
   */
  #extend(time) {
    const deadline = this.renewedAt + safeFraction * this.ttlMs;
    if (!this.#isAttached || this.#hasEnded || deadline <= this.deadline || (this.#isHeld && time >= this.deadline)) return;
    this.deadline = deadline;
    this.#stalledMs = this.engine.stalledMs;
    if (this.#isHeld) this.emit("renewed", { deadline: this.engine.host.toCallerTime(deadline) });
    else this.#handOver(time);
  }

  /** @param {number} time */
  #expireHold(time) {
    if (!this.#hasEnded) {
      const endsAt = Math.min(this.deadline, this.#maxHoldDeadline);
      if (time < endsAt) return Math.min(endsAt, this.#expireUntakenGrant(time));
      if (endsAt === this.deadline) this.fail({ code: "SESSION_OVER", message: this.#describeExpiry() }, !this.isTaken);
      else this.fail({ code: "CLAIM_EXPIRED", message: "its maximum hold time (atMostMs) is over" });
    }
    if (!this.isTaken) return Infinity; // the grant is being withdrawn
    const dropAt = Math.min(this.deadline, this.#endedAt + silenceTimeoutMs);
    if (time >= dropAt) this.#dropWrites({ code: "UNKNOWN_OUTCOME", message: `${this.name}: no node has confirmed the write in time` });
    // The cluster keeps the place of a lost lock for this long at most. Until then, the caller can confirm its stop.
    if (this.engine.router.outageBeganAt !== Infinity) this.#unreachableAt = time; // the cluster's clock may stand still
    const forgetAt = Math.max(this.#endedAt, this.#unreachableAt) + this.opening.ttlMs + (this.claim.lockDelayMs ?? 0) + silenceTimeoutMs;
    if (time >= forgetAt && !this.#isSteppingDown) {
      this.unlist();
      this.finish("closed");
    }
    return time < dropAt ? dropAt : Math.min(forgetAt, time + silenceTimeoutMs);
  }

  /** Gives the grant back if the caller has not taken it in time, and returns when to look again. @param {number} time */
  #expireUntakenGrant(time) {
    if (time < this.#giveBackAt) return this.#giveBackAt;
    const message = `the event loop was blocked for ${this.#command.takeTimeoutMs / 1000} s, so the grant was given back`;
    if (this.#tryGiveBack()) this.fail({ code: "SESSION_OVER", message }, true);
    return Infinity;
  }

  #describeExpiry() {
    const stalledMs = this.engine.stalledMs - this.#stalledMs;
    const { rejection } = this.engine.router;
    if (rejection) return `the cluster rejects the ${rejection.code === "UNAUTHENTICATED" ? "credential" : "client"}: ${rejection.message}`;
    if (stalledMs < this.ttlMs / 3) return "the cluster was not reached in time";
    return `${this.engine.host.pauseCause} for ${(stalledMs / 1000).toFixed(1)} s, so it sent no keep-alive`;
  }

  /** @param {Message} outcome Of the first write. @param {boolean} suggestsLoss The caller then needs the reason before the outcome. */
  #onWritten(outcome, suggestsLoss) {
    const [write] = this.#writes;
    if (!write) return;
    if (suggestsLoss && !this.#hasEnded) {
      write.outcome = outcome;
      this.#isAttached = false;
      return;
    }
    this.#writes.shift();
    this.#settle(write.id, outcome);
    this.#closeWhenIdle();
  }

  /** @param {Failure} failure */
  #dropWrites(failure) {
    if (!this.#writes.length) return;
    for (const { id } of this.#writes.splice(0)) this.#settle(id, { failure });
    this.#closeWhenIdle();
  }

  /** @param {number} id @param {Message} outcome */
  #settle(id, outcome) {
    this.engine.host.emit({ ...outcome, type: outcome.failure ? "failed" : "result", id, last: true });
  }

  /** Passes the session on to Closing, once the caller has given it up and no write is in progress. */
  #closeWhenIdle() {
    if (!this.#close || this.#writes.length || !this.engine.dispatcher.tasks.has(this)) return;
    // An OpenSession that is still queued behind a handshake is repeated too, because the link will send it.
    this.engine.remove(this);
    new Closing(this, this.#close).start();
  }
}

/** The error of a write that was not sent. The caller replaces it with the reason of the loss. */
export const holdIsOver = { code: "NOT_HOLDER", message: "the lock is not held", definite: true };
