// The access token and the TLS options of a connection, from the settings and the files that they name.

import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import * as nodeTls from "node:tls";
import { isDeepStrictEqual } from "node:util";
import { clusterServerName, trustAnchor } from "./cluster-url.mjs";
import { ConchError } from "./errors.mjs";

/** @import { readSettings } from "./config.mjs" */

const maxContexts = 16;

/**
 * Parsing the system's CA bundle takes about 100 ms, so all clients share these.
 * @type {{ given: Record<string, any>, options: object }[]}
 */
let contexts = []; // most recently used first

/** @param {string} label @param {Buffer} der */
const toPem = (label, der) => `-----BEGIN ${label}-----\n${der.toString("base64").replace(/.{1,64}/g, "$&\n")}-----END ${label}-----\n`;

/** Returns the options of tls.connect. Equal settings get the same object. @param {Record<string, any>} given */
function tlsOptions(given) {
  // Any two secure contexts are deeply equal, because their contents are native.
  let entry = contexts.find((cached) => cached.given.secureContext === given.secureContext && isDeepStrictEqual(cached.given, given));
  if (!entry) {
    // Every given certificate is a trust anchor, as in the other clients, so an issuing CA needs no root.
    const ca = given.ca ? [given.ca].flat().map((pem) => Buffer.from(pem).toString()) : undefined;
    const options = { allowPartialTrustChain: Boolean(ca), ...given, ca };
    entry = { given, options: { secureContext: nodeTls.createSecureContext(options), ...options } };
  }
  contexts = [entry, ...contexts.filter((other) => other !== entry)].slice(0, maxContexts);
  return entry.options;
}

/**
 * Returns the CAs that this thread trusts by default. Each thread has its own, except in runtimes that lack the function.
 * @returns {string[] | undefined} The same array until the program changes the CAs.
 */
export const defaultCAs = () => nodeTls.getCACertificates?.();

/** Returns the text of a file, without a byte order mark. @param {string | undefined} file */
const readText = (file) => file && readFileSync(file, "utf8").replace(/^\uFEFF/, "");

/** Reads credentials anew for each use. While a file is missing, empty or invalid, its last usable contents stay in effect. */
export class Credentials {
  #settings;
  /** @type {string | undefined} */
  #token;
  /** @type {object | undefined} */
  #tls;

  /** @param {ReturnType<typeof readSettings>} settings */
  constructor(settings) {
    this.#settings = settings;
  }

  /** It throws only if a file has never been usable. */
  read() {
    try {
      this.#tls = this.#readTls();
    } catch (error) {
      if (!this.#tls) throw error;
    }
    try {
      this.#token = this.#readToken() || this.#token;
    } catch (error) {
      if (!this.#token) throw error;
    }
    return { token: this.#token, tls: this.#tls };
  }

  #readToken() {
    const { token, tokenFile } = this.#settings;
    const text = token ?? readText(tokenFile)?.trim();
    if (text && !/^[!-~]+$/.test(text)) {
      throw new ConchError("INVALID_ARGUMENT", "the access token has characters that no token has: its file must be text in UTF-8");
    }
    // A path under /proc can come to name a file of another program, whose contents must not leave this machine.
    if (text && !token && !/^(conch_\w+|e[\w-]+\.[\w-]+\.[\w-]*)$/.test(text)) {
      throw new ConchError("INVALID_ARGUMENT", `${tokenFile} contains neither an access token nor a JWT`);
    }
    return text;
  }

  #readTls() {
    const { tls, tlsFiles, clusterKey, callerCAs } = this.#settings;
    if (!tls) return undefined;
    const given = { ...tls };
    for (const [option, file] of Object.entries(tlsFiles)) {
      given[option] = readText(file);
      if (given[option]?.includes("-----END ") === false) {
        throw new ConchError("INVALID_ARGUMENT", `${file} contains no certificate or key in PEM format`);
      }
    }
    // The list lacks the CAs of --use-openssl-ca, which all threads share, so it is used only if it differs.
    if (callerCAs && !isDeepStrictEqual(callerCAs, defaultCAs())) given.ca = callerCAs;
    if (clusterKey) {
      given.ca = toPem("CERTIFICATE", trustAnchor(clusterKey));
      given.servername = clusterServerName;
      given.rejectUnauthorized ??= true; // also with NODE_TLS_REJECT_UNAUTHORIZED=0, which programs set for other servers
    }
    return tlsOptions(given);
  }
}

/**
 * Returns the options of tls.connect for a host. With a cluster key, the handshake names the host, so that a router can select the
 * cluster, and requests the certificate from the cluster secret.
 * @param {{ servername?: string }} tls @param {string} host @param {boolean} isStandby
 * @returns {nodeTls.ConnectionOptions}
 */
export function handshakeOptions(tls, host, isStandby) {
  const ALPNProtocols = isStandby ? ["http/1.1", "conch-standby"] : ["http/1.1"];
  const name = isIP(host) ? undefined : host.replace(/\.$/, ""); // TLS allows no IP address, and no final dot
  if (tls.servername !== clusterServerName) return { servername: name, ...tls, ALPNProtocols };
  return {
    ...tls,
    servername: name ?? clusterServerName,
    ALPNProtocols: [...ALPNProtocols, "conch-key"],
    checkServerIdentity: (_, certificate) => nodeTls.checkServerIdentity(clusterServerName, certificate),
  };
}

/** The reason why a client with a cluster key cannot verify a node. */
export const wrongClusterKey =
  "the cluster key in CONCH_URL does not match the node's certificate: the URL is for another cluster, or the cluster secret was " +
  "rotated; get a new URL with conch access";

/** The reason why a client with TLS cannot reach a node without TLS. */
export const plainNode =
  "the other side does not use TLS: check the port, or set CONCH_ENDPOINTS to HOST:PORT, without CONCH_URL or CONCH_CACERT";

/** Reports whether a connection has failed at the verification of the node's certificate. @param {any} error */
export const isUnverified = (error) => !/ALERT/.test(error.code) && /CERT|UNABLE_TO_|INVALID_(CA|PURPOSE)/.test(error.code);

/** Reports whether a handshake has failed because the other side does not use TLS. @param {any} error */
export const lacksTls = (error) => /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/.test(error.code);
