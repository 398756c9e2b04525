// Converts the errors and values of the wire protocol for callers.

import { ConchError, invalid } from "./errors.mjs";

const strictDecoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Returns the details of an error, in the form that the HTTP API documents. @param {Record<string, any>} failure */
export function detailsOf(failure) {
  const { code, message, definite = false, holder, token, sinceUnixMs, position, revision, endpoints, stopping } = failure;
  const since = sinceUnixMs && new Date(sinceUnixMs).toISOString();
  const renamed = {
    holder_labels: failure.holderLabels,
    retry_after_ms: failure.retryAfterMs,
    leader_endpoint: failure.leaderEndpoint,
    tls_mismatch: failure.tlsMismatch,
  };
  const optional = Object.entries({ holder, token, since, position, revision, endpoints, ...renamed }).filter(([, value]) => value);
  /** @type {Record<string, any>} */
  const details = { code, message, definite, ...Object.fromEntries(optional) };
  if (stopping) {
    const { session = 0, labels, remainingMs = 0, lastHeardMs = 0 } = stopping;
    details.stopping = { session, token: stopping.token ?? 0, labels, remaining_ms: remainingMs, last_heard_ms: lastHeardMs };
  }
  return JSON.parse(JSON.stringify(details)); // under Jest, the objects of a message belong to another realm
}

/** Returns the error for a failure that the engine reports. @param {Record<string, any>} failure */
export const toError = (failure) => new ConchError(failure.code, failure.message, detailsOf(failure));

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

/** Returns the value of a key or a leader. @param {string} name @param {Uint8Array} [value] */
export function textOf(name, value) {
  try {
    return strictDecoder.decode(value);
  } catch {
    throw invalid(name, "its value is not text");
  }
}

/** Returns the value of a holder or candidate, with invalid UTF-8 replaced. @param {{ value?: Uint8Array }} message */
export const lossyValue = ({ value }) => (value ? Buffer.from(value).toString() : "");
