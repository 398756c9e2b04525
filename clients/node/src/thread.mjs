// The callers' side of the engine's thread. Commands and events are plain messages, and travel in batches.

import * as crypto from "node:crypto";
import * as dns from "node:dns";
import * as fs from "node:fs";
import * as net from "node:net";
import * as os from "node:os";
import * as path from "node:path";
import { performance } from "node:perf_hooks";
import * as timers from "node:timers";
import * as tls from "node:tls";
import * as util from "node:util";
import { compileFunction } from "node:vm";
import { MessageChannel, Worker, receiveMessageOnPort } from "node:worker_threads";
import { now } from "./clock.mjs";
import { engineText } from "./engine-text.mjs";
import { messageOf } from "./errors.mjs";
import { GrantSlots } from "./grant-slots.mjs";
import { processLabels } from "./labels.mjs";
import { RemainingWork } from "./remaining-work.mjs";
import { maxTimerMs, nextTurn } from "./timing.mjs";

const maxTurnMs = 50; // for which callers may go from one response to the next without a turn of the event loop
const lingerMs = 1_000; // for which the engine of a closed client stays, if the program has needed the engine again before

const exitTimeoutMs = 1_000; // for which an exiting process waits for its withdrawals and releases
const maxExitDelayMs = 5_500; // the default lock delay; an exiting process leaves a lock with more delay left to expire

const workerPauseCause = "this process was paused";

/** The modules that the engine may require. @type {Record<string, unknown>} */
const engineModules = { crypto, dns, fs, net, os, path, timers, tls, util };

/** Returns the program of the worker. Only Node gives such a program require, and import would load every lazy part of a module. */
const workerProgram = () => `
  import("node:module").then(({ createRequire }) => {
    const require = createRequire("/");
    const { port, ...callers } = require("node:worker_threads").workerData;
    const engine = {};
    ((exports) => { ${engineText} })(engine);
    const host = new engine.Host((events) => port.postMessage(events), callers);
    port.on("message", (batch) => host.receive(batch));
    host.watchEventLoop();
    port.postMessage([{ id: 0, type: "ready" }]);
  });`;

/** Runs the engine when it is needed, and passes its events to the callers. */
export class EngineThread {
  #prefersWorker;
  #launches = 0;
  /** @type {Worker | undefined} */
  #worker;
  /** @type {import("node:worker_threads").MessagePort | undefined} */
  #port;
  /** @type {((batch: object) => void) | undefined} */
  #send; // undefined until the engine is ready
  /** @type {{ ref(): unknown, unref(): unknown } | undefined} */
  #handle; // keeps the process alive; undefined while no engine runs
  /** @type {GrantSlots | undefined} */
  #grantSlots;
  /** @type {RemainingWork | undefined} */
  #remainingWork;
  /** @type {{ dueAt: number, lockDelayMs: number }[]} */
  #delayedReleases = [];
  #retained = 0;
  #lastID = 0;
  /** @type {Map<number, (event: any) => void>} */
  #listeners = new Map();
  /** @type {object[]} */
  #commands = [];
  /** @type {unknown} */
  #settings; // the last ones that the engine was given
  /** @type {any[]} */
  #events = [];
  #nextEvent = 0; // a listener can call drain, so the position in the events is shared
  /** @type {Promise<void> | undefined} */
  #turn; // that callers are waiting for
  #turnedAt = -Infinity;
  /** @type {number | undefined} */
  #idleMs; // for how long the event loop had waited in total at the last check

  /** @param {boolean} prefersWorker Otherwise, and if no worker can start, the engine runs on the callers' event loop. */
  constructor(prefersWorker) {
    this.#prefersWorker = prefersWorker;
  }

  /** Says why the engine may not have run. */
  get pauseCause() {
    return this.#worker ? workerPauseCause : "this process was paused or its event loop was blocked";
  }

  /** The slots that this thread shares with each engine that it starts. */
  get grantSlots() {
    this.#grantSlots ??= new GrantSlots();
    return this.#grantSlots;
  }

  /** Whether the engine can still complete a release while the process exits. */
  get releasesAtExit() {
    return this.#worker !== undefined;
  }

