// The rules for an outage that all clients share, on a clock that the test moves.

import { skip, skipAtReadings } from "./virtual-clock.mjs";
import assert from "node:assert";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../conch.mjs";
import { grant, noLeader, session, startFakeNode } from "./fake-node.mjs";
import { until } from "./helpers.mjs";

const queued = () => ({ position: 1 });

/** Returns a node, a client with its warnings, and functions that begin and end an outage. */
async function start(t, handlers = {}) {
  const node = await startFakeNode(t, handlers);
  const warnings = [];
  const client = new Client(node.endpoint, { logger: { info() {}, warn: (message) => warnings.push(message) } });
  t.after(() => client.close());
  const fail = async () => {
    const probes = node.sent("whoAmI").length;
    for (const operation of ["whoAmI", "openSession", "attachSession", "closeSession"]) node.handlers[operation] = () => noLeader;
    node.handlers.keepAlive = () => {};
    node.cut();
    await until(() => node.sent("whoAmI").length > probes + 1);
  };
  const recover = () => {
    node.handlers = { ...node.defaults };
    node.requests.length = 0;
  };
  return { node, client, warnings, fail, recover };
}

/** Moves the clock in steps, so that the engine sees the time pass. */
async function pass(ms, stepMs) {
  for (let leftMs = ms; leftMs > 0; leftMs -= stepMs) {
    skip(stepMs);
    await sleep(250);
  }
}

test("a waiter's timeout counts on the client's clock, however long its TTL is", async (t) => {
  const { node, client } = await start(t, { acquire: queued });
  const waiting = client.lock("job", { ttlMs: 600_000, waitMs: 60_000 }).catch((error) => error);
  await until(() => node.sent("acquire").length);
  await client.get("key");
  skip(65_000);
  await client.get("key");
  const error = await Promise.race([waiting, sleep(15_000, {}, { ref: false })]);
  assert.deepEqual([error.name, error.code], ["NotGranted", "WAIT_TIMED_OUT"]);
});

test("lead waits for a cluster that starts later, unless its timeout is over", async (t) => {
  const { client, warnings, recover } = await start(t, { whoAmI: () => noLeader, openSession: () => noLeader });
  const patient = client.lead("patient", () => "led");
  let error;
  client.lead("hurried", { waitMs: 1_000 }, assert.fail).catch((thrown) => (error = thrown));
  await until(() => skip(20_000) ?? (error && warnings.length));
  assert.match(error.code, /NO_LEADER|UNAVAILABLE/);
  recover();
  assert.equal(await patient, "led");
});

test("a standby outlasts an outage, and warns of it about every 30 s", async (t) => {
  const { node, client, warnings, fail, recover } = await start(t, { campaign: queued });
  const leading = client.lead("primary", () => "led");
  await until(() => node.sent("showElection").length);
  await client.get("key");
  await fail();
  for (const count of [1, 2]) {
    skip(30_000);
    await until(() => warnings.length >= count);
    assert.equal(warnings.length, count);
    assert.match(warnings.at(-1), /election "primary": no service from the cluster for \d+ s: .*still campaigning/);
  }
  recover();
  node.handlers.attachSession = () => ({ session, candidacies: [grant()] });
  assert.equal(await leading, "led");
});

test("a holder that stops late in a long outage confirms its stop when the cluster is back", async (t) => {
  const { node, client, fail, recover } = await start(t);
  const lock = await client.lock("job");
  await fail();
  await pass(60_000, 10_000);
  await assert.rejects(lock.release(), { name: "Lost", code: "SESSION_OVER" });
  await pass(60_000, 60_000);
  recover();
  await until(() => node.sent("closeSession").length);
});

test("a pause while the engine sets its timer causes no warning from Node", async (t) => {
  const { client } = await start(t);
  const lock = await client.lock("job", { ttlMs: 600_000 });
  const emitWarning = t.mock.method(process, "emitWarning", () => {});
  skipAtReadings(20, 2000);
  await sleep(1100); // the engine wakes at least once a second
  await lock.release();
  assert.deepStrictEqual(emitWarning.mock.calls.map((call) => call.arguments), []);
});
