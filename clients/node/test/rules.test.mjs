// The rules that all clients share, from docs/semantics.md.

import assert from "node:assert";
import { once } from "node:events";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../conch.mjs";
import { Watchdog, watchdogIntervalMs } from "../src/engine/watchdog.mjs";
import { grant, session, startFakeNode, token } from "./fake-node.mjs";
import { runProgram, until } from "./helpers.mjs";

const ttlMs = 600_000;
const broken = { code: "CLAIM_BROKEN", message: "broken by an operator" };

/** Returns a node that queues the claims for the name busy, and a client with the records of its logger. */
async function start(t, handlers = {}) {
  const claim = (body) => ((body.name ?? body.items[0].name) === "busy" ? { position: 1 } : grant(body));
  const node = await startFakeNode(t, { acquire: claim, campaign: claim, ...handlers });
  const logged = [];
  const logger = { info: (message) => logged.push(`info ${message}`), warn: (message) => logged.push(`warn ${message}`) };
  const client = new Client(node.endpoint, { logger });
  const lose = async (lock) => {
    node.push({ claim: { session: Number(lock.session), error: broken } });
    await once(lock.signal, "abort");
  };
  return { node, client, logged, lose };
}

describe("an inner wait", { concurrency: true }, () => {
  test("ends with the loss of an enclosing lock or leadership", async (t) => {
    for (const method of ["lock", "elect"]) {
      const { node, client, lose } = await start(t);
      const outer = await client[method]("outer", { ttlMs });
      const lockInner = () => client.lock("busy", { ttlMs, under: [outer] }, assert.fail).catch((error) => error);
      const waiting = lockInner();
      await until(() => node.sent("acquire").some(({ items }) => items[0].name === "busy"));
      await lose(outer);
      assert.equal(await waiting, outer.signal.reason);
      assert.equal(await lockInner(), outer.signal.reason);
      await until(() => node.sent("cancelClaim").length === 1);
    }
  });

  test("outlasts the release of an enclosing lock", async (t) => {
    const { node, client } = await start(t);
    const outer = await client.lock("outer", { ttlMs });
    const waiting = client.lock("busy", { ttlMs, under: [outer] }, () => "worked");
    await until(() => node.sent("acquire").length === 2);
    await outer.release();
    node.push({ claim: { session: session + 1, granted: { token: token + 1 } } });
    assert.equal(await waiting, "worked");
  });
});

