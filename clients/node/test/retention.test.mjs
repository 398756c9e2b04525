// What the client retains after its calls have ended. The engine runs in the test's thread, so one heap has both halves.

import "./virtual-clock.mjs";
import assert from "node:assert";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import v8 from "node:v8";
import { Client } from "../conch.mjs";
import { grant, startFakeNode } from "./fake-node.mjs";
import { times } from "./helpers.mjs";

/**
 * Returns how many objects are alive. Each count collects garbage, whose finalizers free more in the next turns of the event loop, so
 * it counts until the number stops falling. A timer would not wait for the finalizers: on a busy machine, it is due before they run.
 */
async function countObjects() {
  for (let last = Infinity; ; ) {
    const count = v8.queryObjects(Object);
    if (count >= last) return last;
    last = count;
    for (let turn = 0; turn < 3; turn++) await nextTurn();
  }
}

test("calls with varying names, TTLs and options leave no objects behind", { skip: !v8.queryObjects }, async (t) => {
  const rounds = 200;
  let sessions = 0;
  const node = await startFakeNode(t, { acquire: (claim) => (claim.items[0].name.startsWith("busy") ? { position: 1 } : grant(claim)) });
  node.handlers.openSession = (body, stream) => ({ ...node.defaults.openSession({ ...body, nonce: "" }, stream), session: ++sessions });
  const client = new Client(node.endpoint);
  const { signal } = new AbortController();
  const outer = await client.lock("outer", { ttlMs: 600_000 });
  const round = async (i) => {
    const options = { ttlMs: 600_001 + i, labels: { round: String(i) }, signal };
    await client.lock(`lock/${i}`, { ...options, lockDelayMs: i, under: [outer] }, (lock) => lock.put(`key/${i}`, "value"));
    await client.lead(`election/${i}`, { ...options, value: String(i) }, () => {});
    await assert.rejects(client.lock(`failing/${i}`, { ...options, capacity: i + 1 }, () => JSON.parse("")));
    const stop = new AbortController();
    const waiting = assert.rejects(client.lock(`busy/${i}`, { ...options, signal: stop.signal }));
    for await (const value of client.watch(`key/${i}`, { signal })) if (value) break;
    stop.abort();
    await waiting;
  };
  const countAfter = async (first, count) => {
    await times(count, (i) => round(first + i));
    await client.lock("last", () => client.get("key")); // the closes in the background come first
    node.requests.length = 0;
    return countObjects();
  };
  const before = await countAfter(0, 10);
  const after = await countAfter(10, rounds);
  assert(after - before < rounds / 2, `${rounds} rounds left ${after - before} objects, want far fewer than one for each round`);
  await client.close();
});
