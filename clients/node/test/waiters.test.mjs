import assert from "node:assert";
import { once } from "node:events";
import { test } from "node:test";
import { Client } from "../conch.mjs";
import { grant, session, startFakeNode, token } from "./fake-node.mjs";
import { until } from "./helpers.mjs";

const ttlMs = 600_000;

/** Returns a node that queues every claim, and a client with the messages of its logger. */
async function startQueue(t) {
  const node = await startFakeNode(t, { acquire: () => ({}), campaign: () => ({}), attachSession: () => ({ session, claims: [{}] }) });
  const logged = [];
  const client = new Client(node.endpoint, { logger: { info: (message) => logged.push(message), warn() {} } });
  return { node, logged, client, queued: () => until(() => node.sent("acquire", "campaign").length) };
}

test("a waiter keeps its session and its place on a new connection", async (t) => {
  const { node, client, queued } = await startQueue(t);
  const waiting = client.lock("job", { ttlMs });
  await queued();
  node.cut();
  await until(() => node.sent("attachSession").length);
  node.push({ claim: { session, granted: grant() } });
  assert.equal((await waiting).session, String(session));
  assert.equal(node.sent("openSession").length, 1);
});

test("a waiter whose session has expired queues again, with the rest of its wait", async (t) => {
  for (const waitMs of [undefined, 300_000]) {
    const { node, logged, client, queued } = await startQueue(t);
    const waiting = client.elect("primary", { ttlMs, waitMs });
    await queued();
    node.handlers.campaign = grant;
    node.push({ sessionEnded: { session, reason: "END_EXPIRED", message: "expired" } });
    assert.equal((await waiting).session, String(session + 1));
    assert(waitMs ? node.sent("campaign").at(-1).waitMs <= waitMs : !node.sent("campaign").at(-1).waitMs);
    // chaos/procs/client.mjs recognizes a repeated request by this text.
    assert.match(logged.join("\n"), /requesting "primary" again when the cluster is back$/m);
  }
});

test("a waiter queues again if the cluster does not know its session", async (t) => {
  const notFound = { code: "SESSION_NOT_FOUND", message: "no such session", definite: true };
  const ways = {
    "at the attach": (node) => node.cut(),
    "at a keep-alive": (node) => node.push({ sessionEnded: { session, message: notFound.message } }),
  };
  for (const [way, forget] of Object.entries(ways)) {
    const { node, client, queued } = await startQueue(t);
    const waiting = client.lock("job", { ttlMs, waitMs: 300_000 });
    await queued();
    await client.get("key");
    Object.assign(node.handlers, { acquire: grant, attachSession: () => notFound });
    forget(node);
    assert.equal((await waiting).session, String(session + 1), way);
    assert(node.sent("acquire").at(-1).waitMs < 300_000, `${way}: the wait began anew`);
  }
});

test("a call whose wait is over when its session is gone tries the lock once more", async (t) => {
  const notFound = { code: "SESSION_NOT_FOUND", message: "no such session", definite: true };
  const { node, client } = await startQueue(t);
  const responses = [notFound, { code: "HELD", message: "held", definite: true }];
  node.handlers.acquire = () => responses.shift() ?? notFound;
  await assert.rejects(client.lock("job", { ttlMs, waitMs: 0 }), { name: "NotGranted" });
  await assert.rejects(client.lock("job", { ttlMs, waitMs: 0 }), { code: "SESSION_OVER" });
  assert.equal(node.sent("acquire").length, 4);
});

test("a waiter whose session an operator ends does not queue again", async (t) => {
  const { node, client, queued } = await startQueue(t);
  const waiting = client.elect("primary", { ttlMs });
  await queued();
  node.push({ sessionEnded: { session, reason: "END_ENDED", message: "ended by an operator" } });
  await assert.rejects(waiting, { name: "ConchError", code: "SESSION_OVER", message: /operator/ });
});

test("a claim is sent again if its session has ended before the response", async (t) => {
  const { node, logged, client } = await startQueue(t);
  const ended = { code: "SESSION_NOT_FOUND", message: "the session that this request opened has ended", definite: true };
  node.handlers.acquire = grant;
  node.handlers.openSession = (body) => (body.createdUnixMs ? ended : { session });
  assert.equal(await client.lock("primary", (lock) => lock.token), token);
  // chaos/procs/client.mjs recognizes a repeated request by this text.
  assert.match(logged[0], /; requesting "primary" again$/);
});

test("lead campaigns again after an error from the cluster or from its function, and reports the error", async (t) => {
  const warnings = t.mock.method(process, "emitWarning", () => {});
  const responses = [{ code: "LIMIT_REACHED", message: "too many sessions", definite: true }];
  const node = await startFakeNode(t, { openSession: () => responses.shift() ?? { session } });
  let terms = 0;
  const result = await new Client(node.endpoint).lead("primary", { ttlMs: 600_000 }, () => {
    terms++;
    if (terms === 1) throw new Error("the database is away");
    return "done";
  });
  assert.equal(result, "done");
  const requests = node.sent("openSession", "closeSession").map(({ operation }) => operation);
  assert.deepEqual(requests, ["openSession", "openSession", "closeSession", "openSession", "closeSession"]);
  assert.match(warnings.mock.calls.map((call) => call.arguments[0]).join(), /too many sessions.*database is away; campaigning again/);
});

test("lead gives up if another campaign would fail in the same way", async (t) => {
  const node = await startFakeNode(t, { hello: () => ({ code: "CELL_NOT_FOUND", message: "no such cell" }), openSession() {} });
  await assert.rejects(new Client(node.endpoint).lead("primary", assert.fail), { code: "CELL_NOT_FOUND" });
});

test("an abort stops the function of lead, which leads until it has returned", async (t) => {
  const node = await startFakeNode(t);
  const stop = new AbortController();
  let ledUntilTheEnd = false;
  const leading = new Client(node.endpoint).lead("primary", { ttlMs, signal: stop.signal }, async (leader, signal) => {
    setImmediate(() => stop.abort());
    await once(signal, "abort");
    ledUntilTheEnd = leader.remainingMs() > 0;
  });
  await assert.rejects(leading, { name: "AbortError" });
  assert(ledUntilTheEnd);
});