describe("after a loss", { concurrency: true }, () => {
  const lockDelayMs = 1_000;
  const options = { ttlMs, lockDelayMs };
  const plan = { action: "RUN", run: {} };
  const calls = {
    lock: (client, work) => client.lock("job", options, work),
    lead: (client, work) => client.lead("job", options, work),
    once: (client, work) => client.once("job", { ...options, everyMs: 3_600_000 }, work),
    async "await using"(client, work) {
      const lock = await client.lock("job", options);
      await work(lock).finally(() => lock[Symbol.asyncDispose]());
    },
  };
  for (const [name, call] of Object.entries(calls)) {
    test(`an exception in ${name} confirms the stop after the lock delay, although the client is closed`, async (t) => {
      const { node, client, lose } = await start(t, { planRun: () => plan });
      let lostAt;
      const work = async (lock) => {
        node.handlers.openSession = () => ({ code: "INVALID_ARGUMENT", message: "ends lead", definite: true });
        lostAt = performance.now();
        await lose(lock);
        throw new Error("aborted");
      };
      await assert.rejects(call(client, work), name === "lead" ? /ends lead/ : { name: "Lost" });
      const confirmed = until(() => node.sent("release", "resign", "closeSession").length).then(() => performance.now() - lostAt);
      await client.close();
      assert((await confirmed) >= lockDelayMs, `the stop was confirmed after ${await confirmed} ms`);
    });
  }

  const fail = () => Promise.reject(new Error("aborted"));
  const innerCalls = {
    "under the lost lock": (client, outer, work) => client.lock("inner", { ...options, under: [outer] }, () => work().then(fail)),
    "with its signal": (client, { signal }, work) => client.lock("inner", { ...options, signal }, () => work().then(fail)),
    "that its signal aborts": (client, { signal }, work) => client.lock("inner", options, () => work().then(() => sleep(1, 0, { signal }))),
    "of lead": (client, { signal }, work) => client.lead("inner", { ...options, signal }, () => work().then(fail)),
    "of once": (client, { signal }, work) => client.once("inner", { ...options, signal, everyMs: 3_600_000 }, () => work().then(fail)),
    async "of await using"(client, outer, work) {
      const lock = await client.lock("inner", { ...options, under: [outer] });
      await work().then(fail).finally(() => lock[Symbol.asyncDispose]());
    },
  };
  for (const [name, call] of Object.entries(innerCalls)) {
    test(`an exception releases an inner lock ${name} after the lock delay`, async (t) => {
      const { node, client, lose } = await start(t, { planRun: () => plan });
      const outer = await client.lock("outer", { ttlMs });
      let lostAt;
      const work = () => {
        lostAt = performance.now();
        node.handlers.planRun = () => ({ action: "SKIP" });
        return lose(outer);
      };
      const released = until(() => node.sent("release", "resign", "closeSession").length).then(() => performance.now() - lostAt);
      await assert.rejects(call(client, outer, work));
      assert((await released) >= lockDelayMs, `the inner lock was released after ${await released} ms`);
    });
  }

  const outerEnds = {
    "the inner loss": { nest: (lockInner) => lockInner({}), isDelayed: true },
    "another error": { nest: (lockInner, outer) => lockInner({ under: [outer] }).catch(fail), isDelayed: true },
    "the error of await using": {
      nest: (lockInner) => lockInner({}).catch((error) => Promise.reject(Object.assign(new Error(), { name: "SuppressedError", error }))),
      isDelayed: true,
    },
    "a return": { nest: (lockInner, outer) => lockInner({ under: [outer] }).catch(() => {}), isDelayed: false },
    "an error without a loss": { nest: fail, isDelayed: false },
  };
  for (const [name, { nest, isDelayed }] of Object.entries(outerEnds)) {
    test(`an outer lock or leadership that ends with ${name} is released ${isDelayed ? "later" : "at once"}`, async (t) => {
      for (const method of ["lock", "lead"]) {
        const { node, client, lose } = await start(t);
        const work = (lock) => lose(lock).then(fail);
        const lockInner = (nesting) => client.lock("inner", { ttlMs, lockDelayMs: ttlMs, ...nesting }, work);
        const stop = new AbortController();
        const runOuter = (outer) => nest(lockInner, outer).finally(() => setImmediate(() => stop.abort())); // ends lead, not the work
        await client[method]("outer", { ttlMs, lockDelayMs: ttlMs, signal: stop.signal }, runOuter).catch(() => {});
        await client.get("key");
        assert.deepEqual(node.sent("release", "resign").map((request) => request.name), isDelayed ? [] : ["outer"], method);
      }
    });
  }

  test("close waits for the lock delay of a lost lock without a function, and releases the others at once", async (t) => {
    const { node, client, lose } = await start(t);
    const [lost, held] = await Promise.all([client.lock("lost", options), client.lock("held", { ttlMs, lockDelayMs: ttlMs })]);
    const lostAt = performance.now();
    await lose(lost);
    await client.close();
    assert.deepEqual(node.sent("release").map(({ name }) => name).sort(), [held.name, lost.name]);
    assert(performance.now() - lostAt >= lockDelayMs, `close returned after ${performance.now() - lostAt} ms`);
  });

  test("the caller gets its error at once, and only a return or a release confirms at once", async (t) => {
    const works = [
      [(lock) => lock.check(), 0],
      [() => {}, 1],
      [(lock) => lock.release().finally(() => lock.check()), 1],
    ];
    for (const [finish, confirmations] of works) {
      const { node, client, lose } = await start(t);
      const work = (lock) => lose(lock).then(() => finish(lock));
      await assert.rejects(client.lock("job", { ttlMs, lockDelayMs: ttlMs }, work), { name: "Lost" });
      await client.get("key");
      assert.equal(node.sent("release").length, confirmations, String(finish));
    }
  });
});

