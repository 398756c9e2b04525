// The warning that a holder's credential is about to expire.

import { X509Certificate } from "node:crypto";
import { now } from "./timing.mjs";

/** @import { Config } from "./config.mjs" */
/** @import { Transport } from "./transport.mjs" */

const minNoticeMs = 30_000; // a JWT gets no more, because its file is usually renewed shortly before its end
const maxNoticeMs = 14 * 24 * 3600_000;

/** Returns a certificate's lifetime, or 0 if it is not in PEM format. @param {string} pem */
function lifetimeMsOf(pem) {
  try {
    const { validFrom, validTo } = new X509Certificate(pem);
    return Date.parse(validTo) - Date.parse(validFrom);
  } catch {
    return 0;
  }
}

/** Asks the cluster once for the lifetime of each credential, and again when a warning is due. */
export class CredentialExpiry {
  #config;
  #transport;
  #warn;
  #credential = ""; // the token or the client certificate that the other fields describe
  #checkAt = 0;
  #noticeMs = 0; // the remaining lifetime from which on the client warns

  /** @param {Config} config @param {Transport} transport @param {(message: string) => void} warn */
  constructor(config, transport, warn) {
    this.#config = config;
    this.#transport = transport;
    this.#warn = warn;
  }

  /** Warns if the credential expires soon. After an error, the next call tries again. @param {string} name Of a lock at risk. */
  async check(name) {
    const token = String(this.#config.readToken() ?? "");
    const current = token || String(this.#config.readCertificate() ?? "");
    if (!current || (current === this.#credential && now() < this.#checkAt)) return;
    const { credential, expiresInMs } = await this.#transport.probe("WhoAmI", {}, this.#transport.timeoutMs());
    const leftMs = Number(expiresInMs) || Infinity;
    if (current !== this.#credential) {
      const isJWT = token && !credential;
      const lifetimeMs = (!token && lifetimeMsOf(current)) || leftMs;
      this.#noticeMs = Math.max(minNoticeMs, isJWT ? 0 : Math.min(lifetimeMs / 3, maxNoticeMs));
      this.#credential = current;
    }
    const isSoon = leftMs <= this.#noticeMs;
    this.#checkAt = now() + (isSoon ? Math.max(minNoticeMs, leftMs / 2) : leftMs - this.#noticeMs);
    const kind = token ? "credential" : "client certificate";
    if (isSoon) this.#warn(`the ${kind} expires in ${Math.round(leftMs / 1000)} s: renew it, or ${JSON.stringify(name)} will be lost`);
  }
}
