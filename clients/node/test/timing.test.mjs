import assert from "node:assert";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import { performance } from "node:perf_hooks";
import { test } from "node:test";
import { now } from "../src/timing.mjs";

test("the clock counts a suspension, in which the monotonic clock stands still", { skip: process.platform !== "linux" }, (t) => {
  let suspendedMs = 0;
  t.mock.method(performance, "now", () => 1e12);
  t.mock.method(Date, "now", () => suspendedMs);
  const uptime = t.mock.method(os, "uptime", () => 100 + suspendedMs / 1000);
  syncBuiltinESMExports();
  assert.deepEqual([now(), now(), uptime.mock.callCount()], [100_000, 100_000, 1]);
  suspendedMs = 60_000;
  assert.equal(now(), 160_000);
});
