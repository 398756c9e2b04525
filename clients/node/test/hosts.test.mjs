// The Host header of the requests of watches.

import assert from "node:assert";
import { test } from "node:test";
import { openClient, startFakeNode } from "./helpers.mjs";

/** Returns a function that sends a GET to localhost, and for each request whether its Host header had that name. */
async function startHost(t, { routesByName, allowsName }) {
  const named = [];
  const node = await startFakeNode(t, (_path, _body, response) => {
    const hasName = response.req.headers.host.startsWith("localhost:");
    named.push(hasName);
    if (routesByName && !hasName) return void response.writeHead(404).end("no such host");
    if (allowsName || !hasName) return { revision: "1" };
    response.writeHead(403).end(JSON.stringify({ code: "PERMISSION_DENIED", message: "use --allow-host", definite: true }));
  });
  const { transport } = openClient(node.endpoint.replace("127.0.0.1", "localhost")).core;
  return { named, get: () => transport.request("/keys/a") };
}

test("a proxy that routes by host name always gets the name", async (t) => {
  const { named, get } = await startHost(t, { routesByName: true, allowsName: true });
  await get();
  await get();
  assert.deepEqual(named, [true, true]);
});

test("a node that rejects the name gets its address from then on", async (t) => {
  const { named, get } = await startHost(t, { routesByName: false, allowsName: false });
  await get();
  await get();
  assert.deepEqual(named, [true, false, false]);
});

test("the error names the flag if a proxy needs a name that the node rejects", async (t) => {
  const { get } = await startHost(t, { routesByName: true, allowsName: false });
  await assert.rejects(get(), /--allow-host/);
});
