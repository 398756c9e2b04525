import assert from "node:assert";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { Client } from "../conch.mjs";
import { now } from "../src/clock.mjs";
import { ConchError } from "../src/errors.mjs";
import { retryThroughOutage } from "../src/job-outage.mjs";
import { startFakeNode } from "./fake-node.mjs";

const schedule = { cron: "@daily", timeZone: "UTC", ttlMs: 600_000 };

test("once waits for the cluster during the job's grace time", async (t) => {
  const node = await startFakeNode(t, {
    hello: (_, { socket }) => void socket.destroy(),
    planRun: () => ({ action: "RUN", run: { attempt: 1 } }),
  });
  let warn;
  const warned = new Promise((resolve) => (warn = resolve));
  const client = new Client(node.endpoint, { logger: { info() {}, warn } });
  const waiting = client.once("job", schedule, () => "done");
  await assert.rejects(client.once("other", { ...schedule, graceMs: 1000 }, assert.fail), { code: "UNAVAILABLE" });
  assert.match(await warned, /job "job": .*; waiting for the cluster/);
  node.handlers.hello = node.defaults.hello;
  assert.equal((await waiting).value, "done");
});

test("the tries to record a result end with the grace time, although a request is in flight", async (t) => {
  const keepAlive = setInterval(() => {}, 1_000);
  t.after(() => clearInterval(keepAlive));
  const outage = new ConchError("UNAVAILABLE", "no node responds");
  const request = (signal) => (signal ? once(signal, "abort").then(() => signal.throwIfAborted()) : Promise.reject(outage));
  await assert.rejects(retryThroughOutage(request, now() + 50, new AbortController().signal, () => {}), outage);
});

test("once does not wait for a port without TLS", async (t) => {
  const server = createServer();
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const warnings = [];
  const client = new Client(`conch://127.0.0.1:${server.address().port}`, { logger: { info() {}, warn: (text) => warnings.push(text) } });
  const call = client.once("job", { ...schedule, graceMs: 10_000 }, assert.fail);
  await assert.rejects(call, { code: "UNAVAILABLE", message: /does not use TLS/ });
  assert.deepEqual(warnings, []);
});
