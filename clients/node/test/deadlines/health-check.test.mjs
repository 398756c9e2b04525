import assert from "node:assert";
import { once } from "node:events";
import { test } from "node:test";
import { Client } from "../../conch.mjs";
import { startFakeNode } from "../fake-node.mjs";
import { until } from "../helpers.mjs";

test("an unhealthy leader renews its session through a lock delay that is longer than its TTL", async (t) => {
  const node = await startFakeNode(t);
  await using client = new Client(node.endpoint, { logger: { info() {}, warn() {} } });
  let leads = false;
  let renewals;
  const options = { ttlMs: 1_500, lockDelayMs: 2_500, healthIntervalMs: 10, healthCheck: () => !leads };
  await client.lead("primary", options, async (_, signal) => {
    if (renewals !== undefined) return;
    leads = true;
    await once(signal, "abort");
    const before = node.sent("keepAlive").length;
    await until(() => node.sent("resign").length);
    renewals = node.sent("keepAlive").length - before;
    leads = false;
  });
  assert(renewals >= 4, `${renewals} keep-alives were sent during the lock delay, want at least 4`);
});
