// The JSON form of the wire protocol: paths, responses and values.

import { ConchError, hasCode, invalid } from "./errors.mjs";

/** @import { Endpoint } from "./endpoint.mjs" */

/** Returns the path that shows a key, a lock or an election. @param {string} kind @param {string} name */
export function pathOf(kind, name) {
  try {
    return `/${kind}/${encodeURIComponent(name).replaceAll(".", "%2E")}`;
  } catch {
    throw new ConchError("INVALID_ARGUMENT", `${JSON.stringify(name)} is not text in UTF-8`); // it has half of a surrogate pair
  }
}

/** @type {Record<string, string | undefined>} */
const services = { ResizeSemaphore: "Locks", PlanRun: "Jobs" }; // by method

/** @param {string} method */
export const rpcPath = (method) => `/text/conch.v1.${services[method] ?? "Conch"}/${method}`;

/** Reports whether a second copy of a request is harmless. Other writes have a sequence number or a nonce. @param {string} method */
export const isRepeatable = (method) => method !== "ResizeSemaphore";

/** @param {Endpoint} endpoint @param {string} feature @param {Record<string, any>} details */
function unsupported(endpoint, feature, details) {
  const problem = `${endpoint.text} runs a version that does not support "${feature}" in requests`;
  return new ConchError("NOT_ENABLED", `${problem}: upgrade all nodes`, details);
}

/**
 * Returns the message of a node, which may be an error message. It throws if the response has none.
 * @param {Endpoint} endpoint @param {{ status: number, text: string }} response
 * @returns {Record<string, any>}
 */
export function parseResponse(endpoint, { status, text }) {
  let message;
  try {
    message = JSON.parse(text);
  } catch {
    // A proxy that speaks HTTP/1.0 takes a node's failure for the end of the body. Other invalid JSON is reported below.
    const start = text.trimStart().slice(0, 1);
    const cutShort = start === "{" || (status === 200 && !start);
    if (cutShort) throw new ConchError("UNKNOWN_OUTCOME", `${endpoint.text} ended its response early`);
  }
  const fromGateway = [502, 503, 504].includes(status); // a proxy may have answered, also with JSON
  if (!message || typeof message !== "object" || (fromGateway && !("definite" in message))) {
    const code = fromGateway ? "UNKNOWN_OUTCOME" : "INTERNAL";
    throw new ConchError(code, `${endpoint.text} answered ${status} ${JSON.stringify(text.slice(0, 200))}, which is not of Conch`);
  }
  return message;
}

/** Converts the error message of a node. @param {Endpoint} endpoint @param {Record<string, any>} message @param {string} text */
export function responseError(endpoint, message, text) {
  const [, unknown] = /^(?:unknown rpc:|the body of .* unknown field) "(?:.*\/)?([^"]*)"/.exec(message.message) ?? [];
  if (unknown) return unsupported(endpoint, unknown, message);
  return new ConchError(String(message.code ?? "INTERNAL"), message.message ?? text, message);
}

/** Converts the error HELD from its form within a response to the form of an HTTP error. @param {Record<string, any>} error */
export function heldDetails(error) {
  const { code, message, definite, sinceUnixMs, holderLabels, stopping } = error;
  /** @type {Record<string, any>} */
  const details = { code, message, definite };
  for (const field of ["holder", "token", "position", "revision"]) {
    if (field in error) details[field] = Number(error[field]);
  }
  if (sinceUnixMs) details.since = new Date(Number(sinceUnixMs)).toISOString();
  if (holderLabels) details.holder_labels = holderLabels;
  if (stopping) {
    const { session = 0, token = 0, labels, remainingMs = 0, lastHeardMs = 0 } = stopping;
    const times = { remaining_ms: Number(remainingMs), last_heard_ms: Number(lastHeardMs) };
    details.stopping = { session: Number(session), token: Number(token), ...(labels && { labels }), ...times };
  }
  return details;
}

/**
 * Returns the message of the error HELD or WAIT_TIMED_OUT, with the holder, and with a former holder that is still stopping.
 * @param {Record<string, any>} details
 */
export function describeRejection({ message, holder, token, holder_labels: labels = {}, stopping }) {
  let text = String(message);
  if (holder && !text.includes(`session ${holder}`)) text += `; held by session ${holder} with token ${token}`;
  const pairs = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
  if (pairs.length) text += `, ${pairs.join(" ")}`;
  if (!stopping) return text;
  const who = stopping.labels?.host || `session ${stopping.session}`;
  const times = `${Math.ceil(stopping.remaining_ms / 1000)} s (last heard ${Math.floor(stopping.last_heard_ms / 1000)} s ago)`;
  return `${text}; ${who} is stopping, and keeps its place until it confirms its stop, or for ${times}`;
}

/** Turns NOT_FOUND into the response for a missing key or election, which has only the revision. @param {any} error */
export function allowNotFound(error) {
  if (!hasCode(error, "NOT_FOUND")) throw error;
  return error.details;
}

/** Returns the value of a key or a leader. @param {string} name @param {{ value?: string, valueBase64?: string } | undefined} found */
export function textOf(name, found) {
  if (found?.valueBase64) throw invalid(name, "its value is not text");
  return found && (found.value ?? "");
}

/** Returns the value of a holder or candidate, with invalid UTF-8 replaced. @param {{ value?: string, valueBase64?: string }} message */
export const lossyValue = ({ value, valueBase64 = "" }) => value ?? Buffer.from(valueBase64, "base64").toString();

/** Returns the condition of a transaction that a lock is held. @param {{ name: string, token: number }} hold */
export const heldCompare = ({ name, token }) => ({ target: "HELD_LOCK", key: name, number: token });
