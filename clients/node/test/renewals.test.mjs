// Keep-alives, deadlines and credentials, on a clock that the tests move.

import { skip } from "./virtual-clock.mjs";
import assert from "node:assert";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Client } from "../conch.mjs";
import { RetryLog } from "../src/retry-log.mjs";
import { session, startFakeNode } from "./fake-node.mjs";
import { captureWarnings, times, until } from "./helpers.mjs";

const ttlMs = 600_000;

async function startHolder(t, handlers, options) {
  const warnings = captureWarnings(t);
  const node = await startFakeNode(t, handlers);
  const client = new Client(node.endpoint, options);
  const lock = await client.lock("job", { ttlMs });
  /** Lets time pass in short steps, which the client notices at once. */
  const pass = async (ms) => {
    for (let passed = 0; passed < ms; passed += 10_000) {
      skip(10_000);
      await client.get("key");
    }
  };
  t.after(() => client.close());
  return { node, client, lock, pass, warnings };
}

test("a loss after a pause of the process does not blame the cluster", async (t) => {
  for (const notice of [(lock) => lock.remainingMs(), (lock) => once(lock.signal, "abort")]) {
    const { lock, client } = await startHolder(t);
    skip(ttlMs);
    await Promise.all([notice(lock), client.get("key")]);
    assert.match(lock.signal.reason.message, /this process was paused or its event loop was blocked/);
    await client.close();
  }
});

test("a keep-alive on a new connection counts only once the connection has shown the claim", async (t) => {
  let attach;
  const { node, client, lock, pass } = await startHolder(t, { attachSession: () => new Promise((resolve) => (attach = resolve)) });
  await pass(100_000);
  const before = lock.remainingMs();
  node.cut();
  await until(() => attach && node.sent("keepAlive").length);
  await client.get("key");
  assert(lock.remainingMs() <= before);
  attach(node.defaults.attachSession({ session }));
  await until(() => lock.remainingMs() > before);
  await lock.release();
});

test("a keep-alive that a node has lost is repeated before the next one is due", async (t) => {
  const { node, lock, pass } = await startHolder(t, { keepAlive() {} });
  await pass(ttlMs / 3);
  const sent = node.sent("keepAlive").length;
  node.handlers = node.defaults;
  await pass(ttlMs / 6 + 10_000);
  // Without the repetition, less than 0.4 of the TTL would remain.
  assert(sent > 0 && lock.remainingMs() > 0.6 * ttlMs, `${lock.remainingMs()} ms remain after ${sent} lost keep-alives`);
  await lock.release();
});

test("an exception in the engine costs a connection, and no lock", async (t) => {
  const { node, lock, pass, warnings } = await startHolder(t);
  node.streams[0].push({ claim: { session } }); // it has neither a grant nor an error
  await until(() => node.sent("attachSession").length);
  await pass(ttlMs);
  await lock.release();
  assert.match(warnings().join(), /reconnecting after an error in the client, which is a bug: TypeError/);
});

test("a token file is read again at half of the token's lifetime, by its first path, and may be empty then", async (t) => {
  const [start, directory] = [process.cwd(), mkdtempSync(join(tmpdir(), "conch-"))];
  t.after(() => rmSync(directory, { recursive: true }));
  process.chdir(directory);
  writeFileSync("token", "conch_first");
  process.env.CONCH_CREDENTIAL_FILE = "token";
  const handlers = { hello: () => ({ life: 7, credentialExpiresInMs: 100_000 }), authenticate: () => ({ expiresInMs: 100_000 }) };
  const { node, lock, pass, warnings } = await startHolder(t, handlers);
  delete process.env.CONCH_CREDENTIAL_FILE;
  process.chdir(start);
  for (const [text, want] of [
    ["", "conch_first"],
    ["conch_second", "conch_second"],
  ]) {
    writeFileSync(join(directory, "token"), text);
    await pass(60_000);
    assert.equal(node.sent("authenticate").at(-1).credential, want);
  }
  rmSync(join(directory, "token"));
  node.cut();
  await lock.put("key", "value");
  assert.deepEqual([node.sent("hello").at(-1).credential, warnings()], ["conch_second", []]);
  await lock.release();
});

test("a token that the program replaces in the options reaches a held lock", async (t) => {
  const options = { token: "first" };
  const { node, lock, pass } = await startHolder(t, {}, options);
  options.token = "second";
  node.handlers.keepAlive = (body, stream) => stream.hello.credential === "second" && node.defaults.keepAlive(body, stream);
  await pass(ttlMs);
  await lock.release();
});

test("a holder warns of a token that is not renewed, and its loss names the rejection", async (t) => {
  const end = 1000 * process.uptime() + 100_000;
  const leftMs = () => Math.max(1, Math.round(end - 1000 * process.uptime()));
  const handlers = { hello: () => ({ credentialExpiresInMs: leftMs() }), authenticate: () => ({ expiresInMs: leftMs() }) };
  const { node, client, lock, pass, warnings } = await startHolder(t, handlers, { token: "short" });
  await pass(60_000);
  assert.deepEqual(warnings(), []);
  await pass(30_000);
  await until(() => warnings().length);
  assert.match(warnings()[0], /^the credential expires in \d+ s: renew it, or "job" will be lost$/);
  node.handlers.hello = () => ({ code: "UNAUTHENTICATED", message: "the token has expired" });
  node.cut();
  await until(() => client.get("key").then(() => false, (error) => error.code === "UNAUTHENTICATED"));
  while (lock.remainingMs()) {
    skip(10_000);
    await assert.rejects(client.get("key"), { code: "UNAUTHENTICATED" });
  }
  assert.match(lock.signal.reason.message, /the cluster rejects the credential: the token has expired/);
});

test("a lasting cause is repeated at a low rate", () => {
  let second = 0;
  const reportedAt = [];
  const log = new RetryLog(() => reportedAt.push(second));
  for (; second < 70; second += 7) {
    log.warn("job", "name", new Error(second < 60 ? "first" : "second"), "retrying");
    skip(7_000);
  }
  assert.deepEqual(reportedAt, [0, 35, 63]);
});

test("a grant is handed over although no response leaves half of the TTL", async (t) => {
  const node = await startFakeNode(t);
  node.handlers.acquire = (body) => skip(ttlMs / 2) ?? node.defaults.acquire(body);
  node.handlers.keepAlive = ({ sessions: [{ number }] }, stream) => {
    const delayMs = node.sent("keepAlive").length < 10 ? 0.45 * ttlMs : 0;
    stream.push({ alive: { sessions: [{ session, number: number - delayMs }] } });
  };
  const renewals = await new Client(node.endpoint).lock("job", { ttlMs }, () => node.sent("keepAlive").length);
  assert(renewals < 10, `the grant was handed over after ${renewals} keep-alives, want fewer than 10`);
});

test("at most 1,000 requests without a response are withdrawn after an outage", async (t) => {
  const node = await startFakeNode(t, { openSession: () => ({ code: "UNKNOWN_OUTCOME", message: "the leader is gone" }) });
  const client = new Client(node.endpoint);
  let failures = 0;
  times(1_010, () => client.lock("job", { waitMs: 0 }).catch(() => failures++));
  await until(() => new Set(node.sent("openSession").map(({ nonce }) => String(nonce))).size === 1_010);
  while (failures < 1_010) {
    skip(500); // a longer step would count as a pause of the process, which restarts the timeouts
    await client.get("key");
  }
  node.handlers = node.defaults;
  await until(() => node.sent("closeSession").length >= 1_000);
  await client.close();
  assert.equal(new Set(node.sent("closeSession").map((request) => request.session)).size, 1_000);
});
