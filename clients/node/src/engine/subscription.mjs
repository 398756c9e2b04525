// One stretch of a watch of a key or a leader.

import { decode } from "./codec.mjs";
import { Task } from "./task.mjs";

/** @import { Engine } from "./engine.mjs" */
/** @import { Link } from "./link.mjs" */
/** @import { Command, Failure, Message, Request } from "./types.mjs" */

// What one subscription delivers at most. The caller starts the next one when it has consumed the values.
const maxValues = 1_000;
const maxBytes = 4 << 20;

const disconnectedMs = 3_000; // of an outage, after which the caller is told

/**
 * Without a position, it delivers the current value and ends. Otherwise it delivers the changes after the position, on any node.
 * Each event has the new position.
 */
export class Subscription extends Task {
  #target;
  /** @type {{ revision: number, modRevision: number, life: number | bigint }} */
  #position; // all changes up to revision are delivered; modRevision is of the last value, and 0 if there is none
  #mustRead;
  #isFirst; // the first read of a watch fails in an outage, like any other call
  #isConnected;
  /** @type {Failure | undefined} */
  #gap; // why changes are missing
  #rejections = 0;
  #values = 0;
  #bytes = 0;

  /** @param {Engine} engine @param {Command} command */
  constructor(engine, command) {
    super(engine, command);
    this.#target = { space: command.space, key: command.key };
    this.#position = command.position ?? { revision: 0, modRevision: 0, life: 0 };
    this.#mustRead = !command.position;
    this.#isFirst = command.isFirst;
    this.#isConnected = command.isConnected;
  }

  /** @param {Link} link @returns {Request | undefined} */
  nextRequest(link) {
    const { revision, life } = this.#position;
    if (!this.#mustRead && !link.hello) {
      this.engine.dispatcher.retry(this, { code: "UNAVAILABLE", message: "the node has not said which data it has" });
      return undefined;
    }
    const isOtherData = life && link.life && life !== link.life;
    if (!this.#mustRead && isOtherData) this.#reload({ code: "COMPACTED", message: "the cluster was restored or rebuilt" });
    // Reports of progress keep the revision ahead of compaction, for the next node.
    return this.#mustRead ? ["range", this.#target] : ["watch", { ...this.#target, fromRevision: revision + 1, progress: true }];
  }

  /** @param {string} operation @param {Message} result @param {Link} link */
  receive(operation, { kvs = [], events = [], revision = 0, started }, link) {
    const { modRevision } = this.#position;
    this.#rejections = 0;
    if (operation === "range") {
      const position = { revision, modRevision: kvs[0]?.modRevision ?? 0, life: link.life };
      const gap = position.modRevision === modRevision ? undefined : this.#gap;
      this.#report(true);
      return this.finish("values", { values: [this.#valueOf(kvs[0])], position, gap });
    }
    const last = events.at(-1);
    // The revision of the first response may lie ahead of changes that are still to come.
    this.#position.revision = Math.max(this.#position.revision, started ? 0 : revision, last?.kv.modRevision ?? 0);
    if (!last) return;
    this.#position.modRevision = last.deleted ? 0 : last.kv.modRevision;
    const values = events.map((/** @type {Message} */ { deleted, kv }) => this.#valueOf(deleted ? undefined : kv));
    for (const value of values) this.#bytes += value?.length ?? 0;
    this.#values += values.length;
    const fields = { values, position: { ...this.#position } };
    if (this.#values >= maxValues || this.#bytes >= maxBytes) this.finish("values", fields);
    else this.emit("values", fields);
  }

  /** @param {string} operation @param {Failure} failure */
  receiveError(operation, failure) {
    if (failure.code === "LAGGING") return;
    if (operation === "watch" && ["COMPACTED", "FUTURE_REVISION"].includes(failure.code)) this.#reload(failure);
    else this.fail(failure);
  }

  /** A running watch outlives the renewal of its credential. @param {Failure} failure */
  reject(failure) {
    if (this.#isFirst || failure.code !== "UNAUTHENTICATED") return this.fail(failure);
    this.#rejections++;
    if (this.#rejections > 1) this.emit("rejected", { failure }); // a single rejection can come from a credential that is being replaced
  }

  /** @param {number} time */
  expire(time) {
    if (this.#isFirst) return super.expire(time);
    const { outageBeganAt } = this.engine.router;
    const disconnectedAt = Math.max(outageBeganAt, this.engine.resumedAt) + disconnectedMs;
    if (outageBeganAt === Infinity || time >= disconnectedAt) this.#report(outageBeganAt === Infinity);
    return time < disconnectedAt ? disconnectedAt : Infinity;
  }

  /** @param {boolean} isConnected */
  #report(isConnected) {
    if (isConnected !== this.#isConnected) this.emit("connection", { isConnected });
    this.#isConnected = isConnected;
  }

  /** @param {Failure} gap */
  #reload(gap) {
    this.#mustRead = true;
    this.#gap = gap;
  }

  /** Returns the bytes of a key's or a leader's value; undefined if there is none. @param {Message | undefined} record */
  #valueOf(record) {
    const empty = new Uint8Array();
    const found = record && this.#target.space === "ELECTIONS" ? decode("ElectionInfo", record.value ?? empty).leader : record;
    return found && (found.value ?? empty);
  }
}
