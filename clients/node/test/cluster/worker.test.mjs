// What the worker thread is for.

import assert from "node:assert";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { promisify } from "node:util";
import * as conch from "../../conch.mjs";
import { captureWarnings, times } from "../helpers.mjs";

const shortLock = { ttlMs: 2_000, lockDelayMs: 0 };
const clientUrl = JSON.stringify(new URL("../../conch.mjs", import.meta.url));
const runModule = (program, ...flags) => promisify(execFile)(process.execPath, [...flags, "--input-type=module", "-e", program]);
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

test("a lock outlasts fake timers that were installed before the import", async () => {
  const program = `
    const { execFileSync } = await import("node:child_process");
    const { performance } = await import("node:perf_hooks");
    let fakeMs = 0;
    Date.now = () => fakeMs;
    process.hrtime = () => [fakeMs / 1000, 0];
    Object.defineProperty(performance, "now", { value: () => fakeMs });
    const conch = await import(${clientUrl});
    await conch.lock("worker/frozen", ${JSON.stringify(shortLock)}, async (lock) => {
      try {
        execFileSync(process.env.CONCH, ["lock", lock.name, "--wait", "3s", "--", "true"], { stdio: "ignore" });
      } catch (error) {
        console.log(error.status);
      }
      fakeMs += 3_600_000;
      await lock.put(lock.name, "still held");
    });`;
  assert.equal((await runModule(program)).stdout, "75\n");
});

test("a holder that was stopped names that as the cause of its loss", async () => {
  const program = `
    import * as conch from ${clientUrl};
    const pause = () => {
      console.log("held");
      process.kill(process.pid, "SIGSTOP");
    };
    await conch.lock("worker/stopped", ${JSON.stringify(shortLock)}, pause).catch((error) => console.log(error.message));`;
  const running = runModule(program);
  await once(running.child.stdout, "data");
  await conch.lock("worker/stopped", () => running.child.kill("SIGCONT"));
  assert.match((await running).stdout, /^held\nworker\/stopped: this process was paused( for \S+ s)?, so it sent no keep-alive/);
});

const permissionFlag = ["--permission", "--experimental-permission"].find((flag) => process.allowedNodeEnvironmentFlags.has(flag));

test("a program that may not start workers keeps its lock, and exits by itself", { skip: !permissionFlag }, async () => {
  const program = `
    import * as conch from ${clientUrl};
    const lock = await conch.lock("worker/forbidden", ${JSON.stringify(shortLock)});
    await conch.lock(lock.name, { waitMs: 3_000 }).catch((error) => console.log(error.code));
    lock.check();
    console.log(process.permission.has("worker"));`;
  const allowed = ["--allow-fs-read=*", ...["--allow-net"].filter((flag) => process.allowedNodeEnvironmentFlags.has(flag))];
  assert.equal((await runModule(program, permissionFlag, ...allowed)).stdout, "WAIT_TIMED_OUT\nfalse\n");
});

test("many clients, locks and watches need few file descriptors, and the program exits by itself", async () => {
  const program = `
    import { Client } from ${clientUrl};
    const times = ${times};
    const leaders = await times(300, (i) => new Client().elect("worker/" + i, { ttlMs: 600_000 }));
    const watches = leaders.map(() => new Client().watch("worker/key"));
    await times(300, (i) => watches[i].next());
    const [changes] = await Promise.all([times(300, (i) => watches[i].next()), leaders[0].put("worker/key", "changed")]);
    console.log(changes.every(({ value }) => value === "changed"));`;
  const shell = ["-c", 'ulimit -n 128 && exec "$0" --input-type=module -e "$1"', process.execPath, program];
  assert.equal((await promisify(execFile)("sh", shell)).stdout, "true\n");
});
