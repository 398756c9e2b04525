// TLS settings, parsed once for all clients of the process. Parsing the system's CA bundle takes about 100 ms.

import { readFileSync, statSync } from "node:fs";
import { createSecureContext } from "node:tls";
import { isDeepStrictEqual } from "node:util";
import { ConchError } from "./errors.mjs";

/** @import { TLS } from "./types.mjs" */

const maxCached = 16; // contexts, and files
const settledMs = 2_000; // a younger file may change again without a change of its timestamps
const secretPattern = /^[\s"']*(Bearer\s+)?(conch_|eyJ|LS0tLS1).{50}|-----(BEGIN|END)/s; // an access token, a JWT, or PEM text, also in base64

/** @type {Map<string, { version: string, text: string }>} */
const cachedFiles = new Map();
/** @type {{ settings: TLS, options: object }[]} */
let cachedContexts = []; // most recently used first
let lastContextID = 0;

/**
 * Returns the result of a file operation. Its error does not show a secret that the user has given in place of the file's name.
 * @template T @param {string} file @param {(file: string) => T} operation
 */
function accessFile(file, operation) {
  try {
    return operation(file);
  } catch (error) {
    if (!secretPattern.test(file)) throw error;
    const message = "expected a file name, but got the token, key or certificate itself: write it to a file that only you can read";
    throw new ConchError("INVALID_ARGUMENT", message);
  }
}

/** Returns the text of a file, without a byte order mark. @param {string} file */
export const readText = (file) => accessFile(file, (name) => readFileSync(name, "utf8")).replace(/^\uFEFF/, "");

/** Is readText, but reads a file again only if it has changed. @param {string | undefined} file */
function readCached(file) {
  if (!file) return undefined;
  const { ino, size, mtimeMs, ctimeMs } = accessFile(file, (name) => statSync(name));
  const version = `${ino} ${size} ${mtimeMs} ${ctimeMs}`;
  const cached = cachedFiles.get(file);
  if (cached?.version === version) return cached.text;
  const text = readText(file);
  if (cachedFiles.size >= maxCached) cachedFiles.clear();
  if (Date.now() - ctimeMs > settledMs) cachedFiles.set(file, { version, text });
  return text;
}

/** Returns the TLS settings in the files that the environment names, if any. @returns {TLS | undefined} */
export function readTLSFiles() {
  const { CONCH_CACERT, CONCH_CERT } = process.env;
  if (!CONCH_CACERT && !CONCH_CERT) return undefined;
  // conch passes the key to its commands as CONCH_TLS_KEY, because CONCH_KEY may be the key of an event.
  const keyFile = CONCH_CERT && (process.env.CONCH_TLS_KEY || process.env.CONCH_KEY);
  return { ca: readCached(CONCH_CACERT), cert: readCached(CONCH_CERT), key: readCached(keyFile) };
}

/**
 * Returns the options of a connection for TLS settings. contextID keeps the attempts with different settings apart.
 * @param {TLS} settings
 */
export function secureOptions(settings) {
  const copy = { ...settings }; // the caller may replace a certificate in its object
  const entry = cachedContexts.find((cached) => isDeepStrictEqual(cached.settings, copy)) ?? parseSettings(copy);
  cachedContexts = [entry, ...cachedContexts.filter((other) => other !== entry)].slice(0, maxCached);
  return entry.options;
}

/** @param {TLS} settings */
function parseSettings(settings) {
  const secureContext = createSecureContext(settings);
  lastContextID++;
  return { settings, options: { secureContext, ...settings, contextID: lastContextID } };
}
