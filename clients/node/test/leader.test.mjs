// The move to the Raft leader, and the grid of the keep-alives.

import { skip } from "./virtual-clock.mjs";
import assert from "node:assert";
import { test } from "node:test";
import { Client } from "../conch.mjs";
import { Renewals } from "../src/engine/renewals.mjs";
import { grant, noLeader, session, startFakeNode } from "./fake-node.mjs";
import { times, until } from "./helpers.mjs";

const ttlMs = 3_600_000;

/** Starts three nodes whose value of any key is their index, and a client that lists the first ones. */
async function startCluster(t, { leader, listed = 3, logger }) {
  const nodes = await times(3, (i) =>
    startFakeNode(t, {
      hello: () => ({ node: `n${i}`, life: 7, leader: { endpoint: nodes[leader].endpoint } }),
      range: () => ({ kvs: [{ value: String(i) }] }),
    }),
  );
  const client = new Client(nodes.slice(0, listed).map((node) => node.endpoint), { logger });
  t.after(() => client.close());
  const used = async () => Number(await client.get("key"));
  /** Moves the clock, and completes the probes, which a further jump would make overdue. It returns the node that is used then. */
  async function pass(ms) {
    skip(ms);
    for (let i = 0; i < 5; i++) await used();
    return used();
  }
  async function elect(index) {
    leader = index;
    for (const node of nodes) node.push({ leader: { endpoint: nodes[leader].endpoint } });
    await used();
  }
  await pass(0);
  return { nodes, client, used, pass, elect, connections: () => nodes.map((node) => node.streams.length) };
}

test("a new client moves to the leader within 5 s", async (t) => {
  const { used, pass, connections } = await startCluster(t, { leader: 2 });
  await pass(5_000);
  await until(async () => (await used()) === 2);
  assert.deepEqual(connections(), [1, 0, 1]);
});

test("a move keeps a lock, a place and a request, and is no warning", async (t) => {
  const logger = { info: t.mock.fn(), warn: t.mock.fn() };
  const { nodes, client, pass, elect } = await startCluster(t, { leader: 0, logger });
  const [follower, leader] = nodes;
  follower.handlers.acquire = (claim) => (claim.items[0].name === "busy" ? { position: 1 } : grant(claim));
  follower.handlers.txn = () => {};
  leader.handlers.attachSession = (body) => ({ session: body.session, claims: [body.session === session ? grant() : { position: 1 }] });
  const lock = await client.lock("held", { ttlMs });
  const [waiter, write] = [client.lock("busy", { ttlMs }), lock.put("key", "value")];
  await until(() => follower.sent("acquire", "txn").length === 3);
  await elect(1);
  await pass(5_000);
  await write;
  await until(() => leader.sent("attachSession").length === 2);
  leader.push({ claim: { session: session + 1, sequence: 1, granted: grant() } });
  await waiter;
  assert.equal(lock.signal.aborted, false);
  assert.deepEqual(leader.sent("openSession", "acquire", "txn"), follower.sent("txn"));
  assert.equal(logger.warn.mock.callCount(), 0);
  assert.equal(logger.info.mock.calls[0].arguments[0], `conch: switched from node ${follower.endpoint} to ${leader.endpoint}`);
  await client.close();
});

test("a move waits for a resize", async (t) => {
  const { nodes, client, used, pass, elect } = await startCluster(t, { leader: 0 });
  const [follower, leader] = nodes;
  let respond;
  follower.handlers.resizeSemaphore = () => new Promise((resolve) => (respond = resolve));
  const resize = client.resize("pool", 2);
  await until(() => respond);
  await elect(1);
  await pass(5_000);
  await until(() => leader.sent("whoAmI").length > 1);
  respond({});
  await resize;
  await until(async () => (await used()) === 1);
  assert.deepEqual([leader.sent("resizeSemaphore").length, leader.streams.length], [0, 1]);
});

test("a flapping leader causes one move in 30 s", async (t) => {
  const { used, pass, elect, connections } = await startCluster(t, { leader: 1 });
  await pass(5_000);
  await until(async () => (await used()) === 1);
  for (const leader of [2, 0, 2]) {
    await elect(leader);
    assert.equal(await pass(6_000), 1);
  }
  assert.deepEqual(connections(), [1, 1, 0]);
  await pass(17_000);
  await until(async () => (await used()) === 2);
});

test("no move follows a failover for 30 s", async (t) => {
  const { nodes, used, pass, elect } = await startCluster(t, { leader: 0 });
  nodes[0].handlers.whoAmI = () => noLeader;
  await until(async () => (await pass(1_000)) === 1);
  await elect(2);
  assert.equal(await pass(6_000), 1);
  await pass(30_000);
  await until(async () => (await used()) === 2);
});

test("an unlisted leader gets no connection", async (t) => {
  const { pass, connections } = await startCluster(t, { leader: 2, listed: 2 });
  assert.deepEqual([await pass(5_000), await pass(40_000)], [0, 0]);
  assert.deepEqual(connections(), [1, 0, 0]);
});

test("the client returns to its first node if the leader does not serve it", async (t) => {
  const { nodes, used, pass, elect } = await startCluster(t, { leader: 1 });
  await pass(5_000);
  await until(async () => (await used()) === 1);
  nodes[2].handlers.whoAmI = () => noLeader;
  await elect(2);
  await until(async () => (await pass(10_000)) === 0);
  assert(nodes[2].streams.length > 0);
});

test("a client moves only if it can attach its sessions in a third of their TTL", () => {
  const renewals = new Renewals({});
  for (let sessionID = 1; sessionID <= 400; sessionID++) {
    assert(renewals.canAttachInTime);
    renewals.add({ sessionID, ttlMs: 1_200, renewedAt: 0 });
  }
  assert(!renewals.canAttachInTime);
});

test("keep-alives are due on the grid of the Go client", (t) => {
  const stepNs = 104_166_666n; // for a TTL of 10 s
  const { mock } = t.mock.method(Date, "now");
  for (let wallMs = 1_800_000_000_000; wallMs < 1_800_000_001_000; wallMs += 37) {
    mock.mockImplementation(() => wallMs);
    const renewals = new Renewals({ router: {} });
    renewals.add({ sessionID: 1, ttlMs: 10_000, renewedAt: 0, warnIfInDoubt() {} });
    renewals.renewAll(0);
    const wallNs = BigInt(wallMs) * 1_000_000n;
    const wantedMs = Number((wallNs / stepNs + 32n) * stepNs - wallNs) / 1e6;
    const dueMs = renewals.tick(2_000);
    assert(Math.abs(dueMs - wantedMs) < 0.001, `the round is due after ${dueMs} ms, want ${wantedMs}`);
  }
});
