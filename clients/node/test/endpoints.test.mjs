// Which endpoint the client uses.

import assert from "node:assert";
import dns from "node:dns";
import { syncBuiltinESMExports } from "node:module";
import { performance } from "node:perf_hooks";
import { test } from "node:test";
import { lookupFor } from "../src/addresses.mjs";
import { Endpoint } from "../src/endpoint.mjs";
import { Client } from "../src/index.mjs";
import { startFakeNode, times, until } from "./helpers.mjs";

let skippedMs = 0;
const realNow = performance.now.bind(performance);
Object.defineProperty(performance, "now", { value: () => realNow() + skippedMs }); // Node.js 18 does not allow an assignment.

/** Starts nodes whose value of any key is their index. A node fails while it is in down. */
async function startSites(t, count) {
  const down = new Set();
  const probes = [];
  const nodes = await times(count, (i) =>
    startFakeNode(t, (method) => {
      if (method === "WhoAmI") probes.push(i);
      return down.has(i) ? { code: "NO_LEADER", message: "no leader" } : { kvs: [{ value: String(i) }] };
    }),
  );
  const client = new Client(nodes.map((node) => node.endpoint));
  return { down, probes, used: async () => Number(await client.get("key")) };
}

test("the client returns to its first endpoint 30 s after a failure", async (t) => {
  const { down, probes, used } = await startSites(t, 2);
  down.add(0);
  assert.equal(await used(), 1);
  down.clear();
  skippedMs += 20_000;
  assert.deepEqual([await used(), await used()], [1, 1]);
  assert.deepEqual(probes, []);
  skippedMs += 10_000;
  await until(async () => (await used()) === 0);
  assert.deepEqual(probes, [0]);
});

test("a first endpoint that is still down is probed every 30 s, and the second one is used", async (t) => {
  const { down, probes, used } = await startSites(t, 3);
  down.add(0).add(1);
  assert.equal(await used(), 2);
  down.delete(1);
  skippedMs += 30_000;
  await until(async () => (await used()) === 1);
  assert.deepEqual(await times(20, used), Array(20).fill(1));
  assert.deepEqual(probes, [0, 1]);
  down.clear();
  skippedMs += 30_000;
  await until(async () => (await used()) === 0);
});

test("requests share one lookup of a name, so that a lookup that hangs leaves threads for other names", async (t) => {
  const pending = [];
  t.mock.method(dns, "lookup", (host, options, done) => pending.push(done));
  syncBuiltinESMExports();
  const lookUp = lookupFor(new Endpoint("slow.conch.test:7654"));
  const results = times(10, () => new Promise((resolve) => lookUp("slow.conch.test", {}, (_, address) => resolve(address))));
  assert.equal(pending.length, 1);
  pending[0](null, [{ address: "127.0.0.1", family: 4 }]);
  assert.deepEqual(await results, Array(10).fill("127.0.0.1"));
});
