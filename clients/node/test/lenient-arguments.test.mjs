// Arguments that the types forbid are accepted if their meaning is clear, and rejected otherwise.

import assert from "node:assert";
import { test } from "node:test";
import { Client } from "../conch.mjs";
import { session, startFakeNode } from "./fake-node.mjs";

test("options whose meaning is clear are converted", async (t) => {
  const { endpoint, sent } = await startFakeNode(t);
  const client = new Client(endpoint);
  await client.lock("name", { ttlMs: "600000", waitMs: "0", shared: 1, signal: false }, (lock) => lock.put("k", "v", { temporary: "yes" }));
  assert.deepEqual([sent("openSession")[0].ttlMs, sent("acquire")[0].try, sent("acquire")[0].items[0].mode], [605_500, true, "SHARED"]);
  assert.equal(sent("txn")[0].success[0].put.session, session);
  await client.elect("name", { ttlMs: 600_000, value: new URL("http://primary/") }, () => {});
  assert.equal(Buffer.from(sent("campaign")[0].value).toString(), "http://primary/");
});

test("missing arguments may be passed on as undefined or null", async (t) => {
  const { endpoint } = await startFakeNode(t);
  for (const rest of [[null], [false], [{ waitMs: "" }], [{ waitMs: false }], [{}, undefined], [undefined, undefined], [{}, null]]) {
    const lock = await new Client(endpoint).lock("name", ...rest);
    await lock.release();
  }
});

test("an object that inherits its signal stands for the option signal", async (t) => {
  const { endpoint } = await startFakeNode(t);
  const client = new Client(endpoint);
  const stop = new AbortController();
  const lock = await client.lock("name", { ttlMs: 600_000 });
  const watches = [client.watch("key", stop), client.watch("key", Object.create({ signal: lock.signal }))];
  for (const watch of watches) assert.equal((await watch.next()).value, "value");
  stop.abort();
  await lock.release();
  await assert.rejects(watches[0].next(), { name: "AbortError" });
  await assert.rejects(watches[1].next(), { name: "Lost" });
  await assert.rejects(client.lock("name", stop), { name: "AbortError" });
});

test("the access token may be a Buffer, and may be replaced in the options", async (t) => {
  const { endpoint, sent } = await startFakeNode(t);
  const options = { token: Buffer.from("first"), tls: false, insecure: 1 };
  const client = new Client(endpoint, options);
  await client.get("key");
  assert.equal(sent("hello").at(-1).credential, "first");
  options.token = "second";
  await client.get("key");
  assert.equal(sent("hello").at(-1).credential, "second");
});

test("clients with different settings take turns without mixing them up", async (t) => {
  const node = await startFakeNode(t, { range: (_, { hello }) => ({ kvs: [{ value: hello.credential }] }) });
  const tokens = ["first", "first", "second", "first", "second", "second"];
  assert.deepEqual(await Promise.all(tokens.map((token) => new Client(node.endpoint, { token }).get("key"))), tokens);
});

test("an unknown option is an error in every call", async (t) => {
  const { endpoint } = await startFakeNode(t);
  const client = new Client(endpoint);
  assert.throws(() => new Client(endpoint, { endpoints: endpoint }), /no option endpoints/);
  assert.throws(() => new Client(endpoint, { logger: true }), /logger must have the methods/);
  assert.throws(() => client.watch("key", { waitMs: 1 }), /no option waitMs/);
  await client.lock("name", { ttlMs: 600_000 }, (lock) => assert.rejects(lock.put("k", "v", { temporay: true }), /no option temporay/));
  await assert.rejects(client.resize("name", 2, { by: "me" }), /no option by/);
  await assert.rejects(client.lock("name", { wait: 1 }), /no option wait/);
});

test("lock, elect and watch may be the callback of map", async (t) => {
  const { endpoint } = await startFakeNode(t);
  const client = new Client(endpoint);
  for (const take of [client.lock, client.elect]) {
    const claims = await Promise.all(["a", "b"].map(take));
    assert.deepEqual([claims[0].name, claims[1].name], ["a", "b"]);
    await Promise.all(claims.map((claim) => claim.release()));
  }
  const [, watch] = ["a", "b"].map(client.watch, client);
  assert.equal((await watch.next()).value, "value");
  await assert.rejects(client.lock("name", 1, ["other"]), TypeError);
});
