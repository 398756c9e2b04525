// Cancelled work gets the lock delay to stop, whatever has cancelled it. rules.test.mjs has the cases of a loss.

import assert from "node:assert";
import { exec, execSync } from "node:child_process";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Client } from "../conch.mjs";
import { startFakeNode } from "./fake-node.mjs";
import { runProgram } from "./helpers.mjs";

const forever = { ttlMs: 600_000, lockDelayMs: 600_000 };
const fail = () => Promise.reject(new Error("a library has wrapped the abort"));

/** Returns a node, a client, and a function that lists the names that the client has released so far. */
async function start(t) {
  const node = await startFakeNode(t, { planRun: ({ ended }) => (ended ? { action: "DONE" } : { action: "RUN", run: {} }) });
  const client = new Client(node.endpoint, { logger: { info() {}, warn() {} } });
  const released = () => client.get("key").then(() => node.sent("release", "resign").map(({ name }) => name));
  return { node, client, released };
}

describe("after the caller's signal has aborted", { concurrency: true }, () => {
  const calls = {
    lock: (client, options, work) => client.lock("job", options, work),
    elect: (client, options, work) => client.elect("job", options, work),
    lead: (client, options, work) => client.lead("job", options, work),
    once: (client, options, work) => client.once("job", { ...options, everyMs: 3_600_000 }, work),
  };
  for (const [name, call] of Object.entries(calls)) {
    test(`an exception in ${name} reaches the caller before the release, and a return releases at once`, async (t) => {
      for (const [finish, wanted] of [[fail, []], [() => {}, ["job"]]]) {
        const { client, released } = await start(t);
        const stop = new AbortController();
        await call(client, { ...forever, signal: stop.signal }, () => stop.abort("shutdown") ?? finish()).catch(() => {});
        assert.deepEqual(await released(), wanted);
      }
    });
  }

  test("await using delays the release, unless the block has released the lock", async (t) => {
    const { client, released } = await start(t);
    const stop = new AbortController();
    {
      await using explicit = await client.lock("explicit", { ...forever, signal: stop.signal });
      await using _implicit = await client.lock("implicit", { ...forever, signal: stop.signal });
      stop.abort();
      await explicit.release();
    }
    assert.deepEqual(await released(), ["explicit"]);
  });

  test("the locks inside and around the cancelled lock are delayed too", async (t) => {
    const { client, released } = await start(t);
    const stop = new AbortController();
    const inner = (middle) => client.lock("inner", { ...forever, under: [middle] }, () => stop.abort("shutdown") ?? fail());
    await assert.rejects(client.lock("outer", forever, () => client.lock("middle", { ...forever, signal: stop.signal }, inner)));
    assert.deepEqual(await released(), []);
  });

  test("the delay counts from the abort", async (t) => {
    const { node, client } = await start(t);
    const stop = new AbortController();
    const work = async () => {
      stop.abort();
      await sleep(150);
      stop.signal.throwIfAborted();
    };
    await assert.rejects(client.lock("job", { ...forever, lockDelayMs: 100, signal: stop.signal }, work));
    assert.equal(node.sent("release").length, 1);
  });
});

test("the abort of a signal that only the work has got delays the release, and another error does not", async (t) => {
  const { client, released } = await start(t);
  const works = {
    aborted: () => sleep(600_000, undefined, { signal: AbortSignal.abort() }),
    "timed out": () => Promise.reject(new Error("wrapped", { cause: new DOMException("too slow", "TimeoutError") })),
    failed: fail,
  };
  for (const [name, work] of Object.entries(works)) await assert.rejects(client.lock(name, forever, work));
  assert.deepEqual(await released(), ["failed"]);
});

test("a command that its timeout has killed delays the release, and a command that fails does not", async (t) => {
  const { client, released } = await start(t);
  const works = {
    killed: () => promisify(exec)("exec sleep 600", { timeout: 1 }),
    "killed synchronously": () => execSync("exec sleep 600", { timeout: 1 }),
    failed: () => promisify(exec)("false"),
  };
  for (const [name, work] of Object.entries(works)) await assert.rejects(client.lock(name, forever, work));
  assert.deepEqual(await released(), ["failed"]);
});

test("close waits for the lock delay of a function that it has cancelled", async (t) => {
  const { node, client } = await start(t);
  const lockDelayMs = 300;
  let closedAt, closing;
  const work = () => {
    closedAt = performance.now();
    closing = client.close();
    return fail();
  };
  await assert.rejects(client.lock("job", { ...forever, lockDelayMs }, work), { code: "CLOSED" });
  await closing;
  assert.equal(node.sent("release").length, 1);
  assert(performance.now() - closedAt >= lockDelayMs, `close returned after ${performance.now() - closedAt} ms`);
});

describe("an exit during the lock delay", { concurrency: true }, () => {
  const child = 'child_process.spawn("cat", { stdio: ["pipe", "ignore", "ignore"] })'; // ends with its parent
  const killedChild = 'new Promise((resolve) => child_process.exec("cat", { signal: AbortSignal.abort() }, () => {}).on("exit", resolve))';
  const thread = 'new worker_threads.Worker("setInterval(() => {}, 1000)", { eval: true })';
  const cases = {
    "releases at once if the program ends by itself": { end: "", releases: 1 },
    "releases at once if no work is left": { releases: 1 },
    "releases at once if the child has ended": { during: 'await events.once(child_process.spawn("true"), "exit")', releases: 1 },
    "keeps the lock for a child": { during: child, releases: 0 },
    "keeps the lock for the commands of a killed shell": { during: `await ${killedChild}`, releases: 0 },
    "keeps the lock after a timeout of execSync": { during: 'child_process.execSync("exec sleep 600", { timeout: 1 })', releases: 0 },
    "keeps the lock for an unreferenced child": { during: `${child}.unref()`, releases: 0 },
    "keeps the lock for an older child": { before: child, releases: 0 },
    "keeps the lock for a thread": { during: `${thread}.unref()`, releases: 0 },
    "keeps the lock for an older thread": { before: `${thread}.on("message", () => {})`, releases: 0 },
  };
  for (const [name, { before = "", during = "", end = "process.exit()", releases }] of Object.entries(cases)) {
    test(name, async (t) => {
      const node = await startFakeNode(t);
      const program = `
        ${before};
        const work = async () => { ${during}; AbortSignal.abort().throwIfAborted(); };
        await client.lock("job", ${JSON.stringify(forever)}, work).catch(() => {});
        ${end};`;
      await runProgram(node, program);
      assert.equal(node.sent("release").length, releases);
    });
  }
});
