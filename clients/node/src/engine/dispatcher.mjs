// Sends the requests of tasks on the current link, and gives each response to its task.

import { now, retryPauseMs } from "../clock.mjs";
import { messageOf } from "../errors.mjs";
import { encode } from "./codec.mjs";
import { maxPacketBytes } from "./drpc.mjs";
import { authenticateID, largeRequestBytes } from "./link.mjs";
import { isTransient, retryAfterMs } from "./task.mjs";

/** @import { Engine } from "./engine.mjs" */
/** @import { Link } from "./link.mjs" */
/** @import { Task } from "./task.mjs" */
/** @import { Failure, Message } from "./types.mjs" */

// The window. Keep-alives and probes bypass it, so they never wait behind a burst.
const maxInFlight = 1024;
const maxBytesInFlight = 256 << 10;

const maxRequestBytes = maxPacketBytes - 16; // a larger request would end the stream, and so would each retry
const minSweepGapMs = 10; // between two looks at the timeouts of all tasks

/** The tasks of one engine. */
export class Dispatcher {
  /** @type {Set<Task>} */
  tasks = new Set();
  /** When a node last decided the request of a task. */
  decidedAt = -Infinity;

  #engine;
  #lastID = authenticateID;
  /** @type {Map<number, { task: Task, operation: string, sentAt: number, bytes: number }>} */
  #inFlight = new Map(); // oldest first
  #bytesInFlight = 0;
  /** @type {Map<number, Task>} */
  #watches = new Map();
  /** @type {Set<Task>} */
  #ready = new Set(); // the tasks that may have a request, oldest first
  /** @type {Map<Task, number>} */
  #paused = new Map(); // with the end of the pause
  #sweepAt = Infinity;

  /** @param {Engine} engine */
  constructor(engine) {
    this.#engine = engine;
  }

  /** @param {Task} task */
  add(task) {
    this.tasks.add(task);
    this.advance(task);
    this.expireAt(task.expire(now()));
  }

