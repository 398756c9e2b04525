// The IP addresses of a client's endpoints, and why they have failed. Each address of a name counts as a node.

import { lookup } from "node:dns";
import { isIP } from "node:net";
import { now, retryPauseMs } from "../clock.mjs";
import { Endpoint } from "../endpoint.mjs";
import { messageOf } from "../errors.mjs";

const maxEndpoints = 128;
const lookupIntervalMs = 1_000; // between the lookups of a name, which happen only while the client needs a connection
const firstLookupMs = 250; // for which the endpoints after a name wait for its lookup
export const failureMemoryMs = 30_000; // for which other addresses are preferred to one that has failed

/** @type {Map<string, Promise<string[]>>} */
const lookups = new Map(); // in progress, by name

/**
 * Returns the addresses of a name. All clients share one lookup of each name, because Node runs only two lookups at a time:
 * repeated lookups of one name that hangs would block those of all other names.
 * @param {string} host
 */
function lookUp(host) {
  /** @type {Promise<string[]>} */
  const running =
    lookups.get(host) ??
    new Promise((resolve, reject) => {
      lookup(host, { all: true }, (error, found) => (error ? reject(error) : resolve(found.map(({ address }) => address))));
    }).finally(() => lookups.delete(host));
  lookups.set(host, running);
  return running;
}

/** One IP address of an endpoint. */
export class Address {
  /** The address has responded with HTTP, so the next connection asks for a WebSocket. */
  isHttpProxy = false;
  failedAt = -Infinity;
  /** Before this time, the address gets no further connection. */
  retryAt = -Infinity;
  /** The failures since a node last responded here. */
  failures = 0;

  /** @param {Endpoint} endpoint @param {string} ip */
  constructor(endpoint, ip) {
    this.endpoint = endpoint;
    this.ip = ip;
  }
}

/** @typedef {{ endpoint: Endpoint, addresses: Address[], lookedUpAt: number, isLookingUp: boolean, problem: string }} Entry */

/** @param {string} text @returns {Entry} */
function newEntry(text) {
  const endpoint = new Endpoint(text);
  const addresses = isIP(endpoint.host) ? [new Address(endpoint, endpoint.host)] : [];
  return { endpoint, addresses, lookedUpAt: addresses.length ? Infinity : -Infinity, isLookingUp: false, problem: "" };
}

/** The endpoints in the order of preference. A name keeps its addresses while the name server fails. */
export class Addresses {
  #entries;
  #onLookup;

  /** @param {string[]} endpoints @param {() => void} onLookup Is called when a name gets its first addresses. */
  constructor(endpoints, onLookup) {
    this.#entries = [...new Set(endpoints)].map(newEntry);
    this.#onLookup = onLookup;
  }

  /** Whether the client has only one endpoint, which may be a load balancer. */
  get mayBeBalanced() {
    return this.#entries.length === 1;
  }

  /** Whether every endpoint has failed since a node last responded. */
  get haveAllFailed() {
    return this.#entries.every(({ problem, addresses }) => problem && addresses.every(({ failures }) => failures));
  }

  /** Returns the known addresses in the order of their endpoints, and refreshes those of names. @param {number} time */
  list(time) {
    for (const entry of this.#entries) {
      if (!entry.isLookingUp && time >= entry.lookedUpAt + lookupIntervalMs) this.#refresh(entry);
    }
    const awaited = this.#entries.findIndex(({ addresses, problem, lookedUpAt }) => {
      return !addresses.length && !problem && time < lookedUpAt + firstLookupMs;
    });
    return this.#entries.slice(0, awaited < 0 ? undefined : awaited).flatMap(({ addresses }) => addresses);
  }

  /** Returns the position of an address's endpoint in the order of preference. @param {Address} address */
  rank(address) {
    return this.#entries.findIndex(({ endpoint }) => endpoint === address.endpoint);
  }

  /** @param {Address} address @param {string} problem */
  noteFailure(address, problem) {
    address.failures++;
    address.failedAt = now();
    address.retryAt = address.failedAt + retryPauseMs(address.failures);
    const entry = this.#entries[this.rank(address)];
    if (entry) entry.problem = problem;
  }

  /** @param {Address} address */
  noteSuccess(address) {
    address.failures = 0;
    for (const entry of this.#entries) entry.problem = "";
  }

  /** Prefers the nodes that have the cell. The known ones among them keep their order. @param {string[]} endpoints */
  redirect(endpoints) {
    const known = this.#entries.map(({ endpoint }) => endpoint.text);
    const hosts = this.#entries.filter(({ endpoint }) => endpoints.includes(endpoint.text));
    const added = endpoints.filter((text) => !known.includes(text)).map(newEntry);
    this.#entries = [...new Set([...hosts, ...added, ...this.#entries])].slice(0, maxEndpoints);
  }

  /** Says why each endpoint has failed. Endpoints with the same reason share one entry. */
  describeProblems() {
    /** @type {Map<string, string[]>} */
    const byReason = new Map();
    for (const { endpoint, problem, addresses } of this.#entries) {
      const reason = (problem || (addresses.length ? "no response" : "the lookup of the name hangs")).replace(` ${endpoint.text}`, "");
      byReason.set(reason, [...(byReason.get(reason) ?? []), endpoint.text]);
    }
    const parts = [...byReason].map(([reason, nodes]) => `${nodes.join(", ")} ${nodes.length > 1 ? "do" : "does"} not answer: ${reason}`);
    return parts.join("; ");
  }

  /** @param {Entry} entry */
  async #refresh(entry) {
    const { endpoint, addresses } = entry;
    entry.isLookingUp = true;
    entry.lookedUpAt = now();
    try {
      const found = await lookUp(endpoint.host);
      entry.addresses = found.map((ip) => addresses.find((known) => known.ip === ip) ?? new Address(endpoint, ip));
    } catch (error) {
      entry.problem = messageOf(error);
    }
    entry.isLookingUp = false;
    entry.lookedUpAt = now();
    if (!addresses.length) this.#onLookup();
  }
}
