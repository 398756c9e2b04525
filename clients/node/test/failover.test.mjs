// The standby connection, and the connection attempts of a client.

import assert from "node:assert";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { createServer as createTLSServer } from "node:tls";
import { Exchange } from "../src/exchange.mjs";
import { now } from "../src/timing.mjs";
import { granted, openClient, startFakeNode, times, until } from "./helpers.mjs";

const ttlMs = 600_000;

// On a busy machine, a standby that times out would move to another node.
const { send } = Exchange.prototype;
Exchange.prototype.send = function (endpoint, message) {
  return send.call(this, endpoint, message, ttlMs);
};

/** Starts a node that grants everything, and leaves long polls open. methods has the requests of each connection but the probes. */
async function startNode(t) {
  const methods = new Map();
  const node = await startFakeNode(t, (method, body, { socket }) => {
    if (method !== "ShowSession") methods.set(socket, [...(methods.get(socket) ?? []), body ? method : "poll"]);
    if (!body || (node.hung && method === "KeepAlive")) return undefined;
    if (method === "ShowSession") return { session: { locks: ["a"] } };
    return method === "KeepAlive" ? { alive: body.sessions } : granted;
  });
  const cut = () => [...methods.keys()].forEach((socket) => socket.destroy());
  return Object.assign(node, { methods, cut, hung: false, first: () => [...methods.values()][0] });
}

/** Returns a client whose lock has a long poll, was renewed once, and has a standby. */
async function startHolder(t) {
  const nodes = await times(3, () => startNode(t));
  const client = openClient(nodes.map((node) => node.endpoint));
  const { keepAlives, held } = client.core;
  t.after(() => keepAlives.standby.close());
  const lock = await client.lock("a", { ttlMs });
  await until(() => [...nodes[0].methods.values()].flat().includes("poll"));
  assert.equal(nodes[1].connections, 0, "a standby was opened before the first keep-alive");
  const { mock } = t.mock.method(keepAlives.standby, "maintain");
  assert(await keepAlives.renew([...held], true));
  await until(() => mock.callCount());
  await mock.calls[0].result;
  return { nodes, lock, core: client.core, standby: keepAlives.standby };
}

test("the standby", { concurrency: true }, async (suite) => {
  const cases = {
    async "gets a keep-alive after a connection breaks, and is replaced"(t) {
      const { nodes } = await startHolder(t);
      nodes[0].cut();
      await until(() => nodes[2].first());
      assert.deepEqual([nodes[1].first(), nodes[2].first()], [["WhoAmI", "KeepAlive"], ["WhoAmI"]]);
    },

    async "gets the keep-alive after an overdue one"(t) {
      const { nodes, core } = await startHolder(t);
      const hold = { session: "1", ttlMs: 600, deadline: now() + ttlMs, renewedAt: 0, isOver: () => false, exchange: {} };
      nodes[0].hung = true;
      assert.equal(await core.keepAlives.renew([hold], true), false);
      core.keepAlives.renew([Object.assign(hold, { ttlMs })], true);
      await until(() => hold.renewedAt);
      assert.deepEqual(nodes[1].first(), ["WhoAmI", "KeepAlive"]);
      assert.equal(core.transport.bestRoute().endpoint.text, nodes[1].endpoint);
    },

    async "outlasts a check, and is replaced when its node closes it"(t) {
      const { nodes, standby } = await startHolder(t);
      await standby.maintain();
      assert.deepEqual([...nodes[1].methods.values()], [["WhoAmI", "WhoAmI"]]);
      nodes[1].cut();
      await until(() => nodes[1].methods.size === 2);
    },

    async "is closed when the client has no session"(t) {
      const { nodes, lock } = await startHolder(t);
      const [socket] = nodes[1].methods.keys();
      await Promise.all([lock.release(), once(socket, "close")]);
    },
  };
  await Promise.all(Object.entries(cases).map(([name, run]) => suite.test(name, run)));
});

test("a keep-alive waits for the probe, and then leaves the node that has failed it", async (t) => {
  const nodes = await times(2, () => startNode(t));
  const { keepAlives, monitor, transport } = openClient(nodes.map((node) => node.endpoint)).core;
  const hold = { session: "1", ttlMs, deadline: 0, renewedAt: 0, isOver: () => false, exchange: {} };
  nodes[0].hung = true;
  monitor.probing = Promise.resolve(true);
  transport.nodeFailedAt = now() + ttlMs;
  assert(await keepAlives.renew([hold], false));
  assert.deepEqual(nodes[1].first(), ["KeepAlive"]);
});

/** Starts a server until the end of a test, and returns a client with TLS. */
async function listen(t, server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return openClient(`127.0.0.1:${server.address().port}`, { tls: {} }).core.transport;
}

test("only the handshake of a standby announces one", async (t) => {
  const offered = [];
  const server = createServer((socket) => {
    socket.once("data", (hello) => {
      offered.push(hello.includes("conch-standby"));
      socket.destroy();
    });
  });
  const transport = await listen(t, server);
  await assert.rejects(transport.attempt("Txn", {}), { code: "UNKNOWN_OUTCOME" });
  await assert.rejects(transport.checkStandby(transport.bestRoute(), undefined, t.signal), { code: "UNKNOWN_OUTCOME" });
  assert.deepEqual(offered, [false, true]);
});

test("requests share one handshake, which outlives them and is then used", async (t) => {
  // A pre-shared key needs no certificate.
  const psk = Buffer.alloc(16, 1);
  const settings = { ciphers: "PSK-AES128-GCM-SHA256", maxVersion: "TLSv1.2" };
  const secure = createTLSServer({ ...settings, pskCallback: () => psk }, (socket) => {
    socket.on("data", () => socket.end("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"));
  });
  const accepted = [];
  const server = createServer({ pauseOnConnect: true }, (socket) => accepted.push(socket));
  const { endpoint } = (await listen(t, server)).bestRoute();
  const tls = { ...settings, pskCallback: () => ({ psk, identity: "test" }), checkServerIdentity() {} };
  const message = { path: "/", tls, repeatable: true, quickMs: 0 };
  const setTimer = setTimeout;
  t.mock.method(globalThis, "setTimeout", (run) => setTimer(run, ttlMs)); // the attempt must not time out on a busy machine
  const exchanges = Array.from({ length: 8 }, () => new Exchange());
  const failures = exchanges.map((exchange) => assert.rejects(exchange.send(endpoint, message), { code: "UNKNOWN_OUTCOME" }));
  await once(server, "connection");
  await new Promise(setImmediate);
  await new Promise(setImmediate); // the client has seen its TCP connection, too
  for (const exchange of exchanges) exchange.abandon();
  await Promise.all(failures);
  const retry = new Exchange().send(endpoint, message);
  secure.emit("connection", accepted[0]);
  assert.equal((await retry).text, "{}");
  assert.equal(accepted.length, 1);
});
