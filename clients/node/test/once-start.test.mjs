// A job starts only under a lock that is held, and that has most of its maximum hold time left.

import { skip } from "./virtual-clock.mjs";
import assert from "node:assert";
import { test } from "node:test";
import { Client } from "../conch.mjs";
import { session, startFakeNode } from "./fake-node.mjs";

const options = { everyMs: 86_400_000, ttlMs: 36_000_000, atMostMs: 3_600_000 };
const recorded = { succeeded: true, results: [{ txn: { succeeded: true } }] };
const text = (bytes) => Buffer.from(bytes).toString();

async function start(t, handlers) {
  const node = await startFakeNode(t, {
    planRun: ({ ended }) => (ended ? { action: "DONE" } : { action: "RUN", run: {}, record: "started" }),
    txn: () => recorded,
    ...handlers,
  });
  return { node, client: new Client(node.endpoint, { logger: { info() {}, warn() {} } }) };
}

test("a job does not start under a lock that was lost while the start was recorded", async (t) => {
  const { node, client } = await start(t, {
    txn(_, stream) {
      stream.push({ claim: { session, error: { code: "CLAIM_BROKEN", message: "broken" } } });
      return recorded;
    },
  });
  const job = t.mock.fn();
  await assert.rejects(client.once("job", options, job), { name: "Lost", code: "CLAIM_BROKEN" });
  assert.deepEqual([job.mock.callCount(), node.sent("release").length], [0, 1]);
  await client.close();
});

test("a call restores the record and locks again if much of its maximum hold time passes while the start is recorded", async (t) => {
  for (const prev of [undefined, { value: "earlier" }]) {
    const { node, client } = await start(t, {
      txn() {
        if (node.sent("txn").length === 1) skip(options.atMostMs / 2);
        return { succeeded: true, results: [{ txn: { succeeded: true, results: [{ put: { prev } }] } }] };
      },
    });
    const { value: leftMs } = await client.once("job", options, (lock) => lock.remainingMs());
    assert(leftMs > 0.9 * options.atMostMs, `${leftMs} ms were left`);
    const { compares, success } = node.sent("txn")[1];
    const restored = success[0].delete ? undefined : text(success[0].put.value);
    assert.deepEqual([text(compares[0].value), restored], ["started", prev?.value]);
    await client.close();
  }
});

test("jobs that block the event loop each start with their maximum hold time", async (t) => {
  const { client } = await start(t);
  const job = (lock) => {
    const leftMs = lock.remainingMs();
    skip(0.7 * options.atMostMs);
    return leftMs;
  };
  const results = await Promise.allSettled(["a", "b"].map((name) => client.once(name, options, job)));
  for (const { value, reason } of results) assert(value?.value > 0.9 * options.atMostMs, reason ?? `${value.value} ms were left`);
  await client.close();
});
