// The health check of lead, and the error about a function that ignores its loss.

import assert from "node:assert";
import { once } from "node:events";
import { describe, test } from "node:test";
import { Client } from "../conch.mjs";
import { grant, session, startFakeNode } from "./fake-node.mjs";
import { runProgram, until } from "./helpers.mjs";

const long = 600_000;
/** The checks follow each other quickly, and nothing else depends on time. */
const options = { ttlMs: long, lockDelayMs: long, healthIntervalMs: 1, healthTimeoutMs: long };

/** Returns a node, a client, its log, and a lead that ends with the test. */
async function start(t, handlers) {
  const node = await startFakeNode(t, handlers);
  const [warnings, errors] = [[], []];
  const logger = { info() {}, warn: (text) => warnings.push(text), error: (text) => errors.push(text) };
  const client = new Client(node.endpoint, { logger });
  const stop = new AbortController();
  t.after(() => stop.abort());
  const lead = (more, work) => client.lead("primary", { ...options, signal: stop.signal, ...more }, work);
  return { node, client, warnings, errors, lead, stop };
}

describe("a candidate", { concurrency: true }, () => {
  test("campaigns after a pass, which is anything but false or an error, and its failures are logged once", async (t) => {
    const { node, warnings, lead } = await start(t);
    const checks = [() => Promise.reject(new Error("no disk")), () => false, async () => false, () => assert.fail("no mount")];
    const healthCheck = () => checks.shift()?.();
    assert.equal(await lead({ healthCheck }, () => checks.length), 0);
    assert.equal(node.sent("openSession").length, 1);
    assert.equal(warnings.length, 1);
    assert.match(warnings[0], /^conch: election "primary": the health check failed: no disk\nError: no disk\n +at /);
  });

  test("leaves the queue before it has failed as often as a leader may, and joins it after a pass", async (t) => {
    const { node, lead } = await start(t, { campaign: () => ({ position: 1 }) });
    let isHealthy = true;
    const leading = lead({ healthFailures: long, healthCheck: () => isHealthy }, () => "led");
    await until(() => node.sent("campaign").length);
    isHealthy = false;
    await until(() => node.sent("cancelClaim").length);
    node.handlers.campaign = grant;
    isHealthy = true;
    assert.equal(await leading, "led");
  });

  test("fails with UNHEALTHY when its wait is over, and a try waits for the first check", async (t) => {
    const { node, lead } = await start(t);
    for (const waitMs of [0, 20]) {
      const failing = lead({ waitMs, healthIntervalMs: long, healthCheck: async () => false }, assert.fail);
      await assert.rejects(failing, { name: "ConchError", code: "UNHEALTHY" });
    }
    assert.deepEqual(node.requests, []);
    assert.equal(await lead({ waitMs: 0, healthCheck: async () => true }, () => "led"), "led");
  });

  test("never runs two checks at once, and aborts the signal of a check that has timed out", async (t) => {
    const { lead } = await start(t);
    const healthCheck = t.mock.fn(() => new Promise(() => {}));
    await assert.rejects(lead({ waitMs: 100, healthTimeoutMs: 5, healthCheck }, assert.fail), /timed out after 0.005 s/);
    assert.deepEqual(healthCheck.mock.calls.map((call) => call.arguments[0].reason.name), ["TimeoutError"]);
  });

  test("rejects invalid settings, and only lead takes a check", async (t) => {
    const { client, lead } = await start(t);
    const healthCheck = () => {};
    await lead({ healthCheck, healthFailures: 1 }, () => {});
    await assert.rejects(lead({ healthCheck: true }, assert.fail), /healthCheck must be of the type function/);
    await assert.rejects(lead({ healthCheck, healthTimeoutMs: -1 }, assert.fail), /healthTimeoutMs must be between/);
    await assert.rejects(lead({ healthCheck, healthFailures: 1.5 }, assert.fail), /healthFailures must be a non-negative whole number/);
    await assert.rejects(client.elect("primary", { healthCheck }), /no option healthCheck/);
  });
});

