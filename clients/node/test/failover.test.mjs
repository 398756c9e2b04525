// The choice of a node, the standby connection, and the settings for TLS.

import { skip } from "./virtual-clock.mjs";
import assert from "node:assert";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../conch.mjs";
import { startFakeNode } from "./fake-node.mjs";
import { times, until } from "./helpers.mjs";

// A pre-shared key needs no certificate.
const psk = Buffer.alloc(32, 1);
const serverTls = { pskCallback: () => psk, ALPNProtocols: ["conch-standby", "http/1.1"] };
const tls = { pskCallback: () => ({ psk, identity: "client" }), checkServerIdentity() {} };

test("a holder announces its standby, uses it when its connection breaks, and closes it without a session", async (t) => {
  const nodes = await times(2, () => startFakeNode(t, {}, serverTls));
  const client = new Client(nodes.map((node) => node.endpoint), { tls, token: "secret" });
  const isStandby = ({ socket }) => socket.alpnProtocol === "conch-standby" && !socket.destroyed;
  /** Moves the clock until a condition is true. */
  const passUntil = (condition) => until(() => skip(1_000) ?? client.get("key").then(condition));
  /** A jump of the clock can start a search, whose connection would serve as the standby. */
  const awaitStandby = (node) =>
    passUntil(() => {
      for (const stream of node.streams) if (!isStandby(stream)) stream.socket.destroy();
      return node.streams.some((stream) => isStandby(stream) && stream.hello);
    });

  const lock = await client.lock("job", { ttlMs: 3_600_000 });
  const used = nodes.find((node) => node.sent("acquire").length);
  const other = nodes.find((node) => node !== used);
  assert.deepEqual([used.streams[0].socket.alpnProtocol, used.streams[0].hello.credential], ["http/1.1", "secret"]);
  await awaitStandby(other);
  await client.get("key");

  other.handlers.txn = (_, stream) => ({ succeeded: isStandby(stream) });
  used.cut();
  await lock.put("key", "value");
  await awaitStandby(used);
  await lock.release();
  await passUntil(() => nodes.flatMap((node) => node.streams).filter(({ socket }) => !socket.destroyed).length === 1);
  await client.close();
});

test("a client leaves a node whose probe is overloaded, and stays at a node that rejects the probe for good", async (t) => {
  for (const [code, wanted] of [["OVERLOADED", "second"], ["PERMISSION_DENIED", "first"]]) {
    const first = await startFakeNode(t, { whoAmI: () => ({ code, message: "rejected" }) });
    first.handlers.range = () => sleep(code === "OVERLOADED" ? 600_000 : 100, { kvs: [{ value: "first" }] }, { ref: false });
    const second = await startFakeNode(t, { range: () => ({ kvs: [{ value: "second" }] }) });
    if (wanted === "first") second.handlers.whoAmI = () => {};
    const client = new Client([first.endpoint, second.endpoint]);
    assert.equal(await client.get("key"), wanted);
    await client.close();
  }
});
