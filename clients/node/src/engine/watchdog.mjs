// The warning about a holder whose event loop is blocked. Its locks are still renewed, because its work cannot be told to stop.

export const watchdogIntervalMs = 5_000;
const blockedMs = 60_000;

/** Pings the callers' thread while it holds a lock, and warns once if a ping gets no response. */
export class Watchdog {
  #ping;
  #warn;
  /** @type {number | undefined} */
  #silentMs; // undefined without an open ping; it counts ticks, so that a pause of the whole process does not count

  /** @param {() => void} ping @param {(message: string) => void} warn */
  constructor(ping, warn) {
    this.#ping = ping;
    this.#warn = warn;
  }

  /** Is called at each interval. @param {string | undefined} name Of a lock that is held, if any. */
  tick(name) {
    if (name === undefined) return;
    if (this.#silentMs === undefined) {
      this.#silentMs = 0;
      return this.#ping();
    }
    this.#silentMs += watchdogIntervalMs;
    if (this.#silentMs !== blockedMs) return;
    const consequence = `this process still holds ${JSON.stringify(name)}; if it hangs, end it so that another can take over`;
    this.#warn(`the event loop has been blocked for ${blockedMs / 1000} s, and ${consequence}`);
  }

  onPong() {
    this.#silentMs = undefined;
  }
}
