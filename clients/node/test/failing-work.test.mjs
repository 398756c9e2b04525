import assert from "node:assert";
import { test } from "node:test";
import { Client, Lost } from "../conch.mjs";
import { grant, startFakeNode } from "./fake-node.mjs";
import { runProgram } from "./helpers.mjs";

const ttlMs = 600_000;

/** Starts a node that elects every candidate, and returns a client with a logger. */
async function startElection(t, handlers) {
  const reasons = [];
  const node = await startFakeNode(t, {
    campaign: () => ({ ...grant(), predecessor: { ended: "END_RELEASED", reason: reasons.at(-1) } }),
    resign({ reason = "" }) {
      reasons.push(reason);
      return {};
    },
    ...handlers,
  });
  const warnings = [];
  const client = new Client(node.endpoint, { logger: { info() {}, warn: (message) => warnings.push(message) } });
  return { node, client, reasons, warnings };
}

test("lead tells the cluster of each failure and of the next success, and the logger of each cause", async (t) => {
  const { client, reasons, warnings } = await startElection(t);
  const errors = [new RangeError("a secret"), new RangeError("a secret"), new Lost("NOT_HOLDER", "another lock")];
  const work = () => errors.length && Promise.reject(errors.shift());
  await client.lead("primary", { ttlMs }, work);
  await client.lead("primary", { ttlMs }, work);
  assert.deepEqual(reasons, [...["RangeError", "RangeError", "Lost"].map((type) => `failed: the function threw ${type}`), ""]);
  assert.deepEqual(warnings.map((warning) => warning.split("\n")[0]), [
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

test("the log has the stack and the causes of a leader's or a job's error, but not its properties", async (t) => {
  const { client, warnings } = await startElection(t, { planRun: ({ ended }) => ({ action: ended ? "DONE" : "RUN", run: {} }) });
  const connect = () => new AggregateError([new Error("refused")], "no address");
  function parseFeed() {
    throw Object.assign(new TypeError("no feed", { cause: connect() }), { password: "a secret" });
  }
  await client.lead("primary", { ttlMs }, () => warnings.length || parseFeed());
  await assert.rejects(client.once("job", { ttlMs, everyMs: 3_600_000, attempts: 2 }, parseFeed), TypeError);
  assert.equal(warnings.length, 2);
  for (const warning of warnings) {
    assert.match(warning, /\nTypeError: no feed\n +at parseFeed .*\nCaused by: AggregateError: no address\n +at connect .*Error: refused/s);
    assert.doesNotMatch(warning, /a secret/);
  }
});

test("a client takes its options without a URL", async (t) => {
  const { node } = await startElection(t);
  const program = 'await new conch.Client({ logger: console }).lead("primary", () => {});';
  const { stdout } = await runProgram(node, program, { env: { CONCH_ENDPOINTS: node.endpoint } });
  assert.match(stdout, /^conch: election "primary": elected/);
});
