// The ClientRequest of some runtimes ignores createConnection, and sends the request on a plain connection of its own.

import assert from "node:assert";
import http from "node:http";
import net from "node:net";
import { test } from "node:test";

let sent = 0;
http.ClientRequest = class extends http.OutgoingMessage {
  end() {
    sent++;
    this.emit("error", new Error("sent in plain text"));
  }
};
const { Exchange } = await import("../src/exchange.mjs");

test("a request with TLS fails unless it uses the client's connection", async (t) => {
  const socket = new net.Socket();
  const destroy = t.mock.method(socket, "destroy");
  const endpoint = { host: "127.0.0.1", port: "1", text: "127.0.0.1:1" };
  const exchange = Object.assign(new Exchange(), { reserved: { socket, endpoint } });
  await assert.rejects(exchange.send(endpoint, { path: "/", token: "secret", tls: {} }, 60_000), /client's TLS connection/);
  assert.equal(sent, 0);
  assert.equal(destroy.mock.callCount(), 1);
});
