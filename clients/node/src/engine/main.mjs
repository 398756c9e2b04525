// The entry of the engine. The generator embeds it as text, which runs in a worker thread, so that a blocked event loop loses no lock.

import { writeSync } from "node:fs";
import { setInterval } from "node:timers";
import { now, suspensionErrorMs } from "../clock.mjs";
import { GrantSlots } from "../grant-slots.mjs";
import { ignoredLossIntervalMs } from "../ignored-loss.mjs";
import { Closing } from "./closing.mjs";
import { Engine } from "./engine.mjs";
import { IgnoredLosses } from "./ignored-losses.mjs";
import { Session, holdIsOver } from "./session.mjs";
import { Subscription } from "./subscription.mjs";
import { Supervisor } from "./supervisor.mjs";
import { Call } from "./task.mjs";
import { Watchdog, watchdogIntervalMs } from "./watchdog.mjs";

/** @import { Task } from "./task.mjs" */
/** @import { Command, Event } from "./types.mjs" */

/** The commands that start a task. @type {Record<string, new (engine: Engine, command: Command) => Task>} */
const taskTypes = { call: Call, hold: Session, watch: Subscription };

/** Restores the buffers in the settings for TLS. @param {string} _key @param {any} value */
const reviveBuffer = (_key, value) => (value?.type === "Buffer" ? Buffer.from(value.data) : value);

/** Prints a warning without the callers' thread, which a worker's console and the logger need. @param {string} message */
function writeWarning(message) {
  try {
    writeSync(2, `(node:${process.pid}) ConchWarning: ${message}\n`);
  } catch {
    // A closed or full standard error must not end the renewals.
  }
}

/** Receives the commands of all clients of a thread, and sends them events. Both travel in batches. */
export class Host {
  /** @type {Map<number, Task>} */
  tasks = new Map();
  /** The process exits and leaves no work behind, so no release waits for its lock delay. */
  skipsDelays = false;
  supervisor = new Supervisor();
  /** Only a worker has it. @type {IgnoredLosses | undefined} */
  ignoredLosses;

  #post;
  /** @type {Map<string, Engine>} */
  #engines = new Map(); // by their settings
  /** @type {Event[]} */
  #events = [];
  #settings = ""; // of the last command that had any; they apply to the following commands
  #clockOffsetMs = -Infinity; // how far the callers' clock is ahead at least
  #watchdog = new Watchdog(() => this.#post([{ id: 0, type: "ping" }]), writeWarning);
  /** @type {Int32Array | undefined} */
  #exitDone; // on which the callers' thread waits while the process exits

  /**
   * @param {(events: Event[]) => void} post
   * @param {{ labels: Record<string, string>, pauseCause: string, grantStates: Uint8Array }} callers
   */
  constructor(post, { labels, pauseCause, grantStates }) {
    this.grantSlots = new GrantSlots(grantStates);
    this.#post = post;
    this.labels = Object.freeze(labels); // so that the codec encodes them only once
    this.pauseCause = pauseCause;
  }

