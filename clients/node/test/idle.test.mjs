// What a client sends while nothing happens, on a clock that the test moves.

import { skip } from "./virtual-clock.mjs";
import assert from "node:assert";
import { test } from "node:test";
import { Client } from "../conch.mjs";
import { grant, startFakeNode } from "./fake-node.mjs";
import { times, until } from "./helpers.mjs";

test("idle waiters, watches and holders of permits share their keep-alives, and send no other request", async (t) => {
  const [count, ttlMs, rounds] = [50, 600_000, 6];
  const node = await startFakeNode(t, { acquire: (claim) => (claim.items[0].name === "busy" ? { position: 1 } : grant(claim)) });
  const client = new Client(node.endpoint);
  const watches = await times(count, (i) => client.watch(`key/${i}`));
  await times(count, (i) => watches[i].next());
  const holders = await times(count, () => client.lock("pool", { ttlMs, capacity: count }));
  const pending = Promise.allSettled(watches.flatMap((watch) => [watch.next(), client.lock("busy", { ttlMs })]));
  await until(() => node.sent("acquire").length === 2 * count && node.sent("watch").length === count);
  /** Lets the client notice the time, and completes its probe, which a jump of the clock would make overdue. */
  const settle = () => until(() => client.get("key").then(() => client.get("key")).then(() => node.requests.at(-2).operation === "range"));
  await settle();

  node.requests.length = 0;
  for (let round = 1; round <= rounds; round++) {
    skip(ttlMs / 3);
    await settle();
    assert(holders.every((holder) => holder.remainingMs() > 0.8 * ttlMs));
  }
  const others = node.requests.filter(({ operation }) => !["keepAlive", "whoAmI", "hello"].includes(operation));
  assert.deepEqual(others.filter(({ key = [] }) => Buffer.from(key).toString() !== "key"), []);
  assert.deepEqual(node.sent("keepAlive").map(({ sessions }) => sessions.length), Array(rounds).fill(2 * count));
  await client.close();
  await pending;
});