  /** @param {Task} task */
  remove(task) {
    if (this.#watches.has(task.requestID)) this.#engine.router.current?.send({ cancelWatch: { watch: task.requestID } });
    this.#forgetRequest(task);
    this.tasks.delete(task);
    this.#ready.delete(task);
    this.#paused.delete(task);
  }

  /** Asks a task for its next request at the next tick. @param {Task} task */
  advance(task) {
    if (this.tasks.has(task)) this.#ready.add(task);
  }

  advanceAll() {
    this.#paused.clear();
    this.#ready = new Set(this.tasks);
  }

  /** Resumes the tasks that have waited for the end of a search. */
  onSearchEnd() {
    for (const task of this.tasks) if (!task.isRepeatable) this.advance(task);
  }

  /** Makes sure that the timeouts of all tasks are applied at a time. @param {number} time */
  expireAt(time) {
    this.#sweepAt = Math.min(this.#sweepAt, time);
  }

  /** Asks a task again after a pause that grows with its failures. @param {Task} task @param {Failure} failure */
  retry(task, failure) {
    task.lastError = failure;
    task.failures++;
    const until = now() + retryAfterMs(failure) + retryPauseMs(task.failures);
    this.#paused.set(task, until);
    this.expireAt(until);
  }

  /** Forgets the requests of a link that is gone. @param {Link} link */
  detach(link) {
    for (const task of this.tasks) {
      const isInFlight = task.requestID !== 0;
      this.#forgetRequest(task);
      task.detach();
      if (isInFlight && !link.hasSent) task.discountRequest();
      else if (isInFlight && !task.isRepeatable) task.fail({ code: "UNKNOWN_OUTCOME", message: "the response was lost" });
    }
  }

  /** @param {Failure} failure Why the cluster rejects the client. */
  reject(failure) {
    for (const task of this.tasks) task.reject(failure);
  }

  /** Sends a log message to each client that has a task. @param {{ message: string, code?: string, level?: string }} fields */
  log(fields) {
    for (const task of new Map(Array.from(this.tasks, (each) => [each.client, each])).values()) task.emit("log", fields);
  }

  oldestRequestAt() {
    return this.#inFlight.values().next().value?.sentAt ?? Infinity;
  }

  /** Whether all requests in flight may be sent again on another link. */
  get mayRepeatRequests() {
    return [...this.#inFlight.values()].every(({ task }) => task.isRepeatable);
  }

  /** When the next step is due. */
  get dueAt() {
    return this.#ready.size && this.#engine.router.current && !this.#isWindowFull ? -Infinity : this.#sweepAt;
  }

  get #isWindowFull() {
    return this.#inFlight.size >= maxInFlight || this.#bytesInFlight >= maxBytesInFlight;
  }

  /** Applies the timeouts that are due. @param {number} time */
  sweep(time) {
    if (time < this.#sweepAt) return;
    this.#sweepAt = Infinity;
    for (const [task, until] of this.#paused) {
      if (time < until) this.expireAt(until);
      else if (this.#paused.delete(task)) this.advance(task);
    }
    for (const task of this.tasks) this.expireAt(task.expire(time));
    this.#sweepAt = Math.max(this.#sweepAt, time + minSweepGapMs);
  }

  /** Sends the requests that the window allows. @param {number} time */
  sendRequests(time) {
    const link = this.#engine.router.current;
    if (!link) return;
    for (const task of this.#ready) {
      if (this.#isWindowFull) return;
      this.#ready.delete(task);
      const awaitsSearch = !task.isRepeatable && this.#engine.router.isSearching; // a switch would leave the outcome unknown
      const request = task.requestID || this.#paused.has(task) || awaitsSearch ? undefined : task.nextRequest(link);
      if (request) this.#send(link, task, request[0], request[1], time);
    }
  }

  /** @param {Link} link @param {Message} response @param {number} time */
  onResponse(link, response, time) {
    const { id, error } = response;
    if (!id) return this.#engine.renewals.onEvent(link, response, time);
    const { task = this.#watches.get(id), operation = "watch" } = this.#inFlight.get(id) ?? {};
    if (!task) {
      if (response.watch?.started) link.send({ cancelWatch: { watch: id } }); // its task has ended meanwhile
      return;
    }
    this.#forgetRequest(task);
    this.advance(task);
    if (error?.definite) task.discountRequest();
    if (error && isTransient(error) && (task.isRepeatable || error.definite)) {
      this.retry(task, error);
      if (error.code !== "OVERLOADED") link.probe();
    } else if (error?.code === "UNAUTHENTICATED") {
      if (this.#engine.router.reloadCredentials(link)) return;
      this.retry(task, error);
      task.reject(error);
    } else {
      this.decidedAt = time;
      task.failures = 0;
      task.lastError = undefined;
      if (error) return task.receiveError(operation, error);
      if (operation === "watch") {
        task.requestID = id;
        this.#watches.set(id, task);
      }
      task.receive(operation, response[operation] ?? {}, link, time);
    }
  }

  /** @param {Link} link @param {Task} task @param {string} operation @param {Message} body @param {number} time */
  #send(link, task, operation, body, time) {
    const id = ++this.#lastID;
    let data;
    try {
      data = encode("Request", { id, [operation]: body });
      if (data.length > maxRequestBytes) throw new Error(`the request has ${data.length} bytes, but at most 4 MiB are allowed`);
    } catch (error) {
      task.discountRequest();
      task.receiveError(operation, { code: "INVALID_ARGUMENT", message: messageOf(error), definite: true });
      return this.advance(task);
    }
    if (data.length > largeRequestBytes) this.#engine.renewals.renewAll(time); // the next keep-alives wait behind the value
    task.requestID = id;
    this.#inFlight.set(id, { task, operation, sentAt: time, bytes: data.length });
    this.#bytesInFlight += data.length;
    link.send(data);
  }

  /** @param {Task} task */
  #forgetRequest(task) {
    this.#bytesInFlight -= this.#inFlight.get(task.requestID)?.bytes ?? 0;
    this.#inFlight.delete(task.requestID);
    this.#watches.delete(task.requestID);
    task.requestID = 0;
  }
}