describe("a blocked event loop", { concurrency: true }, () => {
  const renewalsOf = (node, id) => node.sent("keepAlive").filter(({ sessions }) => sessions.some((each) => each.session === id)).length;

  test("keeps a grant whose function has begun", async (t) => {
    const { node } = await start(t);
    await runProgram(node, 'await client.lock("job", { ttlMs: 4_000 }, () => block(4_000));');
    assert(renewalsOf(node, session) >= 2);
  });

  test("causes one warning after a minute, if a lock is held", () => {
    const warnings = [];
    const watchdog = new Watchdog(() => {}, (message) => warnings.push(message));
    const pass = (ms, name) => Array.from({ length: ms / watchdogIntervalMs }, () => watchdog.tick(name));
    pass(600_000, undefined);
    pass(60_000, "job");
    watchdog.onPong();
    pass(60_000, "job");
    assert.deepEqual(warnings, []);
    pass(600_000, "job");
    assert.equal(warnings.length, 1);
    assert.match(warnings[0], /blocked for 60 s.* holds "job"/);
  });
});

test("an exit withdraws waiting requests and completes releases, but leaves held locks to expire", async (t) => {
  for (const end of ["process.exit(1)", 'throw new Error("fails")']) {
    const { node } = await start(t);
    const program = `
      await client.lock("held", { ttlMs: ${ttlMs} });
      const released = await client.lock("released", { ttlMs: ${ttlMs} });
      client.lock("busy");
      await client.get("key");
      setImmediate(() => { released.release(); ${end}; });`;
    await assert.rejects(runProgram(node, program), { code: 1 });
    const sessionsOf = (operation) => node.sent(operation).map((request) => request.session - session);
    assert.deepEqual([sessionsOf("cancelClaim"), sessionsOf("closeSession").sort()], [[2], [1, 2]]);
  }
});

test("a candidate logs its standby with the leader's host, and its election", async (t) => {
  const { node, client, logged } = await start(t, { showElection: () => ({ election: { leader: { labels: { host: "web-1" } } } }) });
  const leading = client.lead("busy", { ttlMs }, () => {});
  await until(() => logged.length);
  node.push({ claim: { session, leads: grant() } });
  await leading;
  const wanted = ["standby; the leader is on web-1", `elected with token ${token}`];
  assert.deepEqual(logged, wanted.map((text) => `info conch: election "busy": ${text}`));
});

test("a caller that never had the lock does not get Lost", async (t) => {
  const { node, client } = await start(t, { acquire: () => ({ token, atMostMs: 1 }) });
  await assert.rejects(client.lock("job", { ttlMs, atMostMs: 1 }, assert.fail), { name: "ConchError", code: "CLAIM_EXPIRED" });
  assert.equal(node.sent("cancelClaim").length, 1);
});

describe("beside a holder of the other kind", { concurrency: true }, () => {
  const leaderToken = token + 100;
  const conflicting = () => ({ token, conflictToken: leaderToken });

  test("a lock fails, unless its process leads or runs under the leader", async (t) => {
    const { node, client } = await start(t, { acquire: conflicting, campaign: () => ({ token: leaderToken }) });
    const rejection = { name: "ConchError", code: "INVALID_ARGUMENT", message: /election of this name has a leader.*rename the lock/ };
    await assert.rejects(client.lock("outbox", { ttlMs }, assert.fail), rejection);
    assert.equal(node.sent("cancelClaim").length, 1);
    await client.elect("outbox", { ttlMs }, () => new Client(node.endpoint).lock("outbox", { ttlMs }, () => {}));
    for (const env of [{ CONCH_TOKEN: String(leaderToken) }, { CONCH_TOKEN: "5", CONCH_UNDER: `1 0a0b0c0d ${leaderToken} 5` }]) {
      await runProgram(node, 'await client.lock("outbox", () => {});', { env });
    }
  });

  test("a candidate and a job only warn", async (t) => {
    const other = () => ({ token, conflictToken: leaderToken + 1 });
    const { client, logged } = await start(t, { acquire: other, campaign: other, planRun: () => ({ action: "RUN", run: {} }) });
    assert.equal(await client.lead("outbox", { ttlMs }, () => "led"), "led");
    assert((await client.once("outbox", { ttlMs, everyMs: 3_600_000 }, () => {})).ran);
    assert.equal(logged.filter((record) => /^warn .*rename the lock/.test(record)).length, 2);
  });
});
