// Keep-alives, and the events of sessions.

/** @import { Engine } from "./engine.mjs" */
/** @import { Link } from "./link.mjs" */
/** @import { Session } from "./session.mjs" */
/** @import { Message } from "./types.mjs" */
/** @typedef {{ sessions: Set<Session>, roundBeganAt: number, renewAt: number, checkAt: number }} Group */

const maxKeepAlives = 1024; // sessions in one request, as the cluster allows
const gridSteps = 32; // in a third of the TTL
const attachMs = 1; // that a new link may need for each session
const deliberateEnds = ["END_ENDED", "END_CLOSED"]; // somebody has ended the session, so its waiter must not queue again

/** Returns the time since the last point of a grid of the wall clock, which all clients with this TTL share. @param {number} ttlMs */
function sinceGridPointMs(ttlMs) {
  const stepNs = BigInt(Math.round(ttlMs * 1e6)) / BigInt(3 * gridSteps); // in whole nanoseconds, or the grids would differ
  return Number((BigInt(Math.floor(Date.now())) * 1_000_000n) % stepNs) / 1e6;
}

/**
 * Renews all sessions of one TTL together, three times in each TTL. The number of a keep-alive is the time of sending, so its
 * acknowledgement gives the deadline.
 */
export class Renewals {
  #engine;
  /** @type {Map<number, Session>} */
  #sessions = new Map(); // by the cluster's ID
  /** @type {Map<number, Group>} */
  #groups = new Map(); // by TTL
  #dueAt = Infinity;

  /** @param {Engine} engine */
  constructor(engine) {
    this.#engine = engine;
  }

  get hasSessions() {
    return this.#sessions.size > 0;
  }

  get shortestTtlMs() {
    let shortest = Infinity;
    for (const ttlMs of this.#groups.keys()) shortest = Math.min(shortest, ttlMs);
    return shortest;
  }

  /** Whether a new link would attach all sessions long before a deadline. */
  get canAttachInTime() {
    return this.#sessions.size * attachMs < this.shortestTtlMs / 3;
  }

  earliestDeadline() {
    let earliest = Infinity;
    for (const { deadline } of this.#sessions.values()) earliest = Math.min(earliest, deadline);
    return earliest;
  }

  /** Returns the name of a lock that is held or awaited. */
  anyName() {
    return this.#sessions.values().next().value?.name;
  }

  /** @param {Session} session */
  add(session) {
    this.#sessions.get(session.sessionID)?.onSessionEnd("the cluster was rebuilt", true);
    this.#sessions.set(session.sessionID, session);
    const group = this.#groups.get(session.ttlMs) ?? { sessions: new Set(), roundBeganAt: -Infinity, renewAt: Infinity, checkAt: Infinity };
    this.#groups.set(session.ttlMs, group);
    group.sessions.add(session);
    this.renewBy(session, session.renewedAt + session.ttlMs / 3);
  }

  /** @param {Session} session */
  remove(session) {
    if (this.#sessions.get(session.sessionID) !== session) return;
    this.#sessions.delete(session.sessionID);
    const group = this.#groups.get(session.ttlMs);
    group?.sessions.delete(session);
    if (!group?.sessions.size) this.#groups.delete(session.ttlMs);
  }

  /** Makes sure that a session gets a keep-alive by a time. @param {Session} session @param {number} time */
  renewBy(session, time) {
    const group = this.#groups.get(session.ttlMs);
    if (group) group.renewAt = Math.min(group.renewAt, time);
    this.#dueAt = Math.min(this.#dueAt, time);
  }

  /** @param {number} time */
  renewAll(time) {
    for (const [ttlMs, group] of this.#groups) this.#renew(ttlMs, group, time);
  }

  /** Sends the keep-alives that are due, and returns when more are. @param {number} time */
  tick(time) {
    if (time < this.#dueAt) return this.#dueAt;
    this.#dueAt = Infinity;
    for (const [ttlMs, group] of this.#groups) {
      if (time >= group.renewAt) this.#renew(ttlMs, group, time);
      else if (time >= group.checkAt) this.#repeatOverdue(group, time);
      this.#dueAt = Math.min(this.#dueAt, group.renewAt, group.checkAt);
    }
    return this.#dueAt;
  }

  /** Handles a response without an ID. @param {Link} link @param {Message} response @param {number} time */
  onEvent(link, { alive, claim, sessionEnded }, time) {
    /** @param {Message} message */
    const sessionOf = (message) => {
      const session = this.#sessions.get(message.session);
      return session?.isKnownTo(link) ? session : undefined;
    };
    for (const acknowledged of alive?.sessions ?? []) sessionOf(acknowledged)?.onAlive(acknowledged.number, time);
    if (claim) sessionOf(claim)?.onClaimEvent(claim, time);
    if (sessionEnded) sessionOf(sessionEnded)?.onSessionEnd(sessionEnded.message, !deliberateEnds.includes(sessionEnded.reason));
  }

  /** @param {number} ttlMs @param {Group} group @param {number} time */
  #renew(ttlMs, group, time) {
    group.roundBeganAt = time;
    group.renewAt = time + ttlMs / 3 - sinceGridPointMs(ttlMs); // so that a node wakes less often
    group.checkAt = time + ttlMs / 6;
    this.#dueAt = Math.min(this.#dueAt, group.checkAt);
    for (const session of group.sessions) session.warnIfInDoubt(time);
    this.#send([...group.sessions], time);
  }

  /** A follower can lose a keep-alive with its leader. @param {Group} group @param {number} time */
  #repeatOverdue(group, time) {
    group.checkAt = Infinity;
    this.#send([...group.sessions].filter((session) => session.renewedAt < group.roundBeganAt - 1), time);
  }

  /** @param {Session[]} sessions @param {number} time */
  #send(sessions, time) {
    const link = this.#engine.router.current;
    if (!link) return;
    const number = Math.max(1, Math.floor(time));
    const renewed = sessions.filter((session) => session.isKnownTo(link));
    const entries = renewed.map(({ sessionID }) => ({ session: sessionID, number }));
    if (!entries.length) return;
    for (let i = 0; i < entries.length; i += maxKeepAlives) link.send({ keepAlive: { sessions: entries.slice(i, i + maxKeepAlives) } });
    link.probe();
  }
}
