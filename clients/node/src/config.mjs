// The settings of a client, from its arguments, the cluster URL and the environment, in that order of precedence.

import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { readOptions } from "./arguments.mjs";
import { isClusterUrl, parseClusterUrl } from "./cluster-url.mjs";
import { Credentials } from "./credentials.mjs";
import { parseEndpoints } from "./endpoint.mjs";
import { ConchError, messageOf } from "./errors.mjs";

/** @import { Endpoint } from "./endpoint.mjs" */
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
    /** @type {boolean} */
    insecure: options.insecure ?? /^\s*(true|t|yes|y|on|1)\s*$/i.test(process.env.CONCH_INSECURE ?? ""),
  };
}

/** Returns the logger if it is usable. @param {ClientOptions["logger"]} logger */
function checkedLogger(logger) {
  if (!logger || (typeof logger.info === "function" && typeof logger.warn === "function")) return logger;
  throw new TypeError("Client: logger must have the methods info and warn, as console does");
}

/** Where a client connects, and how it authenticates. */
export class Config {
  #options;
  #settings;
  #credentials;

  /** @param {string | readonly string[] | undefined} endpoints @param {ClientOptions} options */
  constructor(endpoints, options) {
    this.#settings = readSettings(endpoints, options);
    this.#options = options || {}; // not a copy, because the caller may replace the access token or the certificate in it
    this.logger = checkedLogger(this.#options.logger);
    this.endpoints = parseEndpoints(this.#settings.endpoints.join(","));
    this.cell = this.#settings.cell;
    this.hasClusterKey = Boolean(this.#settings.clusterKey);
    this.#credentials = new Credentials(this.#settings);
    this.#credentials.read(); // a file that is missing or invalid now is an error of the caller
  }

  /** Returns the current TLS settings and access token for a request. @param {Endpoint} endpoint */
  credentialsFor(endpoint) {
    let credentials;
    try {
      credentials = this.#readCredentials();
    } catch (error) {
      // The files are probably being renewed, so the request is retried.
      throw new ConchError("UNAVAILABLE", `the access token or the certificate cannot be read: ${messageOf(error)}`);
    }
    if (credentials.token && !credentials.tls && !endpoint.isLoopback && !this.#settings.insecure) {
      throw new ConchError("INVALID_ARGUMENT", `the access token does not go to ${endpoint.text} without TLS: set CONCH_CACERT`);
    }
    return credentials;
  }

  readToken() {
    return this.#readCredentials().token;
  }

  /** Returns the client certificate, or the PKCS #12 archive that contains it, if there is one. */
  readCertificate() {
    /** @type {{ cert?: unknown, pfx?: unknown } | undefined} */
    const tls = this.#readCredentials().tls;
    return tls?.cert ?? tls?.pfx;
  }

  #readCredentials() {
    const { token, tls } = this.#options;
    if (token) this.#settings.token = String(token);
    if (tls) this.#settings.tls = tls;
    return this.#credentials.read();
  }
}
