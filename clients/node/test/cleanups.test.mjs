// Releases and withdrawals outlast an outage that their callers do not wait for.

import assert from "node:assert";
import { test } from "node:test";
import { captureWarnings, granted, openClient, startFakeNode, until } from "./helpers.mjs";

const noLeader = { code: "NO_LEADER", message: "injected" };

/**
 * Starts a node whose outage begins at the method failsAt, and lasts until recover is called. Afterwards, OpenSession finds the given
 * session. recover returns the requests up to CloseSession.
 */
async function startOutage(t, failsAt, session = granted.session) {
  const outage = { began: false, ended: false };
  const nonces = new Set();
  const requests = [];
  const node = await startFakeNode(t, (method, body) => {
    if (method.startsWith("/")) return undefined;
    if (method === "OpenSession") nonces.add(body.nonceBase64);
    outage.began ||= method === failsAt;
    if (!outage.ended) return outage.began ? noLeader : granted;
    requests.push([method, body.session, body.acquire && "with its claim"].filter(Boolean).join(" "));
    return { session };
  });
  const client = openClient(node.endpoint);
  const recover = async () => {
    await until(() => !client.core.releases.size);
    outage.ended = true;
    await until(() => requests.at(-1)?.startsWith("CloseSession"));
    assert.equal(nonces.size, 1);
    return requests;
  };
  return { client, outage, recover };
}

const withdrawal = ["OpenSession", "CancelClaim 1", "CloseSession 1"];

test("releases and withdrawals are completed after an outage", async (t) => {
  captureWarnings(t);
  const withdrawsAborted = async (failsAt, ttlMs) => {
    const { client, outage, recover } = await startOutage(t, failsAt);
    const stop = new AbortController();
    const waiting = client.lock("job", { ttlMs, signal: stop.signal });
    await until(() => outage.began);
    stop.abort();
    await assert.rejects(waiting, { name: "AbortError" });
    assert.deepEqual(await recover(), withdrawal);
  };
  const withdrawsTimedOut = async () => {
    const { client, recover } = await startOutage(t, "OpenSession");
    await assert.rejects(client.lock("job", { waitMs: 1 }), { code: "NO_LEADER" });
    assert.deepEqual(await recover(), withdrawal);
  };
  const releases = async (session) => {
    const { client, recover } = await startOutage(t, "CloseSession", session);
    await client.lock("job", { ttlMs: 600_000 }, () => {});
    assert.deepEqual(await recover(), ["OpenSession", `CloseSession ${session}`]);
  };
  await Promise.all([
    withdrawsAborted("OpenSession", 10_000),
    withdrawsAborted("Acquire", 600_000),
    withdrawsTimedOut(),
    releases("1"),
    releases("7"), // a recreated cluster does not know the nonce, and another client may have the session 1
  ]);
});

test("a request that has never had a connection is not withdrawn", async (t) => {
  const methods = [];
  const node = await startFakeNode(t, (method) => methods.push(method) && granted);
  const { core, lock } = openClient(node.endpoint);
  const stop = new AbortController();
  const attempt = core.transport.attempt.bind(core.transport);
  t.mock.method(core.transport, "attempt", (...args) => {
    const response = attempt(...args);
    stop.abort(); // while the client connects
    return response;
  });
  await assert.rejects(lock("job", { signal: stop.signal }), { name: "AbortError" });
  await core.close();
  assert.deepEqual(methods, []);
});
