// Libraries such as nock, msw and global-agent give every request their own agent, which opens a plain connection of its own.

import assert from "node:assert";
import { once } from "node:events";
import http from "node:http";
import { test } from "node:test";
import { createServer } from "node:tls";
import { inherits } from "node:util";

const { request, ClientRequest } = http;
const withAgent = (options) => ({ ...options, agent: new http.Agent() });
const Proxied = new Proxy(ClientRequest, { construct: (target, [options]) => new target(withAgent(options)) });
function Subclassed(options) {
  ClientRequest.call(this, withAgent(options));
}
inherits(Subclassed, Proxied);
Object.assign(http, { request: (options) => request(withAgent(options)), ClientRequest: Subclassed });

// The client is loaded after the library.
const { startFakeNode } = await import("./helpers.mjs");
const { Client } = await import("../src/index.mjs");

const found = { kvs: [{ value: "value" }] };

test("requests share one connection although a library supplies an agent", async (t) => {
  const node = await startFakeNode(t, () => found);
  const client = new Client(node.endpoint);
  for (let i = 0; i < 5; i++) assert.equal(await client.get("key"), "value");
  assert.equal(node.connections, 1);
});

test("the access token is sent over TLS although a library supplies an agent", async (t) => {
  const psk = Buffer.alloc(32, 1); // a shared key needs no certificate
  const tokens = [];
  const node = http.createServer(({ headers }, response) => {
    tokens.push(headers.authorization);
    response.setHeader("Connection", "close").end(JSON.stringify(found));
  });
  const server = createServer({ pskCallback: () => psk }, (socket) => node.emit("connection", socket));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const tls = { pskCallback: () => ({ psk, identity: "client" }), checkServerIdentity() {} };
  const client = new Client(`127.0.0.1:${server.address().port}`, { tls, token: "secret" });
  t.after(() => client.close());
  const plainText = once(server, "tlsClientError").then(([error]) => assert.fail(error));
  assert.equal(await Promise.race([client.get("key"), plainText]), "value");
  assert.deepEqual(tokens, ["Bearer secret"]);
});
