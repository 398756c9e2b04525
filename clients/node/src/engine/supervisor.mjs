// Tells conch supervise which sessions to end if this process dies. After any error, the sessions expire as usual.

import { connect as connectSocket } from "node:net";
import { now } from "../clock.mjs";

const maxRemovalDelayMs = 100; // for which a removal waits for an addition, so that a lock costs one write
const stuckTimeoutMs = 1_000; // after which a supervisor that does not read is given up, because a pending write keeps a process alive

/** The connection of one thread. Closing it ends no session. */
export class Supervisor {
  #path = process.env.CONCH_SUPERVISOR; // undefined after the attempt to connect
  /** @type {import("node:net").Socket | undefined} */
  #socket;
  #unsent = "";
  #dueAt = Infinity; // from when flush sends the lines

  /** Connects, unless that has been tried. Call it before a session is requested. */
  connect() {
    const path = this.#path;
    if (!path) return;
    this.#path = undefined;
    try {
      const socket = connectSocket({ path, timeout: stuckTimeoutMs }).unref();
      socket.on("error", () => {}).on("timeout", () => socket.writableLength && socket.destroy());
      this.#socket = socket;
    } catch {
      // The path is invalid, or --permission forbids the connection.
    }
  }

  /** Lists a session with the next flush, which must precede the news of a grant. @param {number} session @param {Buffer} nonce */
  add(session, nonce) {
    if (!this.#socket?.writable) return;
    this.#unsent += `+${session} ${nonce.toString("hex")}\n`;
    this.#dueAt = -Infinity;
  }

  /** Takes a session off the list. @param {number} session */
  remove(session) {
    if (!this.#socket?.writable) return;
    this.#unsent += `-${session}\n`;
    this.#dueAt = Math.min(this.#dueAt, now() + maxRemovalDelayMs);
  }

  /** Sends the lines if one of them is due. */
  flushIfDue() {
    if (this.#unsent && now() >= this.#dueAt) this.flush();
  }

  flush() {
    if (this.#unsent && this.#socket?.writable) this.#socket.write(this.#unsent, "latin1");
    this.#unsent = "";
    this.#dueAt = Infinity;
  }

  /** Closes the connection. The next session connects again. */
  disconnect() {
    this.flush();
    this.#socket?.destroy();
    this.#socket = undefined;
    this.#path = process.env.CONCH_SUPERVISOR;
  }
}
