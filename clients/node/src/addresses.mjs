// What all clients of the process know about the nodes: their IP addresses, and when they last failed.
// Each address of a name counts as a node.

import { lookup } from "node:dns";
import { now } from "./timing.mjs";

/** @import { Endpoint } from "./endpoint.mjs" */
/** @import { Connection } from "./connections.mjs" */

/** @type {Map<string, number>} */
const endpointFailures = new Map(); // when the last request to an endpoint failed
/** @type {Map<string, number>} */
const disruptions = new Map(); // when the connections to an endpoint last came into doubt; this outlasts the endpoint's recovery
/** @type {Map<string, number>} */
const addressFailures = new Map(); // when the last request to an IP address and port failed
/** @type {Map<string, import("node:dns").LookupAddress[]>} */
const hostAddresses = new Map(); // cached, so that an outage of the name server harms nothing

/** @type {Map<string, Promise<Error | null>>} */
const lookups = new Map(); // in progress, by name

/**
 * Looks a name up, and returns the error or null. Callers share one lookup of each name, because Node runs only two lookups at a
 * time: repeated lookups of one name that hangs would block those of all other names.
 * @param {string} host
 */
function refreshAddresses(host) {
  /** @type {Promise<Error | null>} */
  const running =
    lookups.get(host) ??
    new Promise((resolve) => {
      lookup(host, { all: true }, (error, found) => {
        if (!error) hostAddresses.set(host, found);
        resolve(error);
      });
    }).finally(() => lookups.delete(host));
  lookups.set(host, running);
  return running;
}

/** Returns the known addresses of an endpoint, ordered by their last failure, oldest first. @param {Endpoint} endpoint */
export function addressesOf({ host, port }) {
  const failedAt = (/** @type {{ address: string }} */ { address }) => addressFailures.get(`${address} ${port}`) ?? -1;
  return [...(hostAddresses.get(host) ?? [])].sort((a, b) => failedAt(a) - failedAt(b));
}

/**
 * Returns a replacement for dns.lookup that prefers the addresses that have not failed.
 * @param {Endpoint} endpoint @param {import("node:dns").LookupAddress} [only] Replaces the endpoint's addresses.
 */
export function lookupFor(endpoint, only) {
  return (/** @type {string} */ host, /** @type {any} */ options, /** @type {(...result: any[]) => void} */ done) => {
    const report = (/** @type {Error | null} */ error) => {
      const found = only ? [only] : addressesOf(endpoint);
      if (error || options.all) return done(error, found);
      const first = found.find(({ family }) => family === options.family) ?? found[0];
      done(null, first.address, first.family);
    };
    if (hostAddresses.has(host)) process.nextTick(report, null);
    else refreshAddresses(host).then(report, report);
  };
}

/** Returns when a request to an endpoint last failed, or -1. @param {Endpoint} endpoint */
export const lastFailure = (endpoint) => endpointFailures.get(endpoint.text) ?? -1;

/** Returns the time before which a long poll at an endpoint may be on a dead connection, or -1. @param {Endpoint} endpoint */
export const lastDisruption = (endpoint) => disruptions.get(endpoint.text) ?? -1;

/** @param {Endpoint} endpoint */
export function markDisrupted(endpoint) {
  disruptions.set(endpoint.text, now());
}

/** Makes new connections prefer the other addresses of an endpoint. @param {Endpoint} endpoint @param {string} [address] */
export function avoidAddress(endpoint, address = addressesOf(endpoint)[0]?.address) {
  if (address) addressFailures.set(`${address} ${endpoint.port}`, now());
}

/** Sends the next requests to another node. @param {Endpoint} endpoint @param {string} [address] The address that failed, if known. */
export function markFailed(endpoint, address) {
  avoidAddress(endpoint, address);
  endpointFailures.set(endpoint.text, now());
  markDisrupted(endpoint);
  if (hostAddresses.has(endpoint.host)) refreshAddresses(endpoint.host); // the name may have moved
}

/** Gives an endpoint its place in the configured order back. @param {Endpoint} endpoint @param {string} [address] */
export function markServing(endpoint, address) {
  if (address) addressFailures.delete(`${address} ${endpoint.port}`);
  endpointFailures.delete(endpoint.text);
}

/** The way to one node. */
export class Route {
  /** The request waits for a connection search. */
  searches = false;
  /** The standby connection, if the request takes it. @type {Connection | undefined} */
  standby;

  /** @param {Endpoint} endpoint @param {import("node:dns").LookupAddress} [pinned] One of several addresses of its name. */
  constructor(endpoint, pinned) {
    this.endpoint = endpoint;
    this.pinned = pinned;
    /** Is equal for routes to the same node. */
    this.key = `${endpoint.text} ${pinned?.address}`;
  }
}
