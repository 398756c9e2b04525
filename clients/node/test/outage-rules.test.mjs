// The rules for an outage that all clients share, on a clock that the test moves.

import { skip, skipAtReadings } from "./virtual-clock.mjs";
import assert from "node:assert";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../conch.mjs";
import { grant, noLeader, session, startFakeNode, token } from "./fake-node.mjs";
import { captureWarnings, until } from "./helpers.mjs";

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

test("a wait that ends in an outage fails with the outage's error", async (t) => {
  const { node, client, fail, recover } = await start(t, { acquire: queued, campaign: queued });
  const options = { ttlMs: 600_000, waitMs: 60_000 };
  const calls = [client.lock("job", options), client.lead("primary", options, assert.fail)].map((call) => call.catch((error) => error));
  await until(() => node.sent("acquire", "campaign").length === 2);
  await client.get("key");
  await fail();
  skip(66_000);
  for (const error of await Promise.all(calls)) assert.match(`${error.name} ${error.code}`, /^ConchError (NO_LEADER|UNAVAILABLE)$/);
  recover();
});

/** Runs a job that ends as an outage begins, and returns once the call waits for the cluster. */
async function endJobInOutage(t, finish, signal = undefined) {
  const planRun = (body) => (body.ended ? { action: "DONE", record: "ended", modRevision: 5 } : { action: "RUN", run: {} });
  const { node, client, warnings, fail, recover } = await start(t, { planRun });
  const ended = Promise.withResolvers();
  const job = async () => {
    node.handlers.planRun = () => noLeader;
    await fail();
    ended.resolve();
    return finish();
  };
  const result = client.once("job", { everyMs: 86_400_000, graceMs: 86_400_000, signal }, job).catch((error) => error);
  await ended.promise;
  await until(() => {
    skip(900); // a longer step would count as a pause of the process, which restarts the timeouts
    client.get("key").catch(() => {}); // wakes the engine
    return warnings.length;
  });
  return { node, warnings, result, recover: () => recover() ?? Object.assign(node.handlers, { planRun }) };
}

test("a job that ends under its lock is recorded after an outage, before its session is closed", async (t) => {
  const failure = new Error("the job fails");
  for (const [finish, exitCode] of [[() => "done", undefined], [() => Promise.reject(failure), 1]]) {
    const { node, warnings, result, recover } = await endJobInOutage(t, finish);
    recover();
    const outcome = await result;
    assert.deepEqual([outcome.value ?? outcome, outcome.recordError], [exitCode ? failure : "done", undefined]);
    await until(() => node.sent("closeSession").length);
    const [plan, txn, close] = node.sent("planRun", "txn", "release", "closeSession");
    assert.deepEqual([plan.token, plan.exitCode, close.operation], [token, exitCode, "closeSession"]);
    assert.deepEqual([txn.session, txn.compares.map(({ target, number }) => [target, number])], [undefined, [["MOD", 5]]]);
    assert.match(warnings.join("\n"), /^conch: job "job" finished; waiting for the cluster to record its result: [^\n]*$/);
  }
});

test("a job's call stops waiting to record its result when it is cancelled", async (t) => {
  const processWarnings = captureWarnings(t);
  const stop = new AbortController();
  const { result, recover } = await endJobInOutage(t, () => "done", stop.signal);
  stop.abort();
  await until(() => processWarnings().length);
  recover();
  const { value, recordError } = await result;
  assert.match(`${value} ${recordError.code}`, /^done (NO_LEADER|UNAVAILABLE)$/);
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
