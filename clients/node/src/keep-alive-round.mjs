// One keep-alive, with its copies to several nodes.

import { Abandoned } from "./exchange.mjs";
import { now } from "./timing.mjs";
import { firstTimeoutMs } from "./transport.mjs";

/** @import { Route } from "./addresses.mjs" */
/** @import { Transport } from "./transport.mjs" */

/** Silence says nothing about a node while no node responds: the cluster may be electing a leader. @param {any} error */
const isSilence = (error) => error.cause instanceof Abandoned;

/** The state of one keep-alive. */
export class Round {
  sentAt = now();
  isOverdue = false;
  /** The routes that have not responded yet. @type {Set<Route>} */
  awaited = new Set();

  /** @param {Route[]} routes @param {boolean} isFailover @param {object[]} holds */
  constructor(routes, isFailover, holds) {
    this.routes = routes;
    this.isFailover = isFailover;
    this.holds = holds;
  }
}

/**
 * Sends a keep-alive on each route, and returns the first response, or else throws the error of the first route. In a failover, the
 * first response makes the client avoid the nodes that have not responded, or that it would try first. Each of them gets its place
 * back if it responds within the next second.
 * @param {Transport} transport @param {Round} round @param {object} body @param {number} timeoutMs
 * @param {() => boolean} isNeeded Reports whether a response could still extend a session. If not, the result is undefined.
 */
export async function sendKeepAlive(transport, round, body, timeoutMs, isNeeded) {
  const { routes, awaited } = round;
  const ranking = transport.routes();
  let answered = false;
  const stop = new AbortController();
  const timer = setInterval(() => isNeeded() || stop.abort(), firstTimeoutMs).unref();
  const copies = routes.map(async (route) => {
    const options = { route, background: true, signal: stop.signal, harmless: isSilence };
    const node = round.isFailover ? route : ranking[0];
    awaited.add(node);
    const response = await transport.attempt("KeepAlive", body, timeoutMs, options).finally(() => awaited.delete(node));
    if (awaited.size && !answered) timer.refresh();
    const ahead = ranking.slice(0, Math.max(0, ranking.findIndex(({ key }) => key === node.key)));
    if (round.isFailover || round.isOverdue) transport.prefer(node, answered ? [] : [...ahead, ...awaited]);
    answered = true;
    return response;
  });
  Promise.allSettled(copies).then(() => clearInterval(timer));
  try {
    return await Promise.any(copies);
  } catch (/** @type {any} */ failures) {
    if (stop.signal.aborted) return undefined;
    throw failures.errors[0];
  }
}
