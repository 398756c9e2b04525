// One keep-alive, with its copies to several nodes.

import { Abandoned } from "./exchange.mjs";
import { firstTimeoutMs } from "./transport.mjs";

/** @import { Route } from "./addresses.mjs" */
/** @import { Transport } from "./transport.mjs" */

/** Silence says nothing about a node while no node responds: the cluster may be electing a leader. @param {any} error */
const isSilence = (error) => error.cause instanceof Abandoned;

/**
 * Sends a keep-alive on each route, and returns the first response, or else throws the error of the first route. The first response
 * makes the client avoid the nodes that have not responded. Each of them gets its place back if it responds within the next second.
 * @param {Transport} transport @param {Route[]} routes @param {object} body @param {number} timeoutMs
 * @param {() => boolean} isNeeded Reports whether a response could still extend a session. If not, the result is undefined.
 */
export async function sendKeepAlive(transport, routes, body, timeoutMs, isNeeded) {
  const stop = new AbortController();
  const silent = new Set(routes);
  const timer = setInterval(() => isNeeded() || stop.abort(), firstTimeoutMs).unref();
  const copies = routes.map(async (route) => {
    const options = { route, background: true, signal: stop.signal, harmless: isSilence };
    const response = await transport.attempt("KeepAlive", body, timeoutMs, options);
    silent.delete(route);
    if (silent.size) timer.refresh();
    if (routes.length > 1) transport.prefer(route, silent);
    silent.clear();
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
