// The codec, the packets of DRPC, and the frames of the WebSocket.

import assert from "node:assert";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { decode, encode } from "../src/engine/codec.mjs";
import { PacketReader, encodePacket, messagePacket } from "../src/engine/drpc.mjs";
import { WebSocket } from "../src/engine/websocket.mjs";

const hex = (text) => Buffer.from(text, "hex");

function revive(_, value) {
  if (value?.$int) return BigInt(value.$int);
  return value?.$bytes === undefined ? value : new Uint8Array(hex(value.$bytes));
}

const lines = readFileSync(new URL("../../schema/vectors.jsonl", import.meta.url), "utf8").trim().split("\n");
const vectors = lines.map((line) => JSON.parse(line, revive));

test("the codec agrees with Go's protobuf on every field", () => {
  for (const { message, value, hex: encoded } of vectors) {
    assert.deepStrictEqual(decode(message, hex(encoded)), value, message);
    assert.equal(encode(message, value).toString("hex"), encoded, message);
  }
});

test("labels are encoded anew unless they are the same frozen object", () => {
  const [frozen, changing] = [Object.freeze({ host: "a" }), { host: "b" }];
  const hostIn = (labels) => decode("OpenSessionRequest", encode("OpenSessionRequest", { labels })).labels.host;
  assert.deepEqual([frozen, frozen, changing].map(hostIn), ["a", "a", "b"]);
  changing.host = "c";
  assert.deepEqual([changing, frozen, Object.freeze({ host: "d" })].map(hostIn), ["c", "a", "d"]);
});

test("unknown fields of every wire type are skipped", () => {
  const unknown = "f80701" + "f9070102030405060708" + "fa07026162" + "fd0701020304";
  assert.deepStrictEqual(decode("KeepAlive", hex(`${unknown}0805${unknown}`)), { session: 5 });
});

test("a damaged message is decoded or rejected, and never read beyond its end", () => {
  for (const { message, hex: encoded } of vectors.filter((vector) => vector.hex.length < 400)) {
    for (let i = 0; i < encoded.length / 2; i++) {
      for (const damaged of [hex(encoded).subarray(0, i), hex(encoded).fill(0xff, i, i + 1), hex(encoded).fill(0x7f, i, i + 1)]) {
        try {
          decode(message, damaged);
        } catch (error) {
          assert.match(error.message, /truncated|wire type|more than 10 bytes/);
        }
      }
    }
  }
  assert.throws(() => decode("Hello", hex("0a0561")), /truncated/);
});

/** Returns data in chunks of a size. */
const chunks = (data, size) => Array.from({ length: Math.ceil(data.length / size) }, (_, i) => data.subarray(i * size, (i + 1) * size));

test("packets are assembled from any chunks and frames", () => {
  const large = Buffer.alloc(300, 1);
  const [control, firstFrame, lastFrame] = ["8501010161", "0401020162", "0501020163"].map(hex);
  const data = Buffer.concat([encodePacket(messagePacket, 200, large), control, firstFrame, lastFrame]);
  for (const size of [1, 2, 7, 305, 1000]) {
    const reader = new PacketReader();
    assert.deepEqual(chunks(data, size).flatMap((chunk) => reader.read(chunk).map((packet) => packet.data)), [large, Buffer.from("bc")]);
    assert(!reader.isReceiving);
  }
  assert.throws(() => new PacketReader().read(hex("050101ffffff7f")), /more than 4 MiB/);
});

test("a WebSocket yields the data of any frames, and answers a ping", () => {
  const frames = hex("020161" + "89017a" + "8a00" + "007e000162" + "807f000000000000000163" + "8200");
  const data = Buffer.concat([Buffer.from("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n"), frames]);
  for (const size of [1, 3, 1000]) {
    const written = [];
    const socket = new WebSocket("host:1", (bytes) => written.push(bytes));
    assert.equal(Buffer.concat(chunks(data, size).map((chunk) => socket.unwrap(chunk))).toString(), "abc");
    const [, pong] = written;
    assert.deepEqual([pong[0], pong[1], pong[6] ^ pong[2]], [0x8a, 0x81, 0x7a]);
    assert.throws(() => socket.unwrap(hex("8800")), /closed/);
  }
});
