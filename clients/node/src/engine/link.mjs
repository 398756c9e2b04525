// One connection to a node: TCP, then optionally TLS and a WebSocket, then the stream of DRPC.

import { connect as connectTcp } from "node:net";
import { connect as connectTls } from "node:tls";
import { now } from "../clock.mjs";
import { handshakeOptions } from "../credentials.mjs";
import { messageOf } from "../errors.mjs";
import { ENUMS } from "../schema.mjs";
import { decode, encode } from "./codec.mjs";
import { PacketReader, encodePacket, errorPacket, invokePacket, messagePacket } from "./drpc.mjs";
import { WebSocket } from "./websocket.mjs";

/** @import { Address } from "./addresses.mjs" */
/** @import { Failure, Message } from "./types.mjs" */
/**
 * @typedef {object} LinkOwner
 * @property {(action: () => void) => void} run Runs a reaction to the socket, and flushes afterwards.
 * @property {(link: Link, response: Message) => void} onResponse
 * @property {(link: Link, failure: Failure) => void} onFailure The link is unusable.
 */

// The IDs of the link's own requests.
export const helloID = 1;
export const probeID = 2;
export const authenticateID = 3;

export const largeRequestBytes = 128 << 10; // also the size at which a message takes no further request
const maxRequestsPerMessage = 1024;
const slowLinkBytesPerMs = 400 / 3; // 400 KB/s, over three links: to the node, to the leader, and to the other nodes
const transferGapMs = 1_000; // for which a large response may pause

/** A connection. It starts with Hello and a probe, which is a WhoAmI that only a node with a quorum responds to. */
export class Link {
  /** When the probe in flight was sent. @type {number | undefined} */
  probedAt = now();
  /** When a probe last succeeded. @type {number | undefined} */
  answeredAt;
  /** How long the last probe took, or 0 if that says nothing about the next. */
  latencyMs = 0;
  /** When the probe is repeated, after the node has rejected it. */
  probeAgainAt = Infinity;
  /** When the credential is renewed. */
  authenticateAt = Infinity;
  /** Until when a large value may delay the probe. */
  transferringUntil = -Infinity;
  /** The response to Hello. @type {Message | undefined} */
  hello;
  /** The endpoint of the Raft leader; empty if it is unknown, or if the user has not listed it. */
  leader = "";
  /** A node may have received requests. */
  hasSent = false;

  #owner;
  #socket;
  /** @type {WebSocket | undefined} */
  #webSocket;
  #isConnected = false;
  #hasReceived = false;
  #packets = new PacketReader();
  #packetNumber = 0;
  /** @type {Buffer[]} */
  #requests = []; // encoded, and not written yet

  /**
   * @param {LinkOwner} owner @param {Address} address @param {{ token?: string, tls?: object }} credentials
   * @param {{ cell: string, isStandby: boolean }} options
   */
  constructor(owner, address, credentials, { cell, isStandby }) {
    this.#owner = owner;
    this.address = address;
    this.credentials = credentials;
    this.send({ id: helloID, hello: { cell, client: "conch-node", credential: credentials.token } });
    this.send({ id: probeID, whoAmI: {} });
    const { host, port } = address.endpoint;
    const target = { host: address.ip, port };
    const { tls } = credentials;
    this.#socket = tls ? connectTls({ ...handshakeOptions(tls, host, isStandby), ...target }) : connectTcp(target);
    this.#socket.setNoDelay(true).unref(); // callers keep the process alive while they wait
    this.#socket.on(tls ? "secureConnect" : "connect", () => owner.run(() => this.#onConnected()));
    this.#socket.on("data", (/** @type {Buffer} */ chunk) => owner.run(() => this.#onData(chunk)));
    this.#socket.on("error", (error) => owner.run(() => this.#onError(error)));
    this.#socket.on("close", () => owner.run(() => this.#onError(undefined)));
  }

  /** Identifies the cell's data, and changes when the cluster is restored or rebuilt; 0 if it is unknown. @returns {number | bigint} */
  get life() {
    return this.hello?.life ?? 0;
  }

