// Acquiring a lock or a leadership: opening the session, and waiting for the grant.

import { randomUUID } from "node:crypto";
import { ConchError, Lost, NotGranted, hasCode, hasCodePrefix, isRetryable, messageOf, warn } from "./errors.mjs";
import { Hold, closingSessions } from "./hold.mjs";
import { safeFraction } from "./keep-alives.mjs";
import { processLabels, withDefaultLabels } from "./labels.mjs";
import { maxPolls } from "./limits.mjs";
import { defaultTtlMs } from "./options.mjs";
import { clockErrorMs, now, onAbort, pause } from "./timing.mjs";
import { leaderlessTimeoutMs, maxProbeTimeoutMs, retryPauseMs, silenceTimeoutMs } from "./transport.mjs";
import { describeRejection, heldDetails, lossyValue } from "./wire.mjs";

/** @import { Core } from "./core.mjs" */
/** @import { ClaimOptions } from "./options.mjs" */
/** @import { Predecessor } from "./types.mjs" */

const maxWaitMs = 31_536_000_000; // a year, which is the cluster's limit
const separateClaimsMs = 60_000; // for which sessions open without their claims, after a node has rejected the combination

/**
 * Returns a granted hold. After an error, the request is withdrawn. A caller without a timeout outlasts an outage: if its
 * session expires, it queues again with a new session.
 * @param {Core} core @param {ClaimOptions} options @param {AbortSignal} signal Ends the waiting.
 */
export async function acquire(core, options, signal) {
  const acquisition = acquireThroughOutages(core, options, signal);
  core.acquisitions.add(acquisition);
  try {
    return await acquisition;
  } finally {
    core.acquisitions.delete(acquisition);
  }
}

/** @param {Core} core @param {ClaimOptions} options @param {AbortSignal} signal */
async function acquireThroughOutages(core, options, signal) {
  let hasWaited = false; // until then an unreachable cluster is an error, because the endpoints may be wrong
  for (;;) {
    const hold = new Hold(core, options);
    const acquisition = new Acquisition(hold, options.waitMs);
    const unsubscribe = onAbort(signal, () => hold.end("NOT_HOLDER", "the wait was aborted"));
    try {
      await acquisition.run();
      hold.check(); // the signal may have aborted at the moment of the grant
      core.held.add(hold);
      return hold;
    } catch (error) {
      hasWaited ||= acquisition.hasWaited;
      // The cluster ends a session before its deadline only if an operator says so.
      const outage = isRetryable(error) || (now() >= hold.deadline && (error instanceof Lost || hasCodePrefix(error, "SESSION_")));
      const again = outage && hasWaited && options.waitMs === undefined && options.under.every((claim) => claim.remainingMs() > 0);
      if (!again || signal.aborted) throw await giveUp(hold, error, signal);
      core.log("info", `${messageOf(error)}; requesting ${JSON.stringify(hold.name)} again when the cluster is back`);
      await awaitWithdrawal(hold, signal);
    } finally {
      unsubscribe();
    }
  }
}

/** Withdraws a request, and returns the error for its caller. @param {Hold} hold @param {unknown} error @param {AbortSignal} signal */
async function giveUp(hold, error, signal) {
  const withdrawn = hold.withdraw(isRetryable(error));
  if (signal.aborted) {
    withdrawn.then(() => {
      // A request without a session blocks others for at most the default TTL, so only close reports it.
      if (hold.leftBehind || (hold.withdrawalPending && hold.core.signal.aborted)) warn(hold.describeLeftBehind());
    });
    return signal.reason;
  }
  await withdrawn;
  if (hold.leftBehind && error instanceof ConchError) {
    error.message = error.message.replace(/(?= \(\w+\)$)/, () => `; ${hold.describeLeftBehind()}`);
  }
  return error;
}

/**
 * Withdraws a request, and waits until the cluster is back. A new request would otherwise queue behind the old one.
 * @param {Hold} hold @param {AbortSignal} signal
 */
async function awaitWithdrawal(hold, signal) {
  try {
    await hold.withdraw(true);
    do await pause(retryPauseMs(1), signal);
    while (hold.core.cleanups.has(hold));
  } catch (error) {
    throw await giveUp(hold, error, signal);
  }
}

/** @param {Record<string, any> | undefined} message @returns {Predecessor | undefined} */
function parsePredecessor(message) {
  if (!message?.ended) return undefined;
  const { token = 0, session = "", reason = "", by = "", byIdentity = "" } = message;
  const ended = String(message.ended).replace("END_", "").toLowerCase();
  return { token: Number(token), session, ended, value: lossyValue(message), reason, by, byIdentity };
}

/** The steps from the request of a hold to its grant. */
class Acquisition {
  /** The request has had a session, or a place in the client's queue. */
  hasWaited = false;
  #hold;
  #core;
  #waitMs;
  #waitDeadline;
  #sentAt = 0; // when the claim was last sent

