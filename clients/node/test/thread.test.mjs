// A program does not notice the engine's thread.

import assert from "node:assert";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { createRequire } from "node:module";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import conch, { Client } from "../conch.mjs";
import { startFakeNode } from "./fake-node.mjs";
import { runProgram } from "./helpers.mjs";

const ttlMs = 600_000;

test("callers that work between their calls let the event loop turn, also under fake timers", async (t) => {
  const node = await startFakeNode(t);
  for (const call of ['lock.put("key", "value")', 'client.get("key")', 'client.lock("inner", () => {})']) {
    const program = `
      let [steps, longest] = [0, 0];
      setInterval(() => (steps = 0), 1).unref();
      for (const name of ["setTimeout", "setImmediate"]) globalThis[name] = timers[name] = () => {};
      const work = async (lock, index) => {
        for (let i = 0; i < 4 + index; i++) {
          block(55);
          longest = Math.max(longest, ++steps);
          lock.check();
          await ${call};
        }
      };
      await Promise.all([0, 1, 2, 3].map((i) => client.lock("shard", { ttlMs: ${ttlMs} }, (lock) => work(lock, i))));
      console.log(longest);`;
    const steps = Number((await runProgram(node, program)).stdout);
    assert(steps >= 1 && steps <= 8, `${call}: ${steps} steps ran without a timer, want at most two for each of 4 callers`);
  }
});

test("a caller whose event loop turns by itself opens no message channel", async (t) => {
  const program = `
    await client.get("key");
    let ports = 0;
    require("node:async_hooks").createHook({ init: (_, type) => (ports += type === "MESSAGEPORT") }).enable();
    for (let i = 0; i < 4; i++) {
      await new Promise((resolve) => setTimeout(resolve, 60));
      await client.get("key");
    }
    console.log(String(ports));`;
  const node = await startFakeNode(t);
  node.handlers.range = () => sleep(20, {}); // so that the caller's event loop waits, also on a busy machine
  assert.equal((await runProgram(node, program)).stdout, "0\n");
});

test("a lock is granted after the working directory was deleted", async (t) => {
  const program = 'fs.rmdirSync(process.cwd()); console.log(await client.lock("job", () => "granted"));';
  assert.equal((await runProgram(await startFakeNode(t), program, { shell: 'cd "$(mktemp -d)"' })).stdout, "granted\n");
});

test("a call outlasts a lack of file descriptors", async (t) => {
  const program = `
    const { openSync, closeSync } = fs;
    process.on("worker", (worker) => worker.on("error", () => files.forEach((file) => closeSync(file))));
    const files = [];
    try {
      for (;;) files.push(openSync("/dev/null"));
    } catch {
      console.log(await client.get("key"));
    }`;
  assert.equal((await runProgram(await startFakeNode(t), program, { shell: "ulimit -n 64" })).stdout, "value\n");
});

test("listeners and the logger run in the context of the call that took the lock", async (t) => {
  const node = await startFakeNode(t);
  const tenant = new AsyncLocalStorage();
  const seen = [];
  const note = () => seen.push(tenant.getStore());
  const client = new Client(node.endpoint, { logger: { info() {}, warn: note } });
  const [closed, broken] = await Promise.all(["a", "b"].map((name) => tenant.run(name, () => client.lock(name, { ttlMs }))));
  for (const { signal } of [closed, broken]) signal.addEventListener("abort", note);
  node.push({ claim: { session: Number(broken.session), error: { code: "CLAIM_BROKEN", message: "broken" } } });
  await once(broken.signal, "abort");
  await tenant.run("c", () => client.close());
  assert.deepEqual(seen, ["b", "b", "a"]);
});

test("a closed client leaves no thread, and clients in quick succession share one", async (t) => {
  const node = await startFakeNode(t);
  const program = `
    const exits = [];
    process.on("worker", (worker) => exits.push(events.once(worker, "exit")));
    for (let i = 0; i < 20; i++) {
      const each = new conch.Client("${node.endpoint}");
      await each.lock("job", () => {});
      await each.close();
    }
    const timeout = setTimeout(() => process.exit(1), 30_000);
    await Promise.all(exits);
    clearTimeout(timeout);
    console.log(exits.length);`;
  const workers = Number((await runProgram(node, program)).stdout);
  assert(workers >= 2 && workers < 10, `20 clients started ${workers} workers, want 2 unless the machine stalls`);
});

test("the default import has the same names for bundlers as for Node", () => {
  assert.deepEqual(Object.keys(conch).sort(), Object.keys(createRequire(import.meta.url)("../conch.cjs")).sort());
});
