// The settings of a client, from its arguments, the cluster URL and the environment, in that order of precedence.

import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { readOptions } from "./arguments.mjs";
import { isClusterUrl, parseClusterUrl } from "./cluster-url.mjs";
import { Credentials, defaultCAs } from "./credentials.mjs";
import { parseEndpoints } from "./endpoint.mjs";
import { ConchError } from "./errors.mjs";

/** @import { ClientOptions } from "./types.mjs" */

// An access token, a JWT, a cluster URL, or PEM text, also in base64.
const secretPattern = /^[\s"']*(Bearer\s+)?(conch_|conch:\/\/|eyJ|LS0tLS1).{50}|-----(BEGIN|END)/s;

// A token may also be a Buffer, and a cell a number.
const clientOptionTypes = { token: "any", tls: "object", insecure: "boolean", cell: "any", logger: "any" };

/** Returns the endpoints as one text, which is empty if there are none. @param {string | readonly string[] | undefined} endpoints */
function joinEndpoints(endpoints) {
  if (!endpoints) return "";
  if (typeof endpoints === "string") return endpoints;
  if (!Array.isArray(endpoints) || endpoints.some((endpoint) => typeof endpoint !== "string")) {
    throw new TypeError("the endpoints must be a string or a list of strings, followed by the options");
  }
  if (!endpoints.length) throw new ConchError("INVALID_ARGUMENT", "the list of endpoints is empty: give at least one host:port");
  return endpoints.join(",");
}

/** Parses either a URL or a list of endpoints. @param {string} text @param {string} [variable] */
function parseLocation(text, variable) {
  const url = isClusterUrl(text) ? parseClusterUrl(text, variable) : undefined;
  return { url, endpoints: url?.endpoints ?? parseEndpoints(text).map((endpoint) => endpoint.text), asksForTls: /https:\/\//i.test(text) };
}

/** Returns the endpoints, and the URL that provides the other settings. @param {string} argument */
function locateCluster(argument) {
  const { CONCH_URL = "", CONCH_ENDPOINTS = "" } = process.env;
  if (isClusterUrl(argument)) return parseLocation(argument);
  if (!CONCH_URL.trim()) return parseLocation(argument || CONCH_ENDPOINTS || "127.0.0.1:7654", "CONCH_ENDPOINTS");
  const url = parseClusterUrl(CONCH_URL, "CONCH_URL");
  if (argument) return { ...parseLocation(argument), url };
  if (CONCH_ENDPOINTS.trim()) {
    const listed = parseLocation(CONCH_ENDPOINTS, "CONCH_ENDPOINTS").endpoints.map((endpoint) => endpoint.toLowerCase());
    if (!url.endpoints.some((endpoint) => listed.includes(endpoint.toLowerCase()))) {
      throw new ConchError("INVALID_ARGUMENT", "CONCH_URL and CONCH_ENDPOINTS have no address in common: unset one of them");
    }
  }
  return { url, endpoints: url.endpoints, asksForTls: true };
}

/** Returns an absolute path, because the program may change its directory. @param {string | undefined} file */
function absolutePath(file) {
  if (!file) return undefined;
  if (!secretPattern.test(file) || existsSync(file)) return resolve(file);
  const message = "expected a file name, but got the token, key or certificate itself: write it to a file that only you can read";
  throw new ConchError("INVALID_ARGUMENT", message);
}

/** Returns the files for TLS that the environment names. @param {boolean} hasClusterKey */
function findTlsFiles(hasClusterKey) {
  const { CONCH_CACERT, CONCH_CERT, CONCH_TLS_KEY, CONCH_KEY } = process.env;
  // conch passes the key to its commands as CONCH_TLS_KEY, because CONCH_KEY may be the key of an event.
  const key = absolutePath(CONCH_CERT && (CONCH_TLS_KEY || CONCH_KEY));
  return { ca: hasClusterKey ? undefined : absolutePath(CONCH_CACERT), cert: absolutePath(CONCH_CERT), key };
}

/**
 * Returns where a client connects, and how it authenticates, as plain data.
 * @param {string | readonly string[] | undefined} given @param {ClientOptions} clientOptions
 */
export function readSettings(given, clientOptions) {
  const argument = joinEndpoints(given);
  const options = readOptions("Client", clientOptions, clientOptionTypes);
  const { url, endpoints, asksForTls } = locateCluster(argument);
  const token = (options.token ?? (url?.token || undefined))?.toString();
  const clusterKey = url && !options.tls?.ca && !options.tls?.secureContext ? url.key : "";
  /** @type {Record<string, string | undefined>} */
  const tlsFiles = options.tls ? {} : findTlsFiles(Boolean(clusterKey));
  const usesTls = options.tls || url || tlsFiles.ca || tlsFiles.cert;
  if (asksForTls && !usesTls) {
    throw new ConchError("INVALID_ARGUMENT", "https:// asks for TLS: name the file with the authorities of the nodes in CONCH_CACERT");
  }
  return {
    endpoints,
    cell: String(options.cell || url?.cell || process.env.CONCH_CELL?.trim() || ""),
    /** @type {string | undefined} */
    token,
    tokenFile: token === undefined ? absolutePath(process.env.CONCH_CREDENTIAL_FILE) : undefined,
    /** The options for TLS that come from no file; undefined without TLS. @type {Record<string, any> | undefined} */
    tls: usesTls ? { ...options.tls } : undefined,
    tlsFiles,
    clusterKey,
    /** The default CAs of the caller's thread, if no setting names a CA. Config keeps them current. */
    callerCAs: /** @type {string[] | undefined} */ (undefined),
    /** @type {boolean} */
    insecure: options.insecure ?? /^\s*(true|t|yes|y|on|1)\s*$/i.test(process.env.CONCH_INSECURE ?? ""),
  };
}

/** Returns the logger if it is usable. @param {ClientOptions["logger"]} logger */
function checkedLogger(logger) {
  if (!logger || (typeof logger.info === "function" && typeof logger.warn === "function")) return logger;
  throw new TypeError("Client: logger must have the methods info and warn, as console does");
}

/** Lets JSON restore every kind of bytes as a Buffer. @param {string} _key @param {any} value */
function replaceBytes(_key, value) {
  return ArrayBuffer.isView(value) ? Buffer.from(value.buffer, value.byteOffset, value.byteLength).toJSON() : value;
}

/** Returns the options for TLS that cannot pass to another thread. @param {Record<string, any>} [tls] */
function localOptions(tls = {}) {
  return Object.entries(tls).filter(([key, value]) => (key === "secureContext" ? value : typeof value === "function"));
}

/** @type {WeakMap<object, number>} */
const localIDs = new WeakMap();
let lastLocalID = 0;

/** Returns a number that stands for such an option in JSON. @param {object} value */
function localID(value) {
  if (!localIDs.has(value)) localIDs.set(value, ++lastLocalID);
  return localIDs.get(value);
}

/** The settings of a client. The program may replace the access token or the certificate in its options at any time. */
export class Config {
  /**
   * The fields of a command that select its engine. Clients with the same JSON in settings share a connection.
   * @type {{ settings: string, localTls?: object }}
   */
  engineFields = { settings: "" };
  /** The settings for TLS have functions or native objects, which cannot pass to another thread. */
  needsCallerThread;
  #options;
  #settings;
  /** @type {unknown[]} */
  #secrets = []; // the values in the options that engineFields was made from

  /** @param {string | readonly string[] | undefined} endpoints @param {ClientOptions} options */
  constructor(endpoints, options) {
    this.#settings = readSettings(endpoints, options);
    this.#options = options || {};
    this.logger = checkedLogger(this.#options.logger);
    new Credentials(this.#settings).read(); // a file that is missing or invalid now is an error of the caller
    this.needsCallerThread = localOptions(this.#settings.tls).length > 0;
    this.refresh();
  }

  /** Takes over what the program has replaced in the options, and reports whether there is anything. */
  refresh() {
    /** @type {{ token?: string, tls?: Record<string, any> }} */
    const { token, tls } = this.#options;
    const namesCA = tls?.ca || tls?.secureContext || this.#settings.clusterKey || this.#settings.tlsFiles.ca;
    const callerCAs = this.#settings.tls && !namesCA ? defaultCAs() : undefined;
    const secrets = [token, tls?.ca, tls?.cert, tls?.key, tls?.pfx, tls?.secureContext, callerCAs];
    if (this.#secrets.length && secrets.every((secret, i) => secret === this.#secrets[i])) return false;
    this.#secrets = secrets;
    const settings = { ...this.#settings, callerCAs, ...(token && { token: String(token) }), ...(tls && { tls: { ...tls } }) };
    const local = this.needsCallerThread ? localOptions(settings.tls) : [];
    if (local.length) settings.tls = { ...settings.tls, ...Object.fromEntries(local.map(([key, value]) => [key, localID(value)])) };
    this.engineFields = { settings: JSON.stringify(settings, replaceBytes), ...(local.length && { localTls: Object.fromEntries(local) }) };
    return true;
  }
}
