// The rules against overlaps, with the default times.

import assert from "node:assert";
import { describe, test } from "node:test";
import { session, startFakeNode } from "../fake-node.mjs";
import { runProgram } from "../helpers.mjs";

/** Returns a node, and a function that gives the time from the first OpenSession to the first request of an operation. */
async function startTimingNode(t, operation) {
  const node = await startFakeNode(t);
  const times = {};
  for (const name of ["openSession", operation]) {
    node.handlers[name] = (body, stream) => {
      times[name] ??= performance.now();
      return node.defaults[name]?.(body, stream) ?? {};
    };
  }
  return { node, elapsedMs: () => times[operation] - times.openSession };
}

describe("with default settings", { concurrency: true }, () => {
  const blockWhileGranted = (ms) => `
    await client.get("key");
    const waiting = client.lock("job", (lock) => console.log(lock.session, String(lock.remainingMs() > 5_000)));
    await null;
    block(${ms});
    await waiting;`;

  test("a grant outlasts an event loop that is blocked for 12 s", async (t) => {
    const node = await startFakeNode(t);
    assert.equal((await runProgram(node, blockWhileGranted(12_000))).stdout, `${session} true\n`);
  });

  test("a grant is given back after 15 s, and requested again when the program wakes up", async (t) => {
    const { node, elapsedMs } = await startTimingNode(t, "cancelClaim");
    assert.equal((await runProgram(node, blockWhileGranted(18_000))).stdout, `${session + 1} true\n`);
    assert(elapsedMs() >= 15_000 && elapsedMs() < 17_000, `the grant was cancelled after ${elapsedMs()} ms, want 15 s`);
  });

  const cancelled = 'await client.lock("job", () => AbortSignal.abort().throwIfAborted()).catch(() => {});';
  const exits = {
    "an exit beside a child": [`child_process.spawn("cat"); ${cancelled} process.exit();`, []],
    "the end of a program without a worker": [cancelled, ["--permission", "--allow-fs-read=*", "--allow-net"]],
  };
  for (const [name, [program, flags]] of Object.entries(exits)) {
    test(`${name} releases a cancelled lock after its lock delay`, async (t) => {
      const { node, elapsedMs } = await startTimingNode(t, "closeSession");
      await runProgram(node, program, { flags });
      assert(elapsedMs() >= 5_500 && elapsedMs() < 7_500, `the lock was released after ${elapsedMs()} ms, want 5.5 s`);
    });
  }
});