  /** Starts the warnings about a blocked event loop, which are of use only in a worker. */
  watchEventLoop() {
    this.ignoredLosses = new IgnoredLosses(writeWarning);
    const findHeld = () => this.#sessions().find((session) => session.isInUse)?.name;
    setInterval(() => this.#watchdog.tick(findHeld()), watchdogIntervalMs).unref();
  }

  /** @param {{ sentAt: number, commands: Command[] }} batch sentAt is on the callers' clock. */
  receive({ sentAt, commands }) {
    this.#clockOffsetMs = Math.max(this.#clockOffsetMs, sentAt - now() + suspensionErrorMs());
    for (const command of commands) this.#execute(command);
  }

  /** Converts a deadline to the callers' clock. The result is never late. @param {number} time */
  toCallerTime(time) {
    return time + this.#clockOffsetMs - suspensionErrorMs();
  }

  /** @param {Event} event */
  emit(event) {
    this.#events.push(event);
  }

  flush() {
    this.supervisor.flushIfDue(); // before the callers hear of a grant
    if (this.#events.length) this.#post(this.#events.splice(0));
    if (!this.#exitDone || [...this.tasks.values()].some((task) => task.delaysExit)) return;
    this.supervisor.flush();
    Atomics.store(this.#exitDone, 0, 1);
    Atomics.notify(this.#exitDone, 0);
  }

  /** Forgets an idle engine. After the last one, the callers may end the thread. @param {Engine} engine */
  retire(engine) {
    for (const [settings, other] of this.#engines) if (other === engine) this.#engines.delete(settings);
    if (this.#engines.size) return;
    this.supervisor.disconnect();
    this.emit({ id: 0, type: "idle" });
  }

  #sessions() {
    return [...this.tasks.values()].filter((task) => task instanceof Session);
  }

  /** Withdraws the requests that the callers have not taken, because their process exits. @param {Command} command */
  #exit({ done, skipsDelays }) {
    this.skipsDelays = skipsDelays;
    for (const engine of this.#engines.values()) engine.run(() => engine.dispatcher.expireAt(now()));
    this.#exitDone = done;
    for (const session of this.#sessions()) if (!session.isTaken) session.engine.run(() => session.close({}));
    this.flush();
  }

  /** Returns the engine for the current settings. @param {Command} command It has the options for TLS that JSON cannot carry. */
  #engineFor({ localTls }) {
    const running = this.#engines.get(this.#settings);
    if (running) return running;
    const settings = JSON.parse(this.#settings, reviveBuffer);
    if (localTls) Object.assign(settings.tls, localTls);
    const engine = new Engine(this, settings);
    this.#engines.set(this.#settings, engine);
    return engine;
  }

  /** @param {Command} command */
  #execute(command) {
    const { op, id } = command;
    this.#settings = command.settings ?? this.#settings;
    if (op in taskTypes) {
      const engine = this.#engineFor(command);
      return engine.run(() => engine.add(new taskTypes[op](engine, command)));
    }
    if (op === "reconfigure") return this.#reconfigure(command);
    if (op === "pong") return this.#watchdog.onPong();
    if (op === "lossReported") return this.ignoredLosses?.expectReport(id, command.name, command.loss, ignoredLossIntervalMs);
    if (op === "returned" || op === "close") this.ignoredLosses?.forget(id);
    if (op === "exit") return this.#exit(command);
    if (op === "disconnect") return this.#disconnect(command);
    const task = this.tasks.get(command.hold ?? id); // it may have ended while the command was on its way
    if (op === "cancel") {
      task?.engine.run(() => task.engine.remove(task));
    } else if (task instanceof Session) {
      task.engine.run(() => {
        if (op === "write") task.write(id, command.operation, command.body);
        else if (op === "stop") task.stop();
        else if (op === "health") task.setHealth(command.limits);
        else if (op === "close") task.close(command);
      });
    } else if (op === "write") {
      this.emit({ id, type: "failed", failure: holdIsOver, last: true });
      this.flush();
    }
  }

  /** Moves the tasks of a client whose token or certificate the program has replaced. @param {Command} command */
  #reconfigure(command) {
    for (const task of [...this.tasks.values()].filter((each) => each.client === command.client)) {
      const [from, to] = [task.engine, this.#engineFor(command)];
      if (from === to || !task.isRepeatable) continue;
      from.run(() => from.remove(task));
      to.run(() => {
        task.moveTo(to);
        to.add(task);
      });
    }
  }

  /** Ends the watches and overdue releases of a closed client, and the connections that nobody else uses. @param {Command} command */
  #disconnect({ id, client, lingerMs }) {
    const engine = this.#engines.get(this.#settings);
    this.emit({ id, type: "disconnected", last: true });
    if (!engine) return this.flush();
    engine.run(() => {
      engine.retireAfter(lingerMs);
      for (const task of engine.dispatcher.tasks) {
        if (task.client === client && task instanceof Closing) task.fail();
        else if (task.client === client && task instanceof Subscription) task.fail({ code: "CLOSED", message: "the client is closed" });
      }
      if (!engine.dispatcher.tasks.size) engine.router.disconnect();
    });
  }
}
