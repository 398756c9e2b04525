// The warning that a holder's credential is about to expire.

import { now } from "./timing.mjs";

/** @import { Config } from "./config.mjs" */
/** @import { Transport } from "./transport.mjs" */

const minNoticeMs = 30_000; // a JWT gets no more, because its file is usually renewed shortly before its end
const maxNoticeMs = 14 * 24 * 3600_000;

/** Asks the cluster once for the lifetime of each credential, and again when a warning is due. */
export class CredentialExpiry {
  #config;
  #transport;
  #warn;
  #token = ""; // that the other fields describe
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
    if (!token || (token === this.#token && now() < this.#checkAt)) return;
    const { credential, expiresInMs } = await this.#transport.probe("WhoAmI", {}, this.#transport.timeoutMs());
    const leftMs = Number(expiresInMs) || Infinity;
    if (token !== this.#token) this.#noticeMs = Math.max(minNoticeMs, credential ? Math.min(leftMs / 3, maxNoticeMs) : 0);
    this.#token = token;
    const isSoon = leftMs <= this.#noticeMs;
    this.#checkAt = now() + (isSoon ? Math.max(minNoticeMs, leftMs / 2) : leftMs - this.#noticeMs);
    if (isSoon) this.#warn(`the credential expires in ${Math.round(leftMs / 1000)} s: renew it, or ${JSON.stringify(name)} will be lost`);
  }
}