  /** Queues a request until the next flush. @param {Message | Buffer} request */
  send(request) {
    const data = Buffer.isBuffer(request) ? request : encode("Request", request);
    this.#requests.push(data);
    if (data.length <= largeRequestBytes) return;
    this.transferringUntil = Math.max(this.transferringUntil, now()) + data.length / slowLinkBytesPerMs;
  }

  /** Sends a probe, unless one is in flight. */
  probe() {
    if (this.probedAt !== undefined) return;
    this.probedAt = now();
    this.send({ id: probeID, whoAmI: {} });
  }

  /** Writes the queued requests, once the handshakes are complete. */
  flush() {
    if (!this.#requests.length || !this.#isConnected || this.#webSocket?.isOpen === false) return;
    const parts = [];
    if (!this.hasSent && !this.#webSocket) parts.push(Buffer.from("DRPC!!!1"));
    if (!this.hasSent) parts.push(encodePacket(invokePacket, ++this.#packetNumber, Buffer.from("/conch.v1.Conch/Stream")));
    for (const requests of splitIntoMessages(this.#requests)) {
      parts.push(encodePacket(messagePacket, ++this.#packetNumber, encode("ClientFrames", { requests })));
    }
    this.#requests = [];
    this.hasSent = true;
    const data = parts.length === 1 ? parts[0] : Buffer.concat(parts);
    if (this.#webSocket) this.#webSocket.send(data);
    else this.#socket.write(data);
  }

  close() {
    this.#socket.destroy();
  }

  #onConnected() {
    this.#isConnected = true;
    if (!this.address.isHttpProxy) return;
    // Proxies compare Host with a bare name, because browsers leave a default port out.
    const host = this.address.endpoint.text.replace(this.credentials.tls ? /:443$/ : /:80$/, "");
    this.#webSocket = new WebSocket(host, (data) => this.#socket.write(data));
  }

  /** @param {Buffer} chunk */
  #onData(chunk) {
    if (!this.#hasReceived && !this.#webSocket && chunk[0] === "H".charCodeAt(0)) {
      this.hasSent = false;
      return this.#owner.onFailure(this, { code: "HTTP_PROXY", message: "it responds with HTTP" });
    }
    this.#hasReceived = true;
    /** @type {Message[]} */
    let responses;
    try {
      const data = this.#webSocket?.unwrap(chunk) ?? chunk;
      responses = data.length ? this.#packets.read(data).flatMap(responsesIn) : [];
    } catch (error) {
      return this.#onError(error);
    }
    if (this.#packets.isReceiving) this.transferringUntil = Math.max(this.transferringUntil, now() + transferGapMs);
    for (const response of responses) {
      if (response.streamError) this.#owner.onFailure(this, response.streamError);
      else this.#owner.onResponse(this, response);
    }
  }

  /** @param {any} error undefined: the other side has closed the connection. */
  #onError(error) {
    const isClosed = !error || error.code === "ECONNRESET";
    const hint = this.credentials.tls || this.#hasReceived ? "" : ": if the cluster uses TLS, set CONCH_CACERT";
    const message = isClosed ? `connection closed${hint}` : messageOf(error).trim();
    this.#owner.onFailure(this, { code: "NETWORK", message, cause: error });
  }
}

/** Groups requests within the limits of a message. A large request travels alone. @param {Buffer[]} requests */
function splitIntoMessages(requests) {
  /** @type {Buffer[][]} */
  const messages = [];
  let bytes = Infinity;
  for (const request of requests) {
    bytes += request.length;
    if (bytes > largeRequestBytes || messages[messages.length - 1].length === maxRequestsPerMessage) {
      messages.push([]);
      bytes = request.length;
    }
    messages[messages.length - 1].push(request);
  }
  return messages;
}

/** Returns the responses in a packet, or the error with which it ends the stream. @param {{ kind: number, data: Buffer }} packet */
function responsesIn({ kind, data }) {
  if (kind === messagePacket) return decode("ServerFrames", data).responses ?? [];
  if (kind !== errorPacket) return [{ streamError: { code: "NETWORK", message: "the stream was closed" } }];
  const code = ENUMS.Code[Number(data.readBigUInt64BE())] ?? "OK";
  return [{ streamError: { code: code === "OK" ? "UNAVAILABLE" : code, message: data.toString("utf8", 8) } }];
}
