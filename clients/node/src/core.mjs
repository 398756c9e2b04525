// The parts that the locks, jobs and watches of one client share.

import { Config } from "./config.mjs";
import { KeepAlives } from "./keep-alives.mjs";
import { Limits } from "./limits.mjs";
import { Monitor } from "./monitor.mjs";
import { Transport } from "./transport.mjs";

/** @import { ClientOptions } from "./types.mjs" */

/** The private state of a Client. */
export class Core {
  /** Until when sessions open without their claims, because a node has rejected the combination. */
  separateClaimsUntil = -Infinity;

  /** @param {string} [endpoints] @param {ClientOptions} [options] */
  constructor(endpoints, options = {}) {
    this.limits = new Limits();
    this.transport = new Transport(new Config(endpoints, options), this.limits);
    this.monitor = new Monitor(this.transport, this.limits);
    this.keepAlives = new KeepAlives(this.transport, this.monitor);
  }
}
