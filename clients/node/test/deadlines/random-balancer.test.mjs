// Requests behind a load balancer that picks the bad node many times in a row.
// These tests need the connection search, which helpers.mjs disables. They run concurrently, because they mostly wait.

import assert from "node:assert";
import dns from "node:dns";
import { once } from "node:events";
import { createServer } from "node:http";
import { syncBuiltinESMExports } from "node:module";
import { describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Core } from "../../src/core.mjs";
import { KeepAlives } from "../../src/keep-alives.mjs";
import { now } from "../../src/timing.mjs";

const generousMs = 60_000; // for what must happen, however busy the machine is
const alive = { alive: [{ session: "1" }] };
const serve = (response) => response.end(JSON.stringify(alive));
const reject = (code) => (response) => response.writeHead(503).end(JSON.stringify({ code, message: "rejected", definite: true }));
const hang = () => {};
const faults = { hung: hang, "cut-off": reject("NO_LEADER"), closed: (response) => response.destroy() };

const dualName = "dual.conch.test"; // has the same address twice, because not every system has a second loopback address
const loopback = { address: "127.0.0.1", family: 4 };
const { lookup } = dns;
dns.lookup = (host, ...rest) => (host === dualName ? setImmediate(rest.at(-1), null, [loopback, loopback]) : lookup(host, ...rest));
syncBuiltinESMExports();

/** Starts a balancer that plays the nodes too. The first connections get the behaviours in draws, and all later ones get rest. */
async function startBalancer(t, draws, rest = serve, host = "127.0.0.1") {
  const open = new Map();
  const requests = [];
  const server = createServer((request, response) => {
    requests.push(request.url.split("/").at(-1));
    open.get(request.resume().socket)(response);
  });
  server.on("connection", (socket) => {
    open.set(socket, draws.shift() ?? rest);
    socket.on("close", () => open.delete(socket));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const { transport } = new Core(`${host}:${server.address().port}`);
  return { transport, open, count: (method) => requests.filter((sent) => sent === method).length };
}

/** Is startBalancer for a client whose first connection has been silent for a second. */
async function startSearch(t, draws, rest, host) {
  const balancer = await startBalancer(t, [hang, ...draws], rest, host);
  await assert.rejects(balancer.transport.attempt("Range", {}, 1_100), { code: "UNKNOWN_OUTCOME" });
  return balancer;
}

describe("behind a random balancer", { concurrency: true, timeout: 2 * generousMs }, () => {
  for (const [name, fault] of Object.entries(faults)) {
    it(`a write gets past ten ${name} connections without copies`, async (t) => {
      const { transport, open, count } = await startSearch(t, Array(10).fill(fault));
      assert.deepEqual(await transport.attempt("Txn", {}, generousMs), alive);
      assert.equal(count("Txn"), 1);
      while ([...open.values()].includes(fault)) await sleep(20, undefined, { signal: t.signal });
    });
  }

  it("a balancer with two addresses gets a search", async (t) => {
    const { transport } = await startSearch(t, Array(10).fill(faults.closed), serve, dualName);
    assert.deepEqual(await transport.attempt("Txn", {}, generousMs), alive);
  });

  it("a search does not extend a deadline", async (t) => {
    const serveOnlyProbes = (response) => response.req.url.endsWith("WhoAmI") && setTimeout(serve, 1_200, response);
    const { transport } = await startSearch(t, [], serveOnlyProbes);
    transport.timeoutMs = () => generousMs;
    const error = await transport.retryUntil("Release", {}, now() + 1_500).catch((failure) => failure);
    const timeoutMs = Number(/no answer within (\d+) ms/.exec(error.message)[1]);
    assert(timeoutMs <= 1_500, `the request got ${timeoutMs} ms, want at most the 1500 ms of the whole call`);
  });

  it("a search without a success goes on with one probe at a time", async (t) => {
    const { transport, open, count } = await startSearch(t, [], hang);
    const failing = assert.rejects(transport.attempt("Txn", {}, 5_000), { code: "UNKNOWN_OUTCOME" });
    await sleep(3_000);
    assert.equal(count("WhoAmI"), 12);
    for (const socket of open.keys()) socket.destroy();
    await failing;
    assert.equal(count("WhoAmI"), 13);
  });

  it("concurrent calls share one search", async (t) => {
    const { transport, count } = await startSearch(t, Array(5).fill(hang));
    await Promise.all(Array.from({ length: 100 }, () => transport.attempt("Txn", {}, generousMs)));
    assert.equal(count("Txn"), 100);
    assert(count("WhoAmI") < 100, `the client sent ${count("WhoAmI")} probes, want fewer than one for each call`);
  });

  it("a slow node has time to respond", async (t) => {
    const { transport } = await startSearch(t, [], (response) => setTimeout(serve, 1_200, response));
    assert.deepEqual(await transport.attempt("Txn", {}, generousMs), alive);
  });

  it("a proxy that keeps no connection ends the search", async (t) => {
    const { transport } = await startSearch(t, [], (response) => serve(response.setHeader("Connection", "close")));
    assert.deepEqual(await transport.attempt("Txn", {}, generousMs), alive);
  });

  for (const code of ["OVERLOADED", "UNAUTHENTICATED", "NO_LEADER"]) {
    it(`the caller gets the ${code} that the search meets`, async (t) => {
      const { transport, count } = await startSearch(t, [], reject(code));
      let error;
      do error = await transport.attempt("Txn", {}, 1_000).catch((failure) => failure);
      while (error.code === "UNKNOWN_OUTCOME" && !t.signal.aborted); // the machine is busy
      assert.equal(error.message, `rejected (${code})`);
      assert.equal(count("Txn") === 0, code === "NO_LEADER", "only NO_LEADER lets the search continue");
    });
  }

  it("the checks of a holder do not search", async (t) => {
    const { transport, count } = await startSearch(t, []);
    assert.deepEqual(await transport.probe("ShowSession", {}, generousMs), alive);
    assert.equal(count("WhoAmI"), 0);
  });

  it("the second keep-alive gets past ten more bad connections", async (t) => {
    const { transport } = await startBalancer(t, Array(11).fill(hang));
    const hold = { session: "1", ttlMs: 30_000, deadline: 0, renewedAt: 0, isOver: () => false, end: assert.fail };
    const keepAlives = new KeepAlives(transport, { refreshPoll() {} });
    for (let i = 0; i < 2; i++) await keepAlives.renew([hold], true);
    while (!hold.deadline) await sleep(20, undefined, { signal: t.signal });
  });
});
