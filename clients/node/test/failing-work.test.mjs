import assert from "node:assert";
import { test } from "node:test";
import { Client, Lost } from "../conch.mjs";
import { grant, startFakeNode } from "./fake-node.mjs";

const ttlMs = 600_000;

/** Starts a node that elects every candidate, and returns a client with a logger. */
async function startElection(t) {
  const reasons = [];
  const node = await startFakeNode(t, {
    campaign: () => ({ ...grant(), predecessor: { ended: "END_RELEASED", reason: reasons.at(-1) } }),
    resign({ reason = "" }) {
      reasons.push(reason);
      return {};
    },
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
