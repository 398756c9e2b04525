// The credentials of a client's connections: their renewal, their rejection, and the warning before they expire.

import { Credentials } from "../credentials.mjs";
import { messageOf } from "../errors.mjs";
import { authenticateID } from "./link.mjs";

/** @import { readSettings } from "../config.mjs" */
/** @import { Endpoint } from "../endpoint.mjs" */
/** @import { Link } from "./link.mjs" */
/** @import { Failure } from "./types.mjs" */

const minRenewalMs = 500;
const maxRenewalMs = 3_600_000; // so that the node can say that a credential has begun to expire soon
const renewalRetryMs = 5_000;
const finalNoticeMs = 30_000; // a JWT gets no more, because its file is usually renewed shortly before its end

/** Returns what identifies the client on a link. @param {Link} link */
const credentialOf = ({ credentials }) => credentials.token ?? credentials.tls;

/** Reads the credentials for each connection, and again at half of their remaining lifetime. */
export class Authentication {
  #settings;
  #credentials;
  #expiresAt = Infinity;
  #expiresSoon = false;
  /** @type {string | object | undefined} */
  #unrenewed; // the credential that a renewal has found unchanged
  #warnAt = -Infinity;

  /** @param {ReturnType<typeof readSettings>} settings */
  constructor(settings) {
    this.#settings = settings;
    this.#credentials = new Credentials(settings);
  }

  /** @param {Endpoint} endpoint @returns {{ failure?: Failure, token?: string, tls?: object }} */
  credentialsFor(endpoint) {
    try {
      const credentials = this.#credentials.read();
      if (!credentials.token || credentials.tls || endpoint.isLoopback || this.#settings.insecure) return credentials;
      const message = `the access token does not go to ${endpoint.text} without TLS: set CONCH_CACERT`;
      return { failure: { code: "INVALID_ARGUMENT", message } };
    } catch (error) {
      // The files are probably being renewed, so the connection is tried again.
      return { failure: { code: "NETWORK", message: `the access token or the certificate cannot be read: ${messageOf(error)}` } };
    }
  }

  /** Reports whether a new connection would have other credentials than a link. @param {Link} link */
  isOutdated(link) {
    const { failure, token, tls } = this.credentialsFor(link.address.endpoint);
    return !failure && (token !== link.credentials.token || tls !== link.credentials.tls);
  }

  /** Presents the newest token. false: a new certificate needs a new connection. @param {Link} link @param {number} time */
  renew(link, time) {
    const { token, tls } = this.credentialsFor(link.address.endpoint);
    if ((token ?? tls) === credentialOf(link)) this.#unrenewed = token ?? tls;
    else if (!token) return false;
    link.credentials.token = token;
    link.authenticateAt = time + renewalRetryMs;
    link.send({ id: authenticateID, authenticate: { cell: this.#settings.cell, credential: token } });
    return true;
  }

  /**
   * Notes what a node has said about the credential of a link.
   * @param {Link} link @param {number} time @param {number} [leftMs] It is 0 if the credential never expires. @param {boolean} [isSoon]
   */
  onAccepted(link, time, leftMs = 0, isSoon = false) {
    this.#expiresSoon = isSoon || (credentialOf(link) === this.#unrenewed && leftMs > 0 && leftMs <= finalNoticeMs);
    this.#expiresAt = time + leftMs;
    link.authenticateAt = leftMs ? time + Math.min(Math.max(minRenewalMs, leftMs / 2), maxRenewalMs) : Infinity;
  }

  /** Returns a warning if one is due. @param {Link} link @param {string} name Of a lock at risk. @param {number} time */
  takeWarning(link, name, time) {
    if (!this.#expiresSoon || time < this.#warnAt) return undefined;
    const leftMs = Math.max(0, this.#expiresAt - time);
    this.#warnAt = time + Math.max(finalNoticeMs, leftMs / 2);
    const kind = link.credentials.token ? "credential" : "client certificate";
    return `the ${kind} expires in ${Math.round(leftMs / 1000)} s: renew it, or ${JSON.stringify(name)} will be lost`;
  }
}