  /** @param {Hold} hold @param {number} [waitMs] */
  constructor(hold, waitMs) {
    this.#hold = hold;
    this.#core = hold.core;
    this.#waitMs = waitMs;
    this.#waitDeadline = now() + (waitMs ?? Infinity);
  }

  async run() {
    const hold = this.#hold;
    const { fields } = hold;
    const { admission } = this.#core.limits;
    // Claims with the same key are granted in order.
    const queue = JSON.stringify([hold.kind, fields.items ?? hold.name, fields.any, fields.under, fields.priority, fields.preempt]);
    this.hasWaited = admission.full(queue);
    // After a timeout in the client's queue, the cluster still has the last word.
    const admitted = this.#waitMs !== 0 && (await admission.enter(queue, hold.signal, this.#waitMs ?? Infinity));
    let grant;
    try {
      grant = (await this.#open()) ?? (await this.#waitForGrant(this.#waitMs === 0));
    } finally {
      if (admitted) admission.leave(queue);
    }
    if (fields.atMostMs) await this.#startMaxHold(Number(grant.atMostMs));
    hold.names = fields.any ? grant.names : (fields.items ?? [fields]).map((/** @type {any} */ item) => item.name);
    hold.name = hold.names[0];
    hold.term = Number(grant.term ?? 0);
    hold.predecessor = parsePredecessor(grant.predecessor);
    hold.needsRelease = Boolean(fields.lockDelayMs || fields.atLeastMs);
    hold.revision = grant.revision;
    hold.token = Number(grant.token);
    this.#core.monitor.granted(hold);
  }

  /** Returns the claim without its session, and with the part of the wait that is left. */
  #claimRequest(tryOnly = this.#waitMs === 0) {
    const { fields } = this.#hold;
    const limited = this.#waitMs && !tryOnly;
    const wait = limited ? { waitMs: Math.min(Math.max(1, Math.ceil(this.#waitDeadline - now())), maxWaitMs) } : { try: tryOnly };
    return { ...fields, ...wait, labels: withDefaultLabels(fields.labels, processLabels()) };
  }

  /** Returns the claim as the next request of its session. @param {boolean} [tryOnly] */
  #numberedClaim(tryOnly) {
    return { ...this.#claimRequest(tryOnly), session: this.#hold.session, sequence: this.#hold.nextSequence() };
  }

  /** Opens the session, and sends the claim along. Returns the grant, or undefined if the claim is queued or has not been made. */
  async #open() {
    const hold = this.#hold;
    const { keepAlives, limits, monitor } = this.#core;
    const response = await this.#openWithClaim();
    const claim = response[hold.method.toLowerCase()];
    hold.session = response.session;
    this.hasWaited = true;
    if (claim) hold.request = this.#numberedClaim();
    else if (response.claimError?.code === "HELD") throw this.#notGranted(heldDetails(response.claimError));
    // Otherwise the claim is sent by itself with the same sequence number, and gets its result or its cached error.
    hold.deadline = this.#sentAt + hold.ttlMs * safeFraction; // an earlier attempt may have opened the session
    if (now() - this.#sentAt > hold.ttlMs / 3) {
      const unconfirmed = now() + hold.ttlMs;
      hold.deadline = unconfirmed; // until a keep-alive tells
      while (hold.deadline === unconfirmed && !hold.isOver()) await limits.requests.run(() => keepAlives.renew([hold], false), hold.signal);
    }
    hold.check();
    keepAlives.add(hold);
    monitor.add(hold);
    return claim?.token ? claim : undefined;
  }

  /** Returns the response to OpenSession. If a node rejects the claim in that request, as when the clocks differ, it is left out. */
  async #openWithClaim() {
    const hold = this.#hold;
    // With the nonce, a repeated request opens one session. randomUUID is cheaper than randomBytes, because it caches entropy.
    const nonceBase64 = Buffer.from(randomUUID().replaceAll("-", ""), "hex").toString("base64");
    const body = { nonceBase64, ttlMs: Math.round(hold.sessionTtlMs), labels: processLabels() };
    hold.plainOpenRequest = body;
    // Without a response, a claim in this request cannot be cancelled. So it must not block others for long, or depose a leader.
    const lasting = hold.ttlMs > defaultTtlMs || hold.fields.atLeastMs || hold.fields.preempt;
    if (lasting || now() < this.#core.separateClaimsUntil) return this.#sendOpen(() => body);
    try {
      return await this.#sendOpen(() => {
        hold.openRequest ??= { ...body, createdUnixMs: Date.now() };
        return { ...hold.openRequest, [hold.method.toLowerCase()]: this.#claimRequest() };
      });
    } catch (error) {
      hold.signal.throwIfAborted();
      if (!isRetryable(error)) hold.openRequest = undefined; // otherwise the cluster may still grant the claim
      if (!hasCode(error, "NOT_ENABLED", "INVALID_ARGUMENT", "SESSION_NOT_FOUND")) throw error;
      if (hasCode(error, "SESSION_NOT_FOUND")) {
        // An earlier attempt may have acquired the lock in a session that has since ended.
        this.#core.log("info", `the new session has ended, or the clocks differ; requesting ${JSON.stringify(hold.name)} again`);
      }
    }
    const response = await this.#sendOpen(() => body);
    this.#core.separateClaimsUntil = now() + separateClaimsMs;
    return response;
  }

  /** @param {() => object} body */
  async #sendOpen(body) {
    const timedBody = () => {
      this.#sentAt ||= now();
      return body();
    };
    const timeoutMs = Math.min(leaderlessTimeoutMs, Math.max(silenceTimeoutMs, this.#waitMs ?? Infinity));
    const onSend = () => {
      this.#hold.wasSent = true;
    };
    const send = () => this.#core.transport.request("OpenSession", timedBody, { timeoutMs, signal: this.#hold.signal, onSend });
    const closing = [...closingSessions];
    try {
      return await send();
    } catch (error) {
      if (!hasCode(error, "LIMIT_REACHED") || !closing.length) throw error;
    }
    await Promise.all(closing); // their sessions may be what fills the quota
    return send();
  }

  /** Sends the claim until it is decided, and returns the grant. @param {boolean} tryOnly @returns {Promise<any>} */
  async #waitForGrant(tryOnly) {
    const hold = this.#hold;
    const { requests, waiters } = this.#core.limits;
    const send = () => {
      hold.request ??= this.#numberedClaim(tryOnly);
      return this.#sendClaim(hold.request);
    };
    let grant;
    // A free lock needs no long poll.
    if (!tryOnly && waiters.full() && !hold.request) {
      grant = await this.#waitForGrant(true).catch((error) => {
        if (!(error instanceof NotGranted)) throw error;
      });
    }
    for (let first = true; !grant; first = false) {
      const leftMs = tryOnly ? 0 : this.#waitDeadline - now();
      if (leftMs <= 0) {
        grant = await requests.run(send, hold.signal); // the node responds at once
        continue;
      }
      const admitted = await waiters.enter("", hold.signal, leftMs, first);
      if (admitted) grant = await send().finally(() => waiters.leave());
    }
    return grant;
  }

