import assert from "node:assert";
import { test } from "node:test";
import { Client } from "../src/index.mjs";
import { granted, startFakeNode, times, until } from "./helpers.mjs";

const ttlMs = 600_000;
const names = Array.from({ length: 40 }, (_, i) => `lock/${i}`);

/** Starts a node that grants everything, and leaves long polls open. polled has their paths. */
async function startGrantingNode(t, batchResponse) {
  const polled = new Set();
  const batches = [];
  const node = await startFakeNode(t, (method, body) => {
    if (method.startsWith("/")) return void polled.add(method);
    if (method === "ShowSession") return { session: { locks: names, elections: names } };
    if (method !== "Txn") return granted;
    batches.push(body.compares.length);
    return batchResponse;
  });
  const client = new Client(node.endpoint);
  return { client, polled, batches };
}

test("which holders have a long poll", async (t) => {
  const locksAndLeaders = async () => {
    const { client, polled, batches } = await startGrantingNode(t, { succeeded: true });
    await times(40, (i) => Promise.all([client.lock(names[i], { ttlMs }), client.elect(names[i], { ttlMs })]));
    await until(() => batches.includes(24) && polled.size >= 56);
    const count = (prefix) => [...polled].filter((path) => path.startsWith(prefix)).length;
    assert.deepEqual([count("/locks/"), count("/elections/")], [16, 40]);
    await client.close();
  };
  const withoutBatches = async () => {
    const { client, polled } = await startGrantingNode(t, { code: "PERMISSION_DENIED", message: "observe is missing" });
    await times(40, (i) => client.lock(names[i], { ttlMs }));
    await until(() => polled.size === 40);
    await client.close();
  };
  const idleWatch = async () => {
    let checks = 0;
    const polls = [];
    const node = await startFakeNode(t, (path, _, response) => {
      if (path.includes("after=")) return void polls.push(response);
      checks++;
      return { revision: String(10 * checks), kvs: [{ value: "same", modRevision: "1" }] };
    });
    const watch = new Client(node.endpoint).watch("key");
    await watch.next();
    const next = watch.next();
    await until(() => checks >= 3);
    assert.deepEqual([polls.length, node.connections], [1, 2]);

    // A response that a check has overtaken must not turn the watch back.
    polls[0].end(JSON.stringify({ revision: "15", kvs: [{ value: "stale", modRevision: "1" }] }));
    await until(() => polls.length === 2);
    polls[1].end(JSON.stringify({ revision: "1000", kvs: [{ value: "new", modRevision: "1" }] }));
    assert.equal((await next).value, "new");
    assert.equal(node.connections, 2);
  };
  await Promise.all([locksAndLeaders(), withoutBatches(), idleWatch()]);
});
