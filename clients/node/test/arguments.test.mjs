import assert from "node:assert";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { Client } from "../conch.mjs";
import { noLeader, startFakeNode } from "./fake-node.mjs";

const work = async () => "done";

test("lock, elect and lead reject misplaced arguments before they send a request", async (t) => {
  const node = await startFakeNode(t);
  const client = new Client(node.endpoint);
  const wrong = [
    [[work, { waitMs: 0 }], /must be the last argument/],
    [[work, work], /must be the last argument/],
    [[{}, work, {}], /must be the last argument/],
    [[work()], /not its result/],
    [[{}, work()], /last argument is Promise, not a function/],
    [[{}, {}], /last argument is object, not a function/],
    [[30_000, work], /options are number/],
    [["value", work], /options are string/],
    [[["other"], work], /options are Array/],
    [[new Map(), work], /options are Map/],
    [[new AbortController().signal, work], /options are AbortSignal/],
    [[{ signal: new AbortController() }, work], /signal must be of the type AbortSignal/],
    [[{ waitMs: "5s" }, work], /waitMs must be of the type number, got string/],
    [[{ value: 7 }, work], /value must be of the type string, got number/],
    [[{ shared: "false" }, work], /shared must be of the type boolean/],
    [
      [
        function* generator() {
          yield;
        },
      ],
      /generator function/,
    ],
  ];
  for (const method of ["lock", "elect", "lead"]) {
    for (const [rest, message] of wrong) await assert.rejects(client[method]("name", ...rest), { name: "TypeError", message });
  }
  await assert.rejects(client.lead("name", {}), { name: "TypeError", message: /needs the function/ });
  assert.equal(node.streams.length, 0);

  const fromOtherRealm = runInNewContext("({ waitMs: 0 })");
  for (const rest of [[], [{}], [undefined], [null], [{ waitMs: null, signal: undefined }], [fromOtherRealm]]) {
    for (const method of ["lock", "elect", "lead"]) assert.equal(await client[method]("name", ...rest, work), "done");
  }
});

test("the other methods reject wrong arguments", async (t) => {
  const node = await startFakeNode(t);
  const client = new Client(node.endpoint);
  await client.lock("name", async (lock) => {
    await lock.put("key", "value", { temporary: true });
    await assert.rejects(lock.put("key", "value", true), /options are boolean/);
    await assert.rejects(lock.put(7, "value"), /key is number/);
  });
  await client.resize("name", 2, { reason: "load" });
  await assert.rejects(client.resize("name", 2, "load"), /options are string/);
  await assert.rejects(client.once("name", work, { everyMs: 1000 }), /job is object, not a function/);
  await assert.rejects(client.get(), /key is undefined/);
  client.watch("key", { onConnection() {} });
  assert.throws(() => client.watch("key", () => {}), /options are function/);
  assert.throws(() => client.watchLeader(), /name is undefined/);
});

test("a client takes its endpoints as a string or a list", async (t) => {
  const broken = await startFakeNode(t, { whoAmI: () => noLeader, range: () => noLeader });
  const node = await startFakeNode(t);
  assert.equal(await new Client([broken.endpoint, `http://${node.endpoint}/`]).get("key"), "value");
  assert.equal(await new Client(`${broken.endpoint}, ${node.endpoint}`).get("key"), "value");
  assert.throws(() => new Client([]), /list of endpoints is empty/);
  assert.throws(() => new Client([7654]), /list of strings/);
  assert.throws(() => new Client({ endpoints: node.endpoint }), /no option endpoints/);
  assert.throws(() => new Client({}, {}), /followed by the options/);
  assert.throws(() => new Client(node.endpoint, { insecure: "false" }), /insecure must be of the type boolean/);
});

test("a value that cannot be sent is rejected, and costs neither the lock nor the connection", async (t) => {
  const node = await startFakeNode(t);
  const client = new Client(node.endpoint);
  await client.lock("name", { ttlMs: 600_000 }, async (lock) => {
    await assert.rejects(lock.put("key", "x".repeat(4 << 20)), { code: "INVALID_ARGUMENT", message: /at most 4 MiB/ });
    await assert.rejects(lock.put("key", "\ud800"), { code: "INVALID_ARGUMENT", message: /not text in UTF-8/ });
    for (const capacity of [-1, 1.5, 2 ** 32 + 1, () => 2]) {
      await assert.rejects(client.resize("name", capacity), { code: "INVALID_ARGUMENT" });
    }
    await lock.put("key", "small");
  });
  assert.deepEqual([node.sent("txn").length, node.sent("resizeSemaphore").length], [1, 0]);
});
