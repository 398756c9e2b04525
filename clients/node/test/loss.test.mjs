import assert from "node:assert";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Client, Lost } from "../conch.mjs";
import { session, startFakeNode, token } from "./fake-node.mjs";
import { captureWarnings, until } from "./helpers.mjs";

const ttlMs = 600_000;
const broken = { code: "CLAIM_BROKEN", message: "broken by an operator" };
const withoutClaim = () => ({ session, ended: [{ session, error: broken }] });

test("lock and elect throw Lost, however the work ends after a loss", async (t) => {
  captureWarnings(t);
  const own = new Error("the rollback failed");
  const works = [
    [({ signal }) => sleep(600_000, undefined, { signal })],
    [({ signal }) => promisify(execFile)("sleep", ["600"], { signal })],
    [({ signal }) => until(() => signal.aborted).then(() => Promise.reject(own)), own],
  ];
  const node = await startFakeNode(t);
  const client = new Client(node.endpoint);
  for (const take of [client.lock, client.elect]) {
    for (const [work, cause] of works) {
      const breakAndWork = (lock) => node.push({ claim: { session: Number(lock.session), error: broken } }) ?? work(lock);
      const error = await take("job", { ttlMs }, breakAndWork).catch((thrown) => thrown);
      assert.deepEqual([error instanceof Lost, error.code, error.cause], [true, "CLAIM_BROKEN", cause], error.stack);
    }
  }
});

test("a loss during a reconnect has its reason, and the session is closed only after the work", async (t) => {
  captureWarnings(t);
  const node = await startFakeNode(t, { attachSession: withoutClaim });
  const client = new Client(node.endpoint);
  const work = async (lock) => {
    assert.equal(lock.token, token);
    node.cut();
    await once(lock.signal, "abort");
    await client.get("key");
    assert.deepEqual(node.sent("release", "closeSession"), []);
  };
  await assert.rejects(client.lock("job", { ttlMs }, work), (error) => error.code === "CLAIM_BROKEN" && !error.cause);
  assert.equal(node.sent("closeSession").length, 1);
});

test("a write that finds the lock gone throws the reason of the loss", async (t) => {
  captureWarnings(t);
  const handlers = { attachSession: withoutClaim, txn: () => ({}), proclaim: () => ({ code: "NOT_HOLDER", message: "not the holder" }) };
  for (const write of [(lock) => lock.put("key", "value"), (lock) => lock.setValue("value")]) {
    const lock = await new Client((await startFakeNode(t, handlers)).endpoint).lock("job", { ttlMs });
    await assert.rejects(write(lock), { name: "Lost", code: "CLAIM_BROKEN" });
    await lock.release();
  }
});

test("a holder whose session has ended closes it as lost, and does not count its work as released", async (t) => {
  captureWarnings(t);
  const node = await startFakeNode(t);
  const work = async (lock) => {
    await lock.setValue("unfinished");
    node.push({ sessionEnded: { session, reason: "END_ENDED", message: "ended by an operator (ann): maintenance" } });
    await once(lock.signal, "abort");
  };
  const loss = { code: "SESSION_OVER", message: /ended by an operator \(ann\): maintenance/ };
  await assert.rejects(new Client(node.endpoint).lock("job", { ttlMs }, work), loss);
  assert.deepEqual(node.sent("release", "closeSession"), [{ operation: "closeSession", session, reason: "lost" }]);
});

test("a program without a logger prints a loss", async (t) => {
  const node = await startFakeNode(t, { range: () => node.push({ claim: { session, error: broken } }) ?? {} });
  const program = `
    const { Client } = await import(${JSON.stringify(new URL("../conch.mjs", import.meta.url))});
    const client = new Client("${node.endpoint}");
    await client.lock("job", { ttlMs: ${ttlMs} }, () => client.get("break")).catch(() => {});`;
  const { stderr } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
  assert.match(stderr, /ConchWarning: lost lock job: /);
});
