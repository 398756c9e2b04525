// Which endpoint the client uses.

import { skip } from "./virtual-clock.mjs";
import assert from "node:assert";
import dns from "node:dns";
import { syncBuiltinESMExports } from "node:module";
import { test } from "node:test";
import { Client } from "../conch.mjs";
import { noLeader, startFakeNode } from "./fake-node.mjs";
import { times, until } from "./helpers.mjs";

/** Starts nodes whose value of any key is their index. A node fails while it is in down. */
async function startSites(t, count, options) {
  const down = new Set();
  const unlessDown = (i, response) => () => (down.has(i) ? noLeader : response);
  const handlers = (i) => ({ whoAmI: unlessDown(i, {}), range: unlessDown(i, { kvs: [{ value: String(i) }] }) });
  const nodes = await times(count, (i) => startFakeNode(t, handlers(i)));
  const client = new Client(nodes.map((node) => node.endpoint), options);
  t.after(() => client.close());
  return { down, nodes, used: async () => Number(await client.get("key")) };
}

test("the client returns to its first endpoint 30 s after a failure", async (t) => {
  const { down, used } = await startSites(t, 2);
  down.add(0);
  assert.equal(await used(), 1);
  down.clear();
  skip(20_000);
  assert.deepEqual([await used(), await used(), await used()], [1, 1, 1]);
  skip(16_000);
  await until(async () => (await used()) === 0);
});

test("the second endpoint is used while the first one is still down", async (t) => {
  const { down, used } = await startSites(t, 3);
  down.add(0).add(1);
  assert.equal(await used(), 2);
  const usedSoon = async (node) => {
    skip(10_000);
    return (await times(5, used)).includes(node);
  };
  down.delete(1);
  await until(() => usedSoon(1));
  down.clear();
  await until(() => usedSoon(0));
});

test("the logger is told of a change of the node, and cannot disturb the client", async (t) => {
  const warn = t.mock.fn(assert.fail);
  const { down, nodes, used } = await startSites(t, 2, { logger: { info: assert.fail, warn } });
  down.add(1);
  await used();
  down.add(0).delete(1);
  await used();
  const message = `conch: switched from node ${nodes[0].endpoint} to ${nodes[1].endpoint}: no leader (NO_LEADER)`;
  assert.equal(warn.mock.calls[0].arguments[0], message);
});

test("the client follows its cell to other nodes", async (t) => {
  const host = await startFakeNode(t);
  const elsewhere = () => ({ code: "CELL_ELSEWHERE", message: "the cell runs elsewhere", endpoints: [host.endpoint] });
  const other = await startFakeNode(t, { hello: elsewhere, range: elsewhere });
  assert.equal(await new Client(other.endpoint, { cell: "team" }).get("key"), "value");
  assert.equal(host.sent("hello")[0].cell, "team");
});

test("a lookup that hangs is not repeated, and does not keep calls from the other endpoints", async (t) => {
  const { endpoint } = await startFakeNode(t);
  const { mock } = t.mock.method(dns, "lookup", () => {});
  syncBuiltinESMExports();
  assert.deepEqual(await times(2, (cell) => new Client(["slow.conch.test:1", endpoint], { cell }).get("key")), ["value", "value"]);
  assert.equal(mock.callCount(), 1);
});