  /** Sends the claim once. undefined: it is not decided, and keeps its place. @param {{ try?: boolean }} request */
  async #sendClaim(request) {
    const hold = this.#hold;
    const { limits, transport } = this.#core;
    hold.check();
    this.#sentAt = now();
    try {
      if (request.try) return await transport.retryUntil(hold.method, request, hold.deadline, hold.signal);
      // The connection may be dead, so ask again now and then, and sooner if other waiters need a connection.
      const timeoutMs = (Math.min(maxProbeTimeoutMs, hold.ttlMs / 2) * maxPolls) / (maxPolls + limits.waiters.waiting);
      return await transport.poll(hold.method, request, Math.max(timeoutMs, 250 + 2 * transport.latencyMs), hold.exchange);
    } catch (/** @type {any} */ error) {
      if (isRetryable(error)) return pause(transport.backoffMs(error), hold.signal);
      if (hasCode(error, "HELD", "WAIT_TIMED_OUT", "DEADLOCK")) hold.request = undefined;
      throw hasCode(error, "HELD", "WAIT_TIMED_OUT") ? this.#notGranted(error.details) : error;
    }
  }

  /** @param {Record<string, any>} details */
  #notGranted(details) {
    return new NotGranted(details.code, `${this.#hold.name}: ${describeRejection(details)}`, details);
  }

  /** Sets when atMostMs ends the hold. The time counts from sending the request, so the holder stops first. @param {number} leftMs */
  async #startMaxHold(leftMs) {
    const hold = this.#hold;
    const { limits, transport } = this.#core;
    let deadline = this.#sentAt + leftMs;
    // If the request has waited in the queue, get a fresh figure.
    if (now() - this.#sentAt > leftMs / 20) {
      const sent = now();
      const repeatClaim = () => transport.retryUntil(hold.method, hold.request ?? {}, hold.deadline, hold.signal);
      const { atMostMs = 0 } = await limits.requests.run(repeatClaim, hold.signal).catch((error) => {
        throw hasCodePrefix(error, "CLAIM_") ? new Lost(error.code, `${hold.name}: ${error.details.message}`, error.details) : error;
      });
      deadline = Math.max(deadline, sent + Number(atMostMs));
    }
    hold.endAt(deadline - clockErrorMs);
  }
}
