// How many connections a client uses. Each request in progress takes one, and requests beyond these limits wait in the client.

import { closeSync, openSync, readFileSync } from "node:fs";
import { Gate } from "./gate.mjs";

/** Returns the process's limit of open files. Node raises it to the hard limit, which is small only on Linux. */
function readFileLimit() {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1] ?? Infinity);
  } catch {
    return Infinity;
  }
}

const fileLimit = readFileLimit();

/** Returns a limit, lowered to a share of the file descriptors. @param {number} limit @param {number} share */
const withinFileLimit = (limit, share) => Math.max(1, Math.min(limit, Math.floor(fileLimit * share)));

/** The limit for requests that a node answers at once; also for releases, background closes and idle connections. */
export const maxRequests = withinFileLimit(32, 1 / 16);
/** The limit for the long polls of waiters; also for the long polls of holders and watches. */
export const maxPolls = withinFileLimit(256, 1 / 4);
const maxWaiters = Math.ceil((maxPolls * 3) / 4); // in the cluster's queues; further waiters queue in the client ...
const minWaiters = 4; // ... if this many of the client's waiters for the same lock are ahead of them

const processPolls = new Gate(withinFileLimit(Infinity, 1 / 4)); // the optional polls of all clients

/** Reports whether a new descriptor would be in the lower half of the allowed range. The system hands out the lowest free number. */
function hasSpareDescriptors() {
  if (fileLimit === Infinity) return true;
  try {
    const descriptor = openSync("/proc/self/limits", "r");
    closeSync(descriptor);
    return descriptor < fileLimit / 2;
  } catch {
    return false;
  }
}

/** The limits of one client. */
export class Limits {
  requests = new Gate(maxRequests);
  /** Releases have a limit of their own, so that none waits behind new requests. */
  releases = new Gate(maxRequests);
  /** Long polls of waiters. */
  waiters = new Gate(maxPolls);
  /** Places in the cluster's queues, by lock. */
  admission = new Gate(minWaiters, maxWaiters);
  #optionalPolls = new Gate(maxPolls);

  /**
   * Reports whether a holder or a watch may start a long poll, after which it must call endOptionalPoll. Without a poll, its
   * periodic checks report a change later.
   */
  tryStartOptionalPoll() {
    if (this.#optionalPolls.full() || processPolls.full() || !hasSpareDescriptors()) return false;
    this.#optionalPolls.tryEnter();
    processPolls.tryEnter();
    return true;
  }

  endOptionalPoll() {
    this.#optionalPolls.leave();
    processPolls.leave();
  }
}
