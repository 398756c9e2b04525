// The WebSocket (RFC 6455) that carries the stream through an HTTP proxy. The boundaries of its frames mean nothing.

import { randomBytes } from "node:crypto";

const binaryFrame = 2;
const closeFrame = 8;
const pingFrame = 9;
const pongFrame = 10;
const maxSentBytes = 32 << 10; // in one frame, because some proxies have a limit
const maxHeaderBytes = 64 << 10; // of the response to the upgrade

/** @param {number} opcode @param {Buffer} data */
function maskedFrame(opcode, data) {
  const size = data.length < 126 ? [128 + data.length] : [128 + 126, data.length >> 8, data.length & 255];
  const mask = randomBytes(4);
  return Buffer.concat([Buffer.from([128 + opcode, ...size]), mask, data.map((byte, i) => byte ^ mask[i & 3])]);
}

/** The client's side of a WebSocket. */
export class WebSocket {
  /** The upgrade has succeeded, so data may be sent. */
  isOpen = false;
  #write;
  /** @type {Buffer} */
  #unread = Buffer.alloc(0);
  #dataBytes = 0; // that are still to come in the current frame

  /** Requests the upgrade. @param {string} host @param {(data: Buffer) => void} write */
  constructor(host, write) {
    this.#write = write;
    const key = randomBytes(16).toString("base64");
    const headers = ["Upgrade: websocket", "Connection: Upgrade", "Sec-WebSocket-Version: 13", `Sec-WebSocket-Key: ${key}`];
    write(Buffer.from(`GET /stream HTTP/1.1\r\nHost: ${host}\r\n${headers.join("\r\n")}\r\n\r\n`));
  }

  /** @param {Buffer} data */
  send(data) {
    const frames = [];
    for (let at = 0; at < data.length; at += maxSentBytes) frames.push(maskedFrame(binaryFrame, data.subarray(at, at + maxSentBytes)));
    this.#write(Buffer.concat(frames));
  }

  /** Returns the stream's bytes in a chunk. It throws if the upgrade has failed, or the WebSocket is closed. @param {Buffer} chunk */
  unwrap(chunk) {
    this.#unread = Buffer.concat([this.#unread, chunk]);
    if (!this.isOpen) this.#readUpgrade();
    const parts = [];
    while (this.isOpen && this.#unread.length && (this.#dataBytes || this.#readFrameHeader())) {
      const part = this.#take(this.#dataBytes);
      this.#dataBytes -= part.length;
      parts.push(part);
    }
    return Buffer.concat(parts);
  }

  /** @param {number} size */
  #take(size) {
    const taken = this.#unread.subarray(0, size);
    this.#unread = this.#unread.subarray(size);
    return taken;
  }

  #readUpgrade() {
    const end = this.#unread.indexOf("\r\n\r\n");
    if (end < 0 && this.#unread.length < maxHeaderBytes) return;
    const [, status = "no status"] = /^HTTP\/\S+ (\d{3})/.exec(this.#take(end + 4).toString("latin1")) ?? [];
    this.isOpen = status === "101";
    if (this.isOpen) return;
    if (["502", "503", "504"].includes(status)) throw new Error(`an HTTP proxy responds with ${status}, so it reaches no node`);
    const remedy = "a proxy must pass on WebSockets (the headers Upgrade and Connection)";
    throw new Error(`HTTP responds with ${status} to GET /stream: ${remedy}`);
  }

  /** Consumes the header of a data frame, or a whole control frame. false: it is incomplete. */
  #readFrameHeader() {
    const data = this.#unread;
    const opcode = data[0] & 15;
    const headerBytes = { 126: 4, 127: 10 }[data[1]] ?? 2;
    if (data.length < headerBytes) return false;
    let size = data[1];
    if (headerBytes > 2) size = headerBytes === 4 ? data.readUInt16BE(2) : Number(data.readBigUInt64BE(2));
    if (opcode === closeFrame) throw new Error("the WebSocket was closed");
    if (data[1] > 127 || (opcode > closeFrame && headerBytes > 2)) throw new Error("a frame of the WebSocket is invalid");
    if (opcode > closeFrame && data.length < headerBytes + size) return false;
    this.#take(headerBytes);
    if (opcode < closeFrame) this.#dataBytes = size;
    else if (opcode === pingFrame) this.#write(maskedFrame(pongFrame, this.#take(size)));
    else this.#take(size);
    return true;
  }
}
