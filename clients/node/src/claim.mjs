// The handle that a caller gets for a lock or a leadership.

import { checkString, readOptions } from "./arguments.mjs";
import { hasCode, invalid, retryableCodes } from "./errors.mjs";
import { lossyValue } from "./wire.mjs";

/** @import { Hold } from "./hold.mjs" */
/** @import { Candidate } from "./types.mjs" */

/** One acquisition of a lock or a leadership. It has a session of its own. A lost or released claim is never held again. */
export class Claim {
  #hold;
  #lossReported = false; // the caller has got the error Lost

  /** @internal @param {Hold} hold */
  constructor(hold) {
    this.#hold = hold;
    /** The name of the lock or the election. With the option or, it is the lock that was granted. */
    this.name = hold.name;
    /** The fencing token. It is larger than the tokens of all earlier holders. */
    this.token = hold.token;
    /** The names of all locks that were acquired together. */
    this.names = [...hold.names];
    /** The number of leaders that the election has had, including this one; 0 for a lock. */
    this.term = hold.term;
    /** How the previous holder or leader ended; undefined if none is known. */
    this.predecessor = hold.predecessor;
  }

  /** @internal @param {Claim} claim */
  static holdOf(claim) {
    return claim.#hold;
  }

  /** The session that holds the lock, under which operators see this process. */
  get session() {
    return this.#hold.session;
  }

  /**
   * Aborts once another client may hold the lock. The reason is the error Lost.
   * @returns {AbortSignal}
   */
  get signal() {
    return this.#hold.signal;
  }

  /** Returns for how long the lock is safe without another keep-alive; 0 if it is lost. */
  remainingMs() {
    return this.#hold.remainingMs();
  }

  /** Throws Lost if another client may hold the lock. */
  check() {
    this.#lossReported = this.#hold.isOver();
    if (this.#lossReported) throw this.#hold.reason;
  }

  /**
   * Sets a key if the lock is still held, which the cluster checks. Otherwise it throws Lost.
   * @param {string} key @param {string} value
   * @param {{ temporary?: boolean }} [options] A temporary key is deleted when the lock is released or lost.
   * @returns {Promise<void>}
   */
  async put(key, value, options = {}) {
    checkString("the key", key);
    checkString(`${key}: the value`, value);
    const { temporary = false } = readOptions(key, options, { temporary: "boolean" });
    this.#hold.hasTemporaryKeys ||= temporary;
    await this.#notingLoss(this.#hold.writeKey(key, { put: { key, value, session: temporary ? Number(this.session) : 0 } }));
  }

  /**
   * Sets the value of a leader or of an exclusive lock. The next holder finds the last value in its predecessor.
   * @param {string} value
   * @returns {Promise<void>}
   */
  async setValue(value) {
    const hold = this.#hold;
    const isLock = hold.kind === "locks";
    checkString(`${hold.name}: the value`, value);
    if (isLock && hold.fields.items[0].mode !== "EXCLUSIVE") throw invalid(hold.name, "only an exclusive lock can have a value");
    hold.needsRelease = true; // so that the next holder can tell a finished predecessor from a failed one
    await this.#notingLoss(hold.write("proclaim", { name: hold.name, token: hold.token, value, ...(isLock && { lock: true }) }));
  }

  /**
   * Returns the waiting candidates of the election, next first.
   * @returns {Promise<Candidate[]>}
   */
  async candidates() {
    const { core, kind, name } = this.#hold;
    if (kind !== "elections") throw invalid(name, "candidates() requires an election, but this is a lock");
    const { election } = await core.request("showElection", { name }).catch((error) => {
      if (!hasCode(error, "NOT_FOUND")) throw error;
      return {};
    });
    return Array.from(election?.candidates ?? [], (/** @type {any} */ candidate) => {
      const { session, priority = 0, labels } = candidate;
      return { session: String(session), value: lossyValue(candidate), priority, labels: { ...labels } };
    });
  }

  /**
   * Passes the leadership to a waiting candidate, or its session. Stop the leader's work first. If that candidate is not
   * waiting, this throws a ConchError with the code NOT_FOUND, and the caller remains the leader.
   * @param {Candidate | string} to
   * @returns {Promise<void>}
   */
  async transfer(to) {
    const hold = this.#hold;
    if (hold.kind !== "elections") throw invalid(hold.name, "transfer() requires an election, but this is a lock");
    const session = typeof to === "string" ? to : to?.session;
    if (!session) throw invalid(hold.name, "the candidate is missing: pass an element of candidates(), or its session");
    hold.transferring = true;
    try {
      await this.#notingLoss(hold.write("transfer", { name: hold.name, token: hold.token, to: Number(session) }));
    } catch (error) {
      hold.transferring = false;
      const isUnknown = hasCode(error, ...retryableCodes);
      if (isUnknown) hold.end("NOT_HOLDER", "the outcome of the transfer is unknown, so another candidate may lead");
      throw error;
    }
    hold.needsRelease = false;
    await hold.close();
  }

  /**
   * Releases the lock. It throws Lost if the lock was lost and no call has thrown that yet. A second call does nothing.
   * Call it after a loss too, once the work has stopped. The next holder otherwise waits for the TTL and the lock delay.
   */
  release = async () => {
    try {
      if (!this.#hold.released && !this.#lossReported) this.check();
    } finally {
      await this.#hold.close();
    }
  };

  /** Releases the lock at the end of a block with await using. After a cancellation, the next holder waits for the lock delay. */
  async [Symbol.asyncDispose]() {
    this.#hold.delayConfirmation(); // the language does not say whether the block has ended with an exception
    await this.release();
  }

  /** @param {Promise<unknown>} write */
  async #notingLoss(write) {
    try {
      await write;
    } catch (error) {
      this.#lossReported ||= error === this.#hold.reason;
      throw error;
    }
  }
}

/**
 * Runs work under a granted hold, and releases the hold. It throws Lost if the work was not protected until its end, even if the work
 * has failed too.
 * @template T @param {Hold} hold @param {(claim: Claim) => T} work
 */
export async function runWhileHeld(hold, work) {
  hold.hasWork = true;
  let hasReturned = false;
  try {
    const result = await work(new Claim(hold));
    hasReturned = true;
    if (!hold.released) hold.check();
    return result;
  } catch (error) {
    if (!hasReturned) hold.delayConfirmation(error);
    throw !hold.released && hold.isOver() ? hold.lossInsteadOf(error) : error;
  } finally {
    await hold.close();
  }
}
