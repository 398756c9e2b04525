import assert from "node:assert";
import { once } from "node:events";
import { test } from "node:test";
import { Client } from "../../src/index.mjs";
import { granted, startFakeNode, until } from "../helpers.mjs";

const noLeader = { code: "NO_LEADER", message: "the cluster has no leader" };

/**
 * Starts a node at which the first session waits, and then loses its quorum until the client has tried twice to withdraw.
 * Later sessions are granted. decided lists the writes that the node has accepted.
 */
async function startNodeWithOutage(t, withdrawalsToRecover = 2) {
  const decided = [];
  let withdrawals = 0;
  let last = "";
  const node = await startFakeNode(t, (method, body) => {
    if (method === "CancelClaim" && last !== method) withdrawals++;
    last = method;
    if (decided.length && withdrawals < withdrawalsToRecover) return noLeader;
    if (method === "KeepAlive") return { alive: body.sessions };
    if (method === "ShowSession") return { session: { locks: ["primary"], elections: ["primary"] } };
    if (method.startsWith("/")) return undefined;
    decided.push(method);
    return decided.length === 1
      ? { session: "1", acquire: {}, campaign: {} }
      : { ...granted, session: "2", acquire: granted, campaign: granted };
  });
  const logged = [];
  const logger = { info: (message) => logged.push(message), warn() {} };
  return { client: new Client(node.endpoint, { logger }), logged, decided, withdrawals: () => withdrawals };
}

test("without a timeout, a waiter outlasts an outage, and withdraws its old request first", async (t) => {
  const play = async (method) => {
    const { client, logged, decided } = await startNodeWithOutage(t);
    const claim = await client[method]("primary", { ttlMs: 2000 });
    assert.equal(claim.session, "2");
    assert.equal(decided[1], "CancelClaim");
    // chaos/procs/client.mjs recognizes a repeated request by this text.
    assert.match(logged.join("\n"), /requesting "primary" again when the cluster is back$/m);
    await client.close();
  };
  const withTimeout = async () => {
    const { client } = await startNodeWithOutage(t);
    await assert.rejects(client.elect("primary", { ttlMs: 2000, waitMs: 600_000 }), { name: "Lost", code: "SESSION_OVER" });
  };
  const aborted = async () => {
    const warnings = t.mock.method(process, "emitWarning", () => {});
    const { client, withdrawals } = await startNodeWithOutage(t, Infinity);
    const stop = new AbortController();
    const standby = client.elect("primary", { ttlMs: 2000, signal: stop.signal });
    await until(withdrawals);
    stop.abort();
    await assert.rejects(standby, { name: "AbortError" });
    await until(() => warnings.mock.calls.some((call) => /primary may stay held/.test(call.arguments[0])));
  };
  await Promise.all([play("elect"), play("lock"), withTimeout(), aborted()]);
});

test("a claim is sent again if its session has ended before the response", async (t) => {
  const ended = { code: "SESSION_NOT_FOUND", message: "the session that this request opened has ended" };
  const node = await startFakeNode(t, (method, body) => {
    if (method.startsWith("/")) return undefined;
    return body.createdUnixMs ? ended : granted;
  });
  const info = t.mock.fn();
  const client = new Client(node.endpoint, { logger: { info, warn() {} } });
  assert.equal(await client.lock("primary", (lock) => lock.token), 1);
  // chaos/procs/client.mjs recognizes a repeated request by this text.
  assert.match(info.mock.calls[0].arguments[0], /; requesting "primary" again$/);
});

test("a waiter whose session an operator ends does not queue again", async (t) => {
  const ended = { code: "SESSION_NOT_FOUND", message: "no such session" };
  const node = await startFakeNode(t, (method) => (method === "OpenSession" ? granted : ended));
  await assert.rejects(new Client(node.endpoint).elect("primary", { ttlMs: 600_000 }), { code: "SESSION_NOT_FOUND" });
});

test("lead campaigns again after an error from the cluster or from its function, and reports the error", async (t) => {
  const warnings = t.mock.method(process, "emitWarning", () => {});
  const requests = [];
  const node = await startFakeNode(t, (method) => {
    if (["OpenSession", "CloseSession"].includes(method)) requests.push(method);
    return requests.length === 1 ? { code: "LIMIT_REACHED", message: "too many sessions" } : granted;
  });
  let terms = 0;
  const result = await new Client(node.endpoint).lead("primary", { ttlMs: 600_000 }, () => {
    terms++;
    if (terms === 1) throw new Error("the database is away");
    return "done";
  });
  assert.equal(result, "done");
  assert.deepEqual(requests, ["OpenSession", "OpenSession", "CloseSession", "OpenSession", "CloseSession"]);
  assert.match(warnings.mock.calls.map((call) => call.arguments[0]).join(), /too many sessions.*database is away; campaigning again/);
});

test("lead gives up if another campaign would fail in the same way", async (t) => {
  const node = await startFakeNode(t, () => ({ code: "CELL_NOT_FOUND", message: "no such cell" }));
  await assert.rejects(new Client(node.endpoint).lead("primary", assert.fail), { code: "CELL_NOT_FOUND" });
});

test("an abort stops the function of lead, which leads until it has returned", async (t) => {
  const node = await startFakeNode(t, (method) => (method.startsWith("/") ? undefined : granted));
  const stop = new AbortController();
  let ledUntilTheEnd = false;
  const leading = new Client(node.endpoint).lead("primary", { signal: stop.signal }, async (leader, signal) => {
    setImmediate(() => stop.abort());
    await once(signal, "abort");
    ledUntilTheEnd = leader.remainingMs() > 0;
  });
  await assert.rejects(leading, { name: "AbortError" });
  assert(ledUntilTheEnd);
});
