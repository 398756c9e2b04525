// The labels that tell operators who holds a lock.

import { hostname, userInfo } from "node:os";
import { basename } from "node:path";

// The cluster's limits for one request.
const maxLabels = 16;
const maxLabelBytes = 1024;

function userName() {
  try {
    return userInfo().username;
  } catch {
    return ""; // a container may have users without names
  }
}

/** @type {Record<string, string> | undefined} */
let cachedLabels;

/** Returns the labels of this process, which are those of the conch command. */
export function processLabels() {
  cachedLabels ??= readProcessLabels();
  return cachedLabels;
}

function readProcessLabels() {
  const all = { host: hostname(), pid: String(process.pid), cmd: basename(process.argv[1] ?? ""), user: userName() };
  const known = Object.entries(all).filter(([, value]) => value);
  return Object.fromEntries(known.map(([key, value]) => [key, Buffer.from(value).subarray(0, 200).toString()]));
}

/**
 * Adds default labels to the labels that the user has given, as far as the cluster's limits allow.
 * @param {Record<string, string>} given @param {Record<string, string>} defaults
 */
export function withDefaultLabels(given, defaults) {
  let count = Object.keys(given).length;
  if (!count) return defaults;
  const labels = { ...given };
  let bytes = Buffer.byteLength(Object.entries(labels).flat().join(""));
  for (const [key, value] of Object.entries(defaults)) {
    const size = Buffer.byteLength(key + value);
    if (key in labels || count >= maxLabels || bytes + size > maxLabelBytes) continue;
    labels[key] = value;
    count++;
    bytes += size;
  }
  return labels;
}

/** Rejects labels that the encoding would drop or change, such as a Map. @param {string} name @param {Record<string, string>} labels */
export function checkLabels(name, labels) {
  if (!labels || typeof labels !== "object" || Symbol.iterator in labels || Object.values(labels).some((v) => typeof v !== "string")) {
    throw new TypeError(`${name}: labels must be a plain object whose values are strings`);
  }
}
