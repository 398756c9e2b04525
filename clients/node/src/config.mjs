// The settings of a client, from its arguments and the environment.

import { isIPv4 } from "node:net";
import { readOptions } from "./arguments.mjs";
import { ConchError, messageOf } from "./errors.mjs";
import { readTLSFiles, readText, secureOptions } from "./tls.mjs";

/** @import { ClientOptions } from "./types.mjs" */

/** The address of a node. */
export class Endpoint {
  /** @param {string} given host:port, or the URL of a node. */
  constructor(given) {
    this.text = given.replace(/^https?:\/\/(.*?)\/?$/i, "$1");
    const [, ipv6, name, port] = /^(?:\[([^\]]+)\]|([^:/\s]+)):(\d{1,5})$/.exec(this.text) ?? [];
    if (!(Number(port) > 0 && Number(port) < 65536)) {
      throw new ConchError("INVALID_ARGUMENT", `endpoint ${JSON.stringify(given)}: want host:port`);
    }
    this.host = ipv6 ?? name;
    this.port = port;
  }

  get isLoopback() {
    return this.host === "localhost" || this.host === "::1" || (isIPv4(this.host) && this.host.startsWith("127."));
  }
}

/** Parses a list of host:port in all forms that the conch command accepts. @param {string} text */
export function parseEndpoints(text) {
  const unquote = (/** @type {string} */ part) =>
    part
      .trim()
      .replace(/^(["'])(.*)\1$/, "$2")
      .trim();
  const parts = unquote(text).split(/[,;]/).map(unquote);
  if (parts.length > 1 && !parts.at(-1)) parts.pop();
  return parts.flatMap((part) => part.split(/\s+/)).map((part) => new Endpoint(unquote(part)));
}

/** Returns the endpoints as one text. @param {string | readonly string[] | undefined} endpoints */
function joinEndpoints(endpoints) {
  if (!endpoints) return process.env.CONCH_ENDPOINTS || "127.0.0.1:7654";
  if (typeof endpoints === "string") return endpoints;
  if (!Array.isArray(endpoints) || endpoints.some((endpoint) => typeof endpoint !== "string")) {
    throw new TypeError("the endpoints must be a string or a list of strings, followed by the options");
  }
  if (!endpoints.length) throw new ConchError("INVALID_ARGUMENT", "the list of endpoints is empty: give at least one host:port");
  return endpoints.join(",");
}

// A token may also be a Buffer, and a cell a number.
const clientOptionTypes = { token: "any", tls: "object", insecure: "boolean", cell: "any", logger: "any" };

/** Returns the logger if it is usable. @param {ClientOptions["logger"]} logger */
function checkedLogger(logger) {
  if (!logger || (typeof logger.info === "function" && typeof logger.warn === "function")) return logger;
  throw new TypeError("Client: logger must have the methods info and warn, as console does");
}

/** Where a client connects, and how it authenticates. */
export class Config {
  #options;

  /** @param {string | readonly string[] | undefined} endpoints @param {ClientOptions} options */
  constructor(endpoints, options) {
    const text = joinEndpoints(endpoints);
    const { cell, logger } = readOptions("Client", options, clientOptionTypes);
    this.#options = options || {}; // not a copy, because the caller may replace the access token or the certificate in it
    this.logger = checkedLogger(logger);
    this.endpoints = parseEndpoints(text);
    this.cell = cell || process.env.CONCH_CELL?.trim();
    const { tls } = this.#readCredentials(); // a file that is missing or invalid now is an error of the caller
    if (!tls && /https:\/\//i.test(text)) {
      throw new ConchError("INVALID_ARGUMENT", "https:// asks for TLS: name the file with the authorities of the nodes in CONCH_CACERT");
    }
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
    if (credentials.token && !credentials.tls && !endpoint.isLoopback && !this.#insecure) {
      throw new ConchError("INVALID_ARGUMENT", `the access token does not go to ${endpoint.text} without TLS: set CONCH_CACERT`);
    }
    return credentials;
  }

  get #insecure() {
    return this.#options.insecure ?? /^\s*(true|t|yes|y|on|1)\s*$/i.test(process.env.CONCH_INSECURE ?? "");
  }

  readToken() {
    const tokenFile = process.env.CONCH_CREDENTIAL_FILE;
    return this.#options.token ?? (tokenFile ? readText(tokenFile).trim() : undefined);
  }

  /** Returns the client certificate, or the PKCS #12 archive that contains it, if there is one. */
  readCertificate() {
    /** @type {{ cert?: unknown, pfx?: unknown } | undefined} */
    const tls = this.#options.tls ?? readTLSFiles();
    return tls?.cert ?? tls?.pfx;
  }

  #readCredentials() {
    const tls = this.#options.tls ?? readTLSFiles();
    const token = this.readToken();
    if (token && !/^[!-~]+$/.test(token)) {
      throw new ConchError("INVALID_ARGUMENT", "the access token has characters that no token has: its file must be text in UTF-8");
    }
    return { tls: tls && secureOptions(tls), token };
  }
}
