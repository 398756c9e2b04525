import assert from "node:assert";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../../src/index.mjs";
import { captureWarnings, granted, startFakeNode } from "../helpers.mjs";

const election = (term) => ({ revision: `${term}0`, election: { createRevision: "1", term: `${term}`, leader: { value: `v${term}` } } });
const tenure = (term) => ({ term: `${term}`, fromRevision: `${term}0`, value: `v${term}` });

/** Watches an election whose terms 2 and 3 are only in the history. Returns the values, and the number of warnings. */
async function watchWith(t, history, quorum = {}) {
  const states = [1, 4, 5].map(election);
  const respond = () => (Array.isArray(history) ? history.shift() : history);
  const node = await startFakeNode(t, (method) => {
    if (method === "WhoAmI") return quorum;
    return method === "ElectionHistory" ? respond() : states.shift();
  });
  const seen = { values: [], warnings: 0 };
  const logger = { info() {}, warn: (message) => (seen.warnings += message.includes("skipping any missed values")) };
  for await (const value of new Client(node.endpoint, { logger }).watchLeader("primary")) {
    seen.values.push(value);
    if (value === "v5") return seen;
  }
}

test("a watch skips the leaders that the history does not report in time, and continues", async (t) => {
  const skipped = { values: ["v1", "v4", "v5"], warnings: 1 };
  const complete = { values: ["v1", "v2", "v3", "v4", "v5"], warnings: 0 };
  const cases = [
    [{ tenures: [2, 3].map(tenure) }, complete],
    [[{ code: "NO_LEADER", message: "injected" }, { tenures: [2, 3].map(tenure) }], complete],
    [{ tenures: [tenure(3)] }, { values: ["v1", "v3", "v4", "v5"], warnings: 1 }],
    [{ code: "OVERLOADED", message: "injected" }, skipped],
    [{ code: "UNAVAILABLE", message: "injected" }, skipped],
    [undefined, skipped], // the request hangs
  ];
  await Promise.all(cases.map(async ([history, want]) => assert.deepEqual(await watchWith(t, history), want)));
});

test("a watch skips no leader if the history fails because the node has lost its quorum", async (t) => {
  const history = [undefined, { tenures: [2, 3, 4].map(tenure) }];
  const seen = await watchWith(t, history, { code: "NO_LEADER", message: "injected" });
  assert.deepEqual(seen, { values: ["v1", "v2", "v3", "v4", "v5"], warnings: 0 });
});

test("a watch catches up for as long as the history keeps responding", async (t) => {
  const keyAt = (revision) => ({ revision, kvs: [{ value: `${revision}`, modRevision: revision }] });
  const node = await startFakeNode(t, (method, body) => {
    return method === "Range" ? sleep(500, keyAt(body.revision)) : keyAt(method.includes("after") ? 10 : 1);
  });
  const values = [];
  for await (const value of new Client(node.endpoint).watch("key")) {
    values.push(value);
    if (value === "10") break;
  }
  assert.equal(values.join(" "), "1 2 3 4 5 6 7 8 9 10");
});

test("a lost session is reported without its cause if the history hangs, and the release adds the cause", async (t) => {
  captureWarnings(t);
  let requests = 0;
  const node = await startFakeNode(t, (method) => {
    if (method.startsWith("/")) return undefined;
    if (method === "ShowSession") return { code: "SESSION_NOT_FOUND", message: "injected" };
    if (method === "KeepAlive") return { alive: [granted] };
    if (method !== "LockHistory") return granted;
    requests++;
    return requests > 1 ? { tenures: [{ token: granted.token, by: "ann", reason: "maintenance" }] } : undefined;
  });
  let messageAtLoss;
  const work = async ({ signal }) => {
    await once(signal, "abort");
    messageAtLoss = signal.reason.message;
  };
  const holding = new Client(node.endpoint).lock("job", { ttlMs: 12_000 }, work);
  await assert.rejects(holding, { code: "SESSION_OVER", message: /ended by an operator \(ann\): maintenance/ });
  assert.match(messageAtLoss, /the cluster has ended the session/);
});