  /** Sends a command, and returns its ID. @param {Record<string, unknown>} command @param {(event: any) => void} listener */
  start(command, listener) {
    if (!this.#handle) this.#launch();
    const id = ++this.#lastID;
    command.id = id;
    this.#listeners.set(id, listener);
    this.post(command);
    return id;
  }

  /** Ends a call or a watch, which gets no further event. @param {number} id */
  cancel(id) {
    if (this.#listeners.delete(id)) this.post({ op: "cancel", id });
  }

  /**
   * Sends a command without events. It uses no timer, because a program's tests may have replaced them.
   * @param {Record<string, unknown>} command
   */
  post(command) {
    if (!this.#handle) return;
    // Settings can contain a whole CA bundle, so they travel only when they differ from the last ones.
    if (command.settings === this.#settings) command.settings = undefined;
    else this.#settings = command.settings ?? this.#settings;
    this.#commands.push(command);
    if (this.#commands.length === 1) Promise.resolve().then(() => this.#flush());
  }

  /** Lets an exit wait for a release that is delayed. @param {number} delayMs The rest of the lock delay. @param {number} lockDelayMs */
  noteDelayedRelease(delayMs, lockDelayMs) {
    const time = now();
    if (this.#delayedReleases[0]?.dueAt < time) this.#delayedReleases = this.#delayedReleases.filter(({ dueAt }) => dueAt >= time);
    this.#delayedReleases.push({ dueAt: time + delayMs, lockDelayMs });
  }

  /** Keeps an exit from skipping the lock delay. Node does not report the children of execSync. */
  noteKilledChild() {
    this.#remainingWork?.noteKilledChild();
  }

  /** Handles the events that have arrived, although the event loop is busy. */
  drain() {
    for (let received; this.#port && (received = receiveMessageOnPort(this.#port)); ) this.#receive(received.message);
  }

  /**
   * Returns a promise if a caller must let the event loop turn before it uses a response. While one caller works, the response for
   * the next arrives, so several callers could otherwise keep all timers, sockets and signal handlers waiting.
   */
  yieldIfDue() {
    const time = now();
    if (this.#turn || time - this.#turnedAt < maxTurnMs) return this.#turn;
    // A forced turn costs as much as a lock cycle, and an event loop that has waited meanwhile has turned by itself.
    const idleBeforeMs = this.#idleMs;
    this.#idleMs = performance.nodeTiming?.idleTime;
    if (this.#idleMs !== idleBeforeMs) {
      this.#turnedAt = time;
      return undefined;
    }
    this.#turn = nextTurn().then(() => {
      this.#turn = undefined;
      this.#turnedAt = now();
    });
    return this.#turn;
  }

  /**
   * Tells the engine that a client is closed. If nothing else needs the worker, it ends. A program that creates a client for each
   * call would then start a worker for each call, so only the first worker ends at once.
   * @param {Record<string, unknown>} fields Identify the client and its engine.
   */
  async disconnect(fields) {
    if (!this.#handle) return;
    this.retain();
    await new Promise((resolve) => this.start({ op: "disconnect", lingerMs: this.#launches > 1 ? lingerMs : 0, ...fields }, resolve));
    this.release();
  }

  /** Keeps the process alive until release. Nothing else does, so a held lock does not. */
  retain() {
    this.#retained++;
    if (this.#retained === 1) this.#handle?.ref();
  }

  release() {
    this.#retained--;
    if (this.#retained === 0) this.#handle?.unref();
  }

  #flush() {
    if (this.#send && this.#commands.length) this.#send({ sentAt: now(), commands: this.#commands.splice(0) });
  }

  /**
   * Lets the worker withdraw the requests that no code was granted, and complete the releases. A held lock is left to expire.
   * A delayed release happens at once if the exit ends all work. Otherwise the exit waits for it, because an expiry would take longer.
   */
  #onExit = () => {
    if (!this.#send || !this.#listeners.size) return;
    this.#worker?.unref(); // so that it does not count as work
    const time = now();
    const pending = this.#delayedReleases.filter(({ dueAt }) => dueAt > time);
    const delaysMs = pending.map(({ dueAt }) => dueAt - time);
    const lockDelayMs = pending.reduce((longest, release) => Math.max(longest, release.lockDelayMs), 0);
    const skipsDelays = delaysMs.length > 0 && !this.#remainingWork?.exists(lockDelayMs, this.#worker);
    const delayMs = skipsDelays ? 0 : delaysMs.reduce((longest, ms) => (ms <= maxExitDelayMs ? Math.max(longest, ms) : longest), 0);
    const done = new Int32Array(new SharedArrayBuffer(4));
    this.#commands.push({ op: "exit", done, skipsDelays });
    this.#flush();
    Atomics.wait(done, 0, 0, delayMs + exitTimeoutMs);
  };

  #launch() {
    this.#launches++;
    if (!this.#prefersWorker) return this.#launchHere();
    try {
      this.#launchWorker();
    } catch {
      this.#launchHere(); // as with --permission, which forbids workers
    }
  }

  #launchWorker() {
    const { port1, port2 } = new MessageChannel();
    // The worker must not load the program's preloaded modules again.
    const env = { ...process.env, NODE_OPTIONS: "" };
    const { states } = this.grantSlots;
    if (!(states.buffer instanceof SharedArrayBuffer)) throw new Error("a worker needs shared memory");
    const workerData = { port: port2, labels: processLabels(), pauseCause: workerPauseCause, grantStates: states };
    const worker = new Worker(workerProgram(), { eval: true, execArgv: [], env, workerData, transferList: [port2] });
    /** @param {string} cause */
    const onEnd = (cause) => worker === this.#worker && this.#onWorkerEnd(cause);
    worker.on("error", (error) => onEnd(messageOf(error))).on("exit", (code) => onEnd(`exit code ${code}`));
    port1.on("message", (events) => this.#receive(events)).unref();
    this.#worker = worker;
    this.#handle = worker;
    this.#port = port1;
    this.#remainingWork ??= new RemainingWork();
    if (!this.#retained) worker.unref();
    process.on("exit", this.#onExit);
  }

  /** @param {string} cause */
  #onWorkerEnd(cause) {
    if (this.#send) return this.#stop(`the client's worker thread has ended: ${cause}`);
    // Node starts no worker without a working directory or free file descriptors. The commands have not been sent yet.
    this.#dropEngine();
    this.#launchHere();
    this.#flush();
  }

  #launchHere() {
    /** @type {any} */
    const engine = {};
    compileFunction(engineText, ["require", "exports"])((/** @type {string} */ name) => engineModules[name.slice("node:".length)], engine);
    const callers = { labels: processLabels(), pauseCause: this.pauseCause, grantStates: this.grantSlots.states };
    const host = new engine.Host((/** @type {any[]} */ events) => this.#receive(events), callers);
    this.#send = (batch) => host.receive(batch);
    this.#handle = timers.setInterval(() => {}, maxTimerMs);
    if (!this.#retained) this.#handle.unref();
  }

  #dropEngine() {
    process.off("exit", this.#onExit);
    if (this.#worker) this.#worker.terminate();
    else timers.clearInterval(/** @type {NodeJS.Timeout} */ (this.#handle));
    this.#port?.close();
    this.#worker = undefined;
    this.#port = undefined;
    this.#send = undefined;
    this.#handle = undefined;
  }

  /** Ends the engine, and fails what is in progress. The next command starts a new engine. @param {string} message */
  #stop(message) {
    this.#dropEngine();
    this.#commands = [];
    this.#settings = undefined;
    this.#receive(Array.from(this.#listeners.keys(), (id) => ({ id, type: "failed", failure: { code: "INTERNAL", message }, last: true })));
  }

  /** @param {any[]} events */
  #receive(events) {
    this.#events = this.#nextEvent < this.#events.length ? this.#events.concat(events) : events;
    if (this.#events === events) this.#nextEvent = 0;
    while (this.#nextEvent < this.#events.length) {
      const event = this.#events[this.#nextEvent++];
      const listener = this.#listeners.get(event.id);
      if (event.last) this.#listeners.delete(event.id);
      if (listener) listener(event);
      else if (!event.id) this.#onHostEvent(event.type);
    }
  }

  /** @param {string} type */
  #onHostEvent(type) {
    // Commands wait until the worker is ready, because the engine compares the clocks by their time of sending.
    if (type === "ready") {
      this.#send = (batch) => this.#port?.postMessage(batch);
      this.#flush();
    } else if (type === "ping") {
      nextTurn().then(() => this.post({ op: "pong" })); // drain also delivers events while the event loop is blocked
    } else if (!this.#listeners.size) {
      this.#stop("it was idle");
    }
  }
}

/** The thread that all clients of this module share. */
export const workerThread = new EngineThread(true);
/** The same for clients whose settings cannot pass to a worker. */
export const callerThread = new EngineThread(false);
