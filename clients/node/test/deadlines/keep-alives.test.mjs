// Keep-alives and writes while nodes are slow or silent.

import assert from "node:assert";
import { test } from "node:test";
import { Hold } from "../../src/hold.mjs";
import { now } from "../../src/timing.mjs";
import { openClient, startFakeNode, times, until } from "../helpers.mjs";

/** Returns a session at nodes that keep each request open until the test calls respond. Its keep-alives are overdue after 0.1 s. */
async function openSession(t, count) {
  const pending = Array.from({ length: count }, () => []);
  const nodes = await times(count, (i) => startFakeNode(t, () => new Promise((resolve) => pending[i].push(resolve))));
  const endpoints = nodes.map((node) => node.endpoint);
  const { core } = openClient(endpoints);
  const hold = Object.assign(new Hold(core, { kind: "locks", name: "a", ttlMs: 600, fields: {} }), { session: "1" });
  t.after(() => hold.end("CLOSED", "the test is over"));
  return {
    hold,
    pending,
    renew: () => core.keepAlives.renew([hold], true),
    best: () => endpoints.indexOf(core.transport.bestRoute().endpoint.text),
    async respond(node, request) {
      await until(() => pending[node][request]);
      pending[node][request]({ alive: [{ session: "1" }] });
    },
  };
}

test("an overdue keep-alive is followed by one to every other node, and a node is left only if another responds", async (t) => {
  const { hold, renew, respond, best } = await openSession(t, 5);
  assert.deepEqual([await renew(), await renew(), best()], [false, false, 0]);
  await respond(4, 0);
  await until(() => hold.deadline < Infinity);
  assert.equal(best(), 4);
});

test("the client stays at its node if all nodes respond after an election", async (t) => {
  const { pending, renew, respond, best } = await openSession(t, 2);
  await renew();
  await renew();
  assert.equal(pending[0].length, 1);
  await respond(1, 0);
  await until(() => best() === 1);
  await respond(0, 0);
  await until(() => best() === 0);
});

test("a keep-alive has at most seven copies", async (t) => {
  const { hold, renew } = await openSession(t, 12);
  await renew();
  const { mock } = t.mock.method(hold.core.transport, "attempt");
  await renew();
  assert.equal(mock.callCount(), 7);
});

test("a late response counts from when its keep-alive was sent", async (t) => {
  const { hold, renew, respond } = await openSession(t, 1);
  const renewing = renew();
  const sent = now();
  assert.equal(await renewing, false);
  await respond(0, 0);
  await until(() => hold.deadline < Infinity);
  assert(hold.deadline <= sent + 540, `the deadline is ${hold.deadline - sent} ms after the keep-alive, want at most 540`);
});

test("a response after the deadline revives no session", async (t) => {
  const { hold, renew, respond } = await openSession(t, 1);
  await renew();
  hold.deadline = 1;
  await respond(0, 0);
  await until(() => hold.signal.aborted);
  assert.equal(hold.deadline, 1);
});

test("the timeout of a write grows with its size", async (t) => {
  const { hold } = await openSession(t, 1);
  const { mock } = t.mock.method(hold.core.transport, "attempt", async () => ({}));
  await hold.write("Txn", { value: "x" });
  await hold.write("Txn", { value: "x".repeat(1_400_000) });
  const [small, large] = mock.calls.map((call) => call.arguments[2]);
  assert.equal(large - small, 10_000);
});
