// Releases and withdrawals outlast an outage that their callers do not wait for.

import assert from "node:assert";
import { describe, test } from "node:test";
import { Client } from "../../conch.mjs";
import { noLeader, session, startFakeNode } from "../fake-node.mjs";
import { until } from "../helpers.mjs";

/** Starts a node whose outage begins at an operation, and lasts until recover is called. recover returns the later requests. */
async function startOutage(t, failsAt) {
  const node = await startFakeNode(t);
  const operations = ["whoAmI", "openSession", "acquire", "cancelClaim", "closeSession"];
  const failing = Object.fromEntries(operations.map((name) => [name, () => noLeader]));
  node.handlers[failsAt] = () => {
    Object.assign(node.handlers, failing);
    return { code: "UNKNOWN_OUTCOME", message: "the leader is gone" };
  };
  const recover = async (handlers, last = "closeSession") => {
    assert.equal(new Set(node.sent("openSession").map(({ nonce }) => String(nonce))).size, 1);
    node.requests = [];
    node.handlers = { ...node.defaults, ...handlers };
    node.cut();
    await until(() => node.sent(last).length);
    await client.close();
    const requests = node.sent("openSession", "attachSession", "cancelClaim", "closeSession");
    return [...new Set(requests.map(({ operation, acquire }) => (acquire ? `${operation} with its claim` : operation)))];
  };
  const client = new Client(node.endpoint);
  return { client, began: () => until(() => node.sent(failsAt).length), recover };
}

describe("after an outage", { concurrency: true }, () => {
  test("an aborted request without a session is withdrawn", async (t) => {
    const { client, began, recover } = await startOutage(t, "openSession");
    const stop = new AbortController();
    const waiting = client.lock("job", { signal: stop.signal });
    await began();
    stop.abort();
    await assert.rejects(waiting, { name: "AbortError" });
    assert.deepEqual(await recover(), ["openSession", "cancelClaim", "closeSession"]);
  });

  test("a request that has timed out is withdrawn", async (t) => {
    const { client, recover } = await startOutage(t, "openSession");
    await assert.rejects(client.lock("job", { waitMs: 1 }), { code: "NO_LEADER" });
    assert.deepEqual(await recover(), ["openSession", "cancelClaim", "closeSession"]);
  });

  test("a release is completed", async (t) => {
    const { client, recover } = await startOutage(t, "closeSession");
    await client.lock("job", { ttlMs: 600_000 }, () => {});
    assert.deepEqual(await recover(), ["closeSession"]);
  });

  test("a release leaves the session of the same ID in a rebuilt cluster alone", async (t) => {
    const { client, recover } = await startOutage(t, "closeSession");
    await client.lock("job", { ttlMs: 600_000 }, () => {});
    const rebuilt = { hello: () => ({ life: 8 }), attachSession: () => ({ code: "SESSION_NOT_FOUND", message: `no session ${session}` }) };
    assert.deepEqual(await recover(rebuilt, "attachSession"), ["attachSession"]);
  });
});
