import assert from "node:assert";
import { test } from "node:test";
import { Client, Lost } from "../src/index.mjs";
import { RetryLog } from "../src/retry-log.mjs";
import { SuspendAwareClock } from "../src/timing.mjs";
import { captureWarnings, granted, startFakeNode } from "./helpers.mjs";

const ttlMs = 600_000;

/** Starts a node that elects every candidate, and returns a client with a logger. */
async function startElection(t) {
  const reasons = [];
  const node = await startFakeNode(t, (method, body) => {
    if (method === "Resign") reasons.push(body.reason ?? "");
    return method.startsWith("/") ? undefined : { ...granted, predecessor: { ended: "END_RELEASED", reason: reasons.at(-1) } };
  });
  const warnings = [];
  const client = new Client(node.endpoint, { logger: { info() {}, warn: (message) => warnings.push(message) } });
  return { client, reasons, warnings };
}

test("lead tells the cluster of each failure and of the next success, and the logger of each cause", async (t) => {
  const { client, reasons, warnings } = await startElection(t);
  const errors = [new RangeError("a secret"), new RangeError("a secret"), new Lost("NOT_HOLDER", "another lock")];
  const work = () => errors.length && Promise.reject(errors.shift());
  await client.lead("primary", { ttlMs }, work);
  await client.lead("primary", { ttlMs }, work);
  assert.deepEqual(reasons, [...["RangeError", "RangeError", "Lost"].map((type) => `failed: the function threw ${type}`), ""]);
  assert.deepEqual(warnings, [
    'conch: election "primary": a secret; campaigning again',
    'conch: election "primary": another lock (NOT_HOLDER); campaigning again',
  ]);
});

test("a leader that the application stops has neither failed nor succeeded", async (t) => {
  const { client, reasons, warnings } = await startElection(t);
  await assert.rejects(client.elect("primary", { ttlMs }, () => JSON.parse("")), SyntaxError);
  const stop = new AbortController();
  await assert.rejects(client.lead("primary", { ttlMs, signal: stop.signal }, () => stop.abort()), { name: "AbortError" });
  assert.deepEqual(reasons, ["failed: the function threw SyntaxError", "stopped"]);
  assert.deepEqual(warnings, []);
});

test("a watch reports a rejected credential by default, and resumes", async (t) => {
  const warnings = captureWarnings(t);
  const responses = [{ revision: "1" }, ...Array(5).fill({ code: "UNAUTHENTICATED", message: "expired" })];
  const node = await startFakeNode(t, () => responses.shift() ?? { revision: "2", kvs: [{ value: "new", modRevision: "2" }] });
  const values = new Client(node.endpoint).watch("key");
  await values.next();
  assert.equal((await values.next()).value, "new");
  assert.deepEqual(warnings(), ['watch "key": expired (UNAUTHENTICATED); retrying until the credential is accepted']);
});

test("a lasting cause is repeated at a low rate", (t) => {
  let second = 0;
  t.mock.method(process.platform === "linux" ? SuspendAwareClock.prototype : performance, "now", () => 1000 * second);
  const reportedAt = [];
  const log = new RetryLog(() => reportedAt.push(second));
  for (; second < 70; second++) log.warn("job", "name", new Error(second < 65 ? "first" : "second"), "retrying");
  assert.deepEqual(reportedAt, [0, 30, 60, 65]);
});
