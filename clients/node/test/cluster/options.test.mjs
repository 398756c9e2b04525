import assert from "node:assert";
import { setTimeout as sleep } from "node:timers/promises";
import { test } from "node:test";
import * as conch from "../../conch.mjs";
import { captureWarnings, shown, until } from "../helpers.mjs";

test("invalid options and names are rejected", async () => {
  await conch.lock("options", { permits: 1, capacity: 2, atMostMs: 600_000 }, () => {});
  for (const options of [
    { permits: 1 },
    { capacity: 0 },
    { capacity: 2, shared: true },
    { atMostMs: -1 },
    { lockDelayMs: NaN },
    { and: ["options"] },
    { priority: 1 },
  ]) {
    await assert.rejects(conch.lock("options", options), { code: "INVALID_ARGUMENT" });
  }
  await assert.rejects(conch.elect("options", { priority: NaN }), { code: "INVALID_ARGUMENT" });
  await assert.rejects(conch.lock("options", { labels: new Map([["job", "import"]]) }), TypeError);
  for (const name of ["", "\ud800"]) await assert.rejects(conch.lock(name), { code: "INVALID_ARGUMENT" });
});

test("the default labels make room for those of the caller", async () => {
  const labels = Object.fromEntries(Array.from({ length: 15 }, (_, i) => ["label" + i, "x"]));
  await conch.lock("options", { labels }, async (lock) => {
    const got = (await shown("options")).holders[0].labels;
    assert(Object.keys(got).length === 16 && Object.keys(labels).every((key) => got[key]), JSON.stringify(got));
    await assert.rejects(lock.transfer("1"), { code: "INVALID_ARGUMENT" });
  });
});

test("the signal aborts at the end of the maximum hold time, without a call of check", async (t) => {
  captureWarnings(t);
  const expiring = conch.lock("options", { atMostMs: 300, ttlMs: 600_000 }, (lock) =>
    sleep(60_000, undefined, { signal: lock.signal }).catch(() => {}),
  );
  await assert.rejects(expiring, { name: "Lost", code: "CLAIM_EXPIRED" });
});

test("a leader transfers to a candidate", async () => {
  let elected;
  const leader = await conch.elect("options", async (leader) => {
    elected = conch.elect("options", { value: "next", labels: { zone: "b" } });
    await until(async () => (await leader.candidates()).length);
    const [candidate] = await leader.candidates();
    assert.equal(candidate.labels.zone, "b");
    await leader.transfer(candidate);
    return leader;
  });
  const successor = await elected;
  assert.deepEqual([successor.term, successor.predecessor.token], [leader.term + 1, leader.token]);
  await successor.release();
});
