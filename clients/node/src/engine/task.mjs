// What the engine does for one caller.

import { now } from "../clock.mjs";
import { retryableCodes } from "../errors.mjs";

/** @import { Engine } from "./engine.mjs" */
/** @import { Link } from "./link.mjs" */
/** @import { Command, Failure, Message, Request } from "./types.mjs" */

export const silenceTimeoutMs = 5_000; // for finding a node that responds, however short the caller waits
export const leaderlessTimeoutMs = 30_000; // for a cluster without a leader, unless the caller waits for less
const maxRetryAfterMs = 1_000;

/** Reports whether the same request may succeed later. A node that is starting says NOT_ENABLED. @param {Failure} failure */
export function isTransient(failure) {
  return retryableCodes.includes(failure.code) || (failure.code === "NOT_ENABLED" && failure.retryAfterMs > 0);
}

/** Returns by how much a node extends the pause before a retry. @param {Failure} failure */
export const retryAfterMs = (failure) => Math.min(failure.retryAfterMs ?? 0, maxRetryAfterMs);

/**
 * A task has at most one request in flight, and computes that request from its state. So nothing is queued for a retry: after a
 * retryable error or a change of the link, the dispatcher asks the task again.
 * @abstract
 */
export class Task {
  beganAt = now();
  /** The ID of the request in flight, or of the open watch; otherwise 0. The dispatcher owns this and the next two fields. */
  requestID = 0;
  /** The retryable errors in a row. */
  failures = 0;
  /** The last of these errors. @type {Failure | undefined} */
  lastError;
  /** A second copy of the request is harmless. */
  isRepeatable = true;

  /** @param {Engine} engine @param {Command} command */
  constructor(engine, { id, client }) {
    this.engine = engine;
    this.id = id;
    /** Identifies the Client, because clients with equal settings share an engine. @type {number} */
    this.client = client;
  }

  /** Reports whether an exiting process waits for the task. */
  get delaysExit() {
    return false;
  }

  /** Returns what the task needs from a link, if anything. @param {Link} _link @returns {Request | undefined} */
  nextRequest(_link) {
    throw new Error("not implemented");
  }

  /** Handles a successful response. @param {string} _operation @param {Message} _result @param {Link} _link @param {number} _time */
  receive(_operation, _result, _link, _time) {
    throw new Error("not implemented");
  }

  /** Handles an error that a retry would not change. @param {string} _operation @param {Failure} failure */
  receiveError(_operation, failure) {
    this.fail(failure);
  }

  /** Is called when the last request has had no effect, because no node has received it, or its error is definite. */
  discountRequest() {}

  /** Is called when the link is gone. */
  detach() {}

  /** Lets another engine continue the task. @param {Engine} engine */
  moveTo(engine) {
    this.engine = engine;
    this.detach();
  }

  /** Is called when the cluster rejects the client's credential or cell. @param {Failure} failure */
  reject(failure) {
    this.fail(failure);
  }

  /** Applies the task's timeouts, and returns when the next one is due. @param {number} time */
  expire(time) {
    return this.failWithoutService(time, leaderlessTimeoutMs);
  }

  /** Ends the task with an error. @param {Failure} failure */
  fail(failure) {
    this.finish("failed", { failure });
  }

  /** Fails if no node responds for 5 s, or none decides requests for a time. @param {number} time @param {number} timeoutMs */
  failWithoutService(time, timeoutMs) {
    const { router, dispatcher, resumedAt } = this.engine;
    const since = Math.max(this.beganAt, resumedAt);
    const silentAt = Math.max(since, router.heardAt) + silenceTimeoutMs;
    const undecidedAt = (this.lastError ? since : Math.max(since, dispatcher.decidedAt)) + timeoutMs;
    if (time < Math.min(silentAt, undecidedAt)) return Math.min(silentAt, undecidedAt);
    const nodeError = time < silentAt ? (router.nodeError ?? this.lastError) : undefined;
    this.fail(nodeError ?? router.describeOutage());
    return time;
  }

  /** Tells the caller something. @param {string} type @param {Message} [fields] */
  emit(type, fields) {
    this.engine.host.emit({ id: this.id, type, ...fields });
  }

  /** Ends the task with its last event. @param {string} type @param {Message} [fields] */
  finish(type, fields) {
    this.emit(type, { ...fields, last: true });
    this.engine.remove(this);
  }
}

/** One request without a session. */
export class Call extends Task {
  #operation;
  #body;

  /** @param {Engine} engine @param {Command} command */
  constructor(engine, command) {
    super(engine, command);
    this.#operation = command.operation;
    this.#body = command.body;
    this.isRepeatable = command.operation !== "resizeSemaphore"; // a late copy could undo a later resize
  }

  /** @returns {Request} */
  nextRequest() {
    const { calledUnixMs } = this.#body; // a plan needs the caller's clock at the time of sending
    return [this.#operation, calledUnixMs ? { ...this.#body, calledUnixMs: Math.floor(calledUnixMs + now() - this.beganAt) } : this.#body];
  }

  /** @param {string} _operation @param {Message} result */
  receive(_operation, result) {
    this.finish("result", { result });
  }

  /** @param {Failure} failure */
  fail(failure) {
    super.fail(this.requestID && !this.isRepeatable ? { code: "UNKNOWN_OUTCOME", message: failure.message } : failure);
  }
}
