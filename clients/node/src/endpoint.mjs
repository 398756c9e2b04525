// The addresses of nodes, as users write them.

import { isIPv4 } from "node:net";
import { ConchError } from "./errors.mjs";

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
    this.port = Number(port);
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
