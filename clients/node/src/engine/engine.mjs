// The loop that owns the sockets, timers and state of one cluster's clients. It runs no code of the user.

import { clearTimeout, setImmediate, setTimeout } from "node:timers";
import { now } from "../clock.mjs";
import { Dispatcher } from "./dispatcher.mjs";
import { Renewals } from "./renewals.mjs";
import { Router } from "./router.mjs";

/** @import { readSettings } from "../config.mjs" */
/** @import { Host } from "./main.mjs" */
/** @import { Task } from "./task.mjs" */

const maxSleepMs = 1_000; // a longer timer would stand still while the machine is suspended
const minStallMs = 100; // by which a timer must be late to show that the process was paused
const idleTimeoutMs = 60_000; // after which an engine without tasks ends

/** Serves the clients that have equal settings. Every reaction to a caller, a socket or the timer goes through run. */
export class Engine {
  /** For how long the process was paused in total. */
  stalledMs = 0;
  /** When the last long pause ended. The timeouts of calls start again then. */
  resumedAt = -Infinity;
  /** Until when sessions open without their claims, because a node has rejected the combination. */
  separateClaimsUntil = -Infinity;
  /** The tasks that close a session that no caller waits for. @type {Set<Task>} */
  emptySessions = new Set();
  /** The overdue tasks that withdraw a request without a response. @type {Set<Task>} */
  withdrawals = new Set();

  #isStepDue = false;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #timerAt = Infinity;
  #usedAt = now(); // when the engine last had a task
  #idleTimeoutMs = idleTimeoutMs;

  /** @param {Host} host @param {ReturnType<typeof readSettings>} settings */
  constructor(host, settings) {
    this.host = host;
    this.settings = settings;
    /** @type {Dispatcher} */
    this.dispatcher = new Dispatcher(this);
    /** @type {Renewals} */
    this.renewals = new Renewals(this);
    /** @type {Router} */
    this.router = new Router(this);
  }

  /** Shortens the time for which the engine stays without tasks, until the next task. @param {number} timeoutMs */
  retireAfter(timeoutMs) {
    this.#idleTimeoutMs = timeoutMs;
  }

  /** @param {Task} task */
  add(task) {
    this.#idleTimeoutMs = idleTimeoutMs;
    this.host.tasks.set(task.id, task);
    if (this.router.rejection) this.router.dialSoon(); // the credential may have been replaced
    this.dispatcher.add(task);
  }

  /** @param {Task} task */
  remove(task) {
    this.host.tasks.delete(task.id);
    this.emptySessions.delete(task);
    this.withdrawals.delete(task);
    this.dispatcher.remove(task);
  }

  /** Runs an action, and then a step. The step waits for the end of the event loop's turn, so that many actions share one write. */
  run(/** @type {() => void} */ action) {
    this.#guard(() => {
      this.#noteStall();
      action();
    });
    if (this.#isStepDue) return;
    this.#isStepDue = true;
    setImmediate(() => {
      this.#isStepDue = false;
      this.#guard(() => this.#step());
      this.host.flush();
    });
  }

  /** An exception must not end all renewals. A new link asks every task again. @param {() => void} action */
  #guard(action) {
    try {
      action();
    } catch (/** @type {any} */ error) {
      this.dispatcher.log({ code: "INTERNAL", message: `reconnecting after an error in the client, which is a bug: ${error?.stack}` });
      this.router.abandonLinks();
      this.#wakeAt(now() + minStallMs);
    }
  }

  #noteStall() {
    const time = now();
    const lateMs = time - this.#timerAt;
    if (lateMs < minStallMs) return;
    this.#timerAt = Infinity; // so that the pause counts once
    this.stalledMs += lateMs;
    if (lateMs >= maxSleepMs) this.resumedAt = time;
    this.router.excuse(lateMs);
  }

  #step() {
    const { dispatcher, renewals, router } = this;
    const time = now();
    dispatcher.sweep(time);
    renewals.tick(time);
    dispatcher.sendRequests(time);
    const routerAt = router.tick(time);
    router.flush();
    if (dispatcher.tasks.size) {
      this.#usedAt = time;
    } else if (time >= this.#usedAt + this.#idleTimeoutMs) {
      router.disconnect();
      return this.host.retire(this);
    }
    const dueAt = Math.min(time + maxSleepMs, routerAt, dispatcher.dueAt, renewals.tick(time));
    if (dueAt <= time) this.run(() => {});
    else this.#wakeAt(dueAt);
  }

  /** @param {number} time */
  #wakeAt(time) {
    if (time >= this.#timerAt) return;
    clearTimeout(this.#timer);
    this.#timerAt = time;
    const wake = () => {
      this.#timerAt = Infinity;
    };
    this.#timer = setTimeout(() => this.run(wake), Math.max(0, Math.ceil(time - now()))).unref();
  }
}
