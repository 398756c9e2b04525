import assert from "node:assert";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../../conch.mjs";
import { startFakeNode } from "../fake-node.mjs";

/** Takes a lock on three nodes that then become slow, and reports whether the lock outlasts its TTL. */
async function keepsLock(t, delayMs) {
  const nodes = [await startFakeNode(t), await startFakeNode(t), await startFakeNode(t)];
  await using client = new Client(nodes.map(({ endpoint }) => endpoint).join(), { logger: { info() {}, warn() {} } });
  const lock = await client.lock("job");
  for (const node of nodes) {
    for (const operation of ["hello", "whoAmI", "attachSession", "keepAlive"]) {
      const respond = node.defaults[operation] ?? (() => ({}));
      node.handlers[operation] = (body, stream) => sleep(delayMs).then(() => respond(body, stream));
    }
  }
  await sleep(12_000);
  return !lock.signal.aborted;
}

// Each holder opens its standby at a random time, so some standbys answer their first probe during a search.
test("holders keep their locks while every node responds after 2 s", async (t) => {
  const kept = await Promise.all(Array.from({ length: 30 }, () => keepsLock(t, 2000)));
  assert.equal(kept.filter(Boolean).length, kept.length);
});
