// The client tells conch supervise about its sessions, and no state of the supervisor harms the program.

import assert from "node:assert";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { session, startFakeNode } from "./fake-node.mjs";
import { runProgram } from "./helpers.mjs";

const options = "{ ttlMs: 600_000 }";
const kill = 'process.kill(process.pid, "SIGKILL")';
/** The engine runs in a worker, and with --permission in the callers' thread. */
const modes = { worker: [], "no worker": ["--permission", "--allow-fs-read=*", "--allow-net"] };

/** Starts a supervisor until the end of a test, and returns the environment of its programs. */
async function startFakeSupervisor(t, onConnection) {
  const path = join(tmpdir(), randomUUID().slice(0, 8));
  const server = createServer({ pauseOnConnect: true }, onConnection);
  await once(server.listen(path), "listening");
  t.after(() => server.close());
  return { CONCH_SUPERVISOR: path };
}

/** Runs a program that is killed, and returns all that its supervisor has heard. */
async function hear(t, node, program, flags) {
  const heard = Promise.withResolvers();
  const env = await startFakeSupervisor(t, (socket) => heard.resolve(text(socket)));
  await assert.rejects(runProgram(node, program, { env, flags }), { signal: "SIGKILL" });
  return heard.promise;
}

const addition = (node, index) => `+${session + index} ${Buffer.from(node.sent("openSession")[index].nonce).toString("hex")}\n`;

for (const [mode, flags] of Object.entries(modes)) {
  test(`a session is listed before its grant, and until its close (${mode})`, async (t) => {
    const node = await startFakeNode(t);
    const program = `await client.lock("a", ${options}, () => {}); await client.lock("b", ${options}, () => ${kill});`;
    const heard = await hear(t, node, program, flags);
    assert.equal(heard, `${addition(node, 0)}-${session}\n${addition(node, 1)}`);
  });

  test(`a supervisor that is missing, dead or stuck neither fails a program nor keeps it alive (${mode})`, async (t) => {
    const node = await startFakeNode(t);
    const stuck = await startFakeSupervisor(t, (socket) => t.after(() => socket.destroy()));
    const dead = await startFakeSupervisor(t, (socket) => socket.destroy());
    for (const [env, locks] of [[{ CONCH_SUPERVISOR: "missing" }, 3], [dead, 3], [stuck, 400]]) {
      const program = `for (let i = 0; i < ${locks}; i++) await client.lock("a", ${options}, () => {}); console.log("done");`;
      const { stdout, stderr } = await runProgram(node, program, { env, flags });
      assert.equal(stdout, "done\n");
      assert.doesNotMatch(stderr, /conch/i);
    }
  });
}

test("a session stays listed while cancelled work has its lock delay", async (t) => {
  const node = await startFakeNode(t);
  const program = `
    const stop = new AbortController();
    const work = () => { stop.abort(); stop.signal.throwIfAborted(); };
    await client.lock("a", { ...${options}, lockDelayMs: 600_000, signal: stop.signal }, work).catch(() => {});
    await client.lock("b", ${options}, () => ${kill});`;
  const heard = await hear(t, node, program);
  assert.equal(heard, addition(node, 0) + addition(node, 1));
});

test("a removal does not wait for another lock", async (t) => {
  const node = await startFakeNode(t);
  const removed = Promise.withResolvers();
  const env = await startFakeSupervisor(t, (socket) => {
    socket.on("data", (data) => String(data).includes(`-${session}\n`) && removed.resolve({})).resume();
  });
  node.handlers.range = () => removed.promise;
  await runProgram(node, `await client.lock("a", ${options}, () => {}); await client.get("key");`, { env });
});
