// Tells whether cancelled work may outlive the exit of this process.

import { subscribe } from "node:diagnostics_channel";
import { now } from "./clock.mjs";

/** The resources that stand for a child process, a worker thread, or a file operation in Node's thread pool. */
const workResource = /^(ProcessWrap|MessagePort|FSReq)/;

/** @param {import("node:child_process").ChildProcess} child */
const isChildRunning = (child) => child.pid !== undefined && child.exitCode === null && child.signalCode === null;

/** @param {import("node:worker_threads").Worker} worker */
const isWorkerRunning = (worker) => worker.threadId !== -1;

/** Node lists only the resources that keep the process alive, so this class also follows the children and workers that start. */
export class RemainingWork {
  /** @type {import("node:child_process").ChildProcess[]} */
  #children = [];
  /** @type {import("node:worker_threads").Worker[]} */
  #workers = [];
  #killedAt = -Infinity; // when a child last ended after a signal; the commands of a killed shell work on

  constructor() {
    subscribe("child_process", (/** @type {any} */ message) => {
      this.#children = [...this.#children.filter(isChildRunning), message.process];
      const child = message.process;
      child.once("exit", () => (child.killed || child.signalCode) && this.noteKilledChild());
    });
    subscribe("worker_threads", (/** @type {any} */ message) => {
      this.#workers = [...this.#workers.filter(isWorkerRunning), message.worker];
    });
  }

  noteKilledChild() {
    this.#killedAt = now();
  }

  /**
   * Reports whether a child process or a thread may still work.
   * @param {number} lockDelayMs For which the children of a killed child count as working.
   * @param {object} [engine] The client's own, unreferenced worker.
   */
  exists(lockDelayMs, engine) {
    if (now() - this.#killedAt < lockDelayMs) return true;
    if (process.versions.bun || process.versions.deno) return true; // they report neither resources nor children
    if (this.#children.some(isChildRunning) || this.#workers.some((worker) => worker !== engine && isWorkerRunning(worker))) return true;
    return process.getActiveResourcesInfo().some((type) => workResource.test(type));
  }
}
