import assert from "node:assert";
import { test } from "node:test";
import * as conch from "../../conch.mjs";

const next = async (watch) => (await watch.next()).value;

test("keys and leaders can be watched, until a signal", async () => {
  const client = new conch.Client();
  const stop = new AbortController();
  const values = client.watch("a.b/c", { signal: stop.signal });
  const leaders = client.watchLeader("e/1");
  assert.equal(await next(values), undefined);
  assert.equal(await next(leaders), undefined);
  await conch.elect("e/1", { value: "here" }, async (leader) => {
    assert.equal(await next(leaders), "here");
    await leader.put("a.b/c", "1", { temporary: true });
    assert.equal(await next(values), "1");
  });
  assert.equal(await next(values), undefined);
  assert.equal(await next(leaders), undefined);
  const waiting = next(values);
  stop.abort();
  await assert.rejects(waiting, { name: "AbortError" });
});
