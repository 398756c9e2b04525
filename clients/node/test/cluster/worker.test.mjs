// What the worker thread is for.

import assert from "node:assert";
import { execFile, execFileSync, spawn } from "node:child_process";
import { performance } from "node:perf_hooks";
import { test } from "node:test";
import { promisify } from "node:util";
import * as conch from "../../conch.mjs";
import { captureWarnings, times } from "../helpers.mjs";

const shortLock = { ttlMs: 2_000, lockDelayMs: 0 };
const waitForLock = (name) => execFileSync(process.env.CONCH, ["lock", name, "--wait", "3s", "--", "true"], { stdio: "ignore" });

test("a lock outlasts an event loop that is blocked for longer than the TTL", async () => {
  await conch.lock("worker/blocked", shortLock, (lock) => assert.throws(() => waitForLock(lock.name), { status: 75 }));
});

test("check sees a break although the event loop never turns", async (t) => {
  captureWarnings(t);
  const spin = (lock) => {
    spawn(process.env.CONCH, ["locks", "break", lock.name, "--token", String(lock.token), "--reason", "test"]);
    for (;;) lock.check();
  };
  await assert.rejects(conch.lock("worker/busy", spin), { name: "Lost", code: "CLAIM_BROKEN" });
});

test("a lock outlasts a test that freezes the clock", async (t) => {
  await conch.lock("worker/frozen", shortLock, async (lock) => {
    t.mock.method(Date, "now", () => 0);
    Object.defineProperty(performance, "now", { value: () => 0, configurable: true }); // Node.js 18 does not allow an assignment.
    assert.throws(() => waitForLock(lock.name), { status: 75 });
    lock.check();
    t.mock.restoreAll();
    delete performance.now;
    await lock.put(lock.name, "still held");
  });
});

test("many clients, locks and watches need few file descriptors, and the program exits by itself", async () => {
  const program = `
    import { Client } from ${JSON.stringify(new URL("../../conch.mjs", import.meta.url))};
    const times = ${times};
    const leaders = await times(300, (i) => new Client().elect("worker/" + i, { ttlMs: 600_000 }));
    const watches = leaders.map(() => new Client().watch("worker/key"));
    await times(300, (i) => watches[i].next());
    const [changes] = await Promise.all([times(300, (i) => watches[i].next()), leaders[0].put("worker/key", "changed")]);
    console.log(changes.every(({ value }) => value === "changed"));`;
  const shell = ["-c", 'ulimit -n 128 && exec "$0" --input-type=module -e "$1"', process.execPath, program];
  assert.equal((await promisify(execFile)("sh", shell)).stdout, "true\n");
});
