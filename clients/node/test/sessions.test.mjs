import assert from "node:assert";
import { test } from "node:test";
import { Client } from "../conch.mjs";
import { grant, noLeader, session, startFakeNode, token } from "./fake-node.mjs";
import { until } from "./helpers.mjs";

const ttlMs = 600_000;

test("a session that is closing in the background does not fill the quota", async (t) => {
  let isFull = false;
  let rejections = 0;
  const node = await startFakeNode(t, {
    openSession() {
      if (isFull) rejections++;
      if (isFull) return { code: "LIMIT_REACHED", message: "1 of 1 sessions are in use", definite: true };
      isFull = true;
      return { session };
    },
    async closeSession() {
      await until(() => rejections);
      isFull = false;
      return {};
    },
  });
  const client = new Client(node.endpoint);
  await client.lock("quota", { lockDelayMs: 600_000, ttlMs }, () => {});
  await client.lock("quota", { ttlMs }, () => assert.rejects(client.lock("quota"), { code: "LIMIT_REACHED" }));
});

test("the default lock delay extends the session, and only other delays are part of the claim", async (t) => {
  const node = await startFakeNode(t);
  for (const [options, want] of [
    [{}, [15_500, undefined]],
    [{ lockDelayMs: 0 }, [10_000, undefined]],
    [{ lockDelayMs: 2_000 }, [10_000, 2_000]],
    [{ atMostMs: 60_000 }, [10_000, 5_500]],
    [{ atMostMs: 60_000, lockDelayMs: 0 }, [10_000, undefined]],
  ]) {
    await new Client(node.endpoint).lock("job", options, () => {});
    const opened = node.sent("openSession").at(-1);
    assert.deepEqual([opened.ttlMs, opened.acquire.lockDelayMs], want);
  }
});

test("NOT_ENABLED is retried only while the cluster starts", async (t) => {
  const notEnabled = { code: "NOT_ENABLED", message: "not yet", definite: true };
  const responses = [{ ...notEnabled, retryAfterMs: 1 }, grant(), notEnabled];
  const client = new Client((await startFakeNode(t, { acquire: () => responses.shift() })).endpoint);
  await client.lock("job", { ttlMs }, () => {});
  await assert.rejects(client.lock("job", { ttlMs }), { code: "NOT_ENABLED" });
});

test("writes go one by one, and a repeated write keeps its number", async (t) => {
  const responses = [() => node.cut(), () => ({ code: "UNKNOWN_OUTCOME", message: "the leader is gone" })];
  const node = await startFakeNode(t, { txn: () => (responses.shift() ?? node.defaults.txn)() });
  await new Client(node.endpoint).lock("job", { ttlMs }, (lock) => Promise.all([lock.put("a", "1"), lock.put("b", "2")]));
  assert.deepEqual(node.sent("txn").map(({ sequence, acked }) => `${sequence} ${acked}`), ["2 1", "2 1", "2 1", "3 2"]);
});

test("a session is attached after a repeated OpenSession", async (t) => {
  const node = await startFakeNode(t);
  node.handlers.openSession = () => {
    node.handlers = node.defaults;
    node.cut();
  };
  await new Client(node.endpoint).lock("job", () => {});
  const operations = node.sent("openSession", "attachSession").map(({ operation }) => operation);
  assert.deepEqual(operations.slice(0, 3), ["openSession", "openSession", "attachSession"]);
});

test("a request that has never had a connection is not withdrawn", async (t) => {
  const node = await startFakeNode(t);
  const client = new Client(node.endpoint);
  const stop = new AbortController();
  const waiting = client.lock("job", { signal: stop.signal });
  stop.abort();
  await assert.rejects(waiting, { name: "AbortError" });
  await client.close();
  assert.deepEqual(node.sent("openSession"), []);
});

test("a token that the cluster does not know works while authentication is disabled", async (t) => {
  const node = await startFakeNode(t, { whoAmI: () => ({ code: "UNAUTHENTICATED", message: "unknown token", definite: true }) });
  assert.equal(await new Client(node.endpoint, { token: "unknown" }).lock("job", { ttlMs }, (lock) => lock.token), token);
  assert.equal(node.streams.length, 1);
});

test("a request that a node without a leader has rejected is not withdrawn", async (t) => {
  const node = await startFakeNode(t, { openSession: () => ({ ...noLeader, retryAfterMs: 1_000 }) });
  const client = new Client(node.endpoint);
  const stop = new AbortController();
  const waiting = client.lock("job", { signal: stop.signal });
  await until(() => node.sent("openSession").length);
  await client.get("key");
  node.handlers = node.defaults;
  stop.abort();
  await assert.rejects(waiting, { name: "AbortError" });
  await client.close();
  assert.deepEqual(node.sent("cancelClaim", "closeSession"), []);
});