describe("a leader", { concurrency: true }, () => {
  test("loses after three failures in a row, resigns as unhealthy when its function returns, and campaigns again", async (t) => {
    const { node, client, lead } = await start(t);
    const results = [];
    let isFailing = false;
    const healthCheck = () => results.shift() ?? !isFailing;
    const seen = [];
    await lead({ healthCheck }, async (leader, signal) => {
      if (seen.length) return;
      results.push(false, false, true, false, false, true, true);
      await until(() => !results.length);
      await client.get("key");
      seen.push(signal.aborted);
      isFailing = true;
      if (!signal.aborted) await once(signal, "abort");
      seen.push(await leader.put("key", "value").catch((error) => `${error.name} ${error.code}`));
      await client.get("key");
      seen.push(node.sent("resign", "txn").length);
      isFailing = false;
    });
    assert.deepEqual(seen, [false, "Lost UNHEALTHY", 0]);
    const [{ unhealthy, ended, reason }] = node.sent("resign");
    assert.deepEqual([unhealthy, ended, reason], [true, true, undefined]);
  });

  test("whose function throws after that loss resigns only after the lock delay", async (t) => {
    const { node, client, lead, stop } = await start(t);
    let leads = false;
    const leading = lead({ healthCheck: () => !leads }, async (_, signal) => {
      leads = true;
      await once(signal, "abort");
      stop.abort();
      throw signal.reason;
    });
    await assert.rejects(leading, { name: "AbortError" });
    await client.get("key");
    assert.deepEqual(node.sent("resign", "closeSession"), []);
  });

  test("whose function hangs is no longer checked once its client closes", async (t) => {
    const { client, lead } = await start(t);
    const hang = Promise.withResolvers();
    let [leads, checkSignal] = [false];
    const healthCheck = (signal) => (leads ? ((checkSignal = signal), hang.promise) : true);
    const leading = lead({ healthCheck }, () => (leads ||= hang.promise)).catch(() => {});
    await until(() => checkSignal);
    const closing = client.close();
    await until(() => checkSignal.aborted);
    hang.resolve();
    await Promise.all([leading, closing]);
  });

  test("whose function hangs resigns after the lock delay, and gets an error in the log", async (t) => {
    const { node, errors, lead } = await start(t);
    let leads = false;
    const hang = Promise.withResolvers();
    const leading = lead({ lockDelayMs: 20, healthCheck: () => !leads }, () => (leads ||= hang.promise));
    await until(() => node.sent("closeSession").length && errors.length);
    assert.equal(node.sent("resign")[0].unhealthy, true);
    assert.match(errors[0], /has not returned .*it returned false.* is not a standby/);
    assert.equal(node.sent("openSession").length, 1);
    leads = false;
    hang.resolve();
    await leading;
  });

  test("without a check gets the same error after another loss", async (t) => {
    const { node, errors, lead } = await start(t);
    await lead({ lockDelayMs: 20 }, async () => {
      if (errors.length) return;
      node.push({ claim: { session, error: { code: "CLAIM_BROKEN", message: "broken" } } });
      await until(() => errors.length);
    });
    assert.match(errors[0], /has not returned .*broken.* is not a standby/);
  });
});

describe("a blocked event loop", { concurrency: true }, () => {
  const quick = `ttlMs: ${long}, lockDelayMs: 20, healthIntervalMs: 1, healthTimeoutMs: 300, healthCheck() {}`;

  /** Starts a program that gets killed at the end of the test. */
  function startProgram(t, node, program) {
    const running = runProgram(node, program);
    running.catch(() => {});
    t.after(() => running.child.kill("SIGKILL"));
    return running.child;
  }

  test("ends a leadership, and the engine prints the error", async (t) => {
    const node = await startFakeNode(t);
    const child = startProgram(t, node, `await client.lead("primary", { ${quick} }, () => block(Infinity));`);
    let printed = "";
    child.stderr.on("data", (text) => (printed += text));
    await until(() => /has not returned .*event loop is blocked.* is not a standby/.test(printed) && node.sent("resign").length);
    assert.equal(node.sent("resign")[0].unhealthy, true);
  });

  test("withdraws a candidate", async (t) => {
    const node = await startFakeNode(t, { campaign: () => ({ position: 1 }) });
    const program = `process.stdin.on("data", () => block(Infinity)); await client.lead("primary", { ${quick} }, () => {});`;
    const child = startProgram(t, node, program);
    await until(() => node.sent("openSession").length);
    child.stdin.write("block");
    await until(() => node.sent("cancelClaim").length);
  });
});
