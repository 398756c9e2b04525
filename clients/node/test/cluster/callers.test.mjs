import assert from "node:assert";
import { spawn } from "node:child_process";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import * as conch from "../../conch.mjs";
import { shown, times, until } from "../helpers.mjs";

test("a second release leaves the next holder alone", async () => {
  const first = await conch.lock("callers");
  const next = conch.lock("callers");
  await first.release();
  const second = await next;
  await first.release();
  second.check();
  await assert.rejects(conch.lock("callers", { waitMs: 0 }), conch.NotGranted);
  await second.release();
});

test("release works without its object", async () => {
  const { release } = await conch.lock("callers");
  await release();
  await conch.lock("callers", { waitMs: 0 }, () => {});
});

test("aborted waits and watches may share a signal, and leave no waiter or listener", async () => {
  const held = await conch.lock("callers", { ttlMs: 60_000 }); // 60 requests at once can stall a busy machine for the default TTL
  const stop = new AbortController();
  const { signal } = stop;
  const client = new conch.Client();
  const watch = async () => {
    for await (const value of client.watch("callers", { signal })) assert.equal(value, undefined);
  };
  const aborted = times(60, (i) => assert.rejects(i % 2 ? watch() : client.lock("callers", { signal }), { name: "AbortError" }));
  await until(async () => (await shown("callers")).waiterCount === 30);
  stop.abort();
  await aborted;
  await until(async () => !(await shown("callers")).waiterCount);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
  await held.release();
});

test("with under, a lock passes a request that waits for the caller's lock", async () => {
  const first = await conch.lock("callers", (released) => released);
  const second = await conch.lock("callers");
  const both = spawn(process.env.CONCH, ["lock", "callers", "--and", "callers/b", "--quiet", "--", "true"]);
  await until(async () => (await shown("callers")).waiterCount);
  await conch.lock("callers/b", { under: [second, first] }, () => {});
  await second.release();
  await until(() => both.exitCode === 0);
});
