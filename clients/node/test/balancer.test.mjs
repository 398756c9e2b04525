import assert from "node:assert";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { test } from "node:test";
import { KeepAlives } from "../src/keep-alives.mjs";
import { openClient, startFakeNode, until } from "./helpers.mjs";

/** Starts a round-robin TCP balancer. The test sets next, as other connections would by advancing the rotation. */
async function startBalancer(t, nodes) {
  const balancer = { endpoint: "", next: 0, open: 0 };
  const server = createServer((client) => {
    const [host, port] = nodes[balancer.next++ % nodes.length].endpoint.split(":");
    const node = connect(Number(port), host);
    balancer.open++;
    client.on("close", () => balancer.open--);
    for (const [from, to] of [
      [client, node],
      [node, client],
    ]) {
      from.on("error", () => {}); // close follows
      from.on("close", () => to.destroy());
      from.pipe(to);
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  balancer.endpoint = `127.0.0.1:${server.address().port}`;
  return balancer;
}

/** Returns a hold with a TTL so long that no timeout matters, and a function that sends one keep-alive for it. */
function openSession(endpoint) {
  const hold = { session: "1", ttlMs: 600_000, deadline: 0, renewedAt: 0, isOver: () => false, end: assert.fail };
  const keepAlives = new KeepAlives(openClient(endpoint).core.transport, { refreshPoll() {} });
  return { hold, renew: () => keepAlives.renew([hold], false) };
}

const noLeader = { code: "NO_LEADER", message: "the node is cut off" };
const laterResponses = { "is cut off": noLeader, hangs: undefined };

for (const [fault, response] of Object.entries(laterResponses)) {
  test(`the second keep-alive gets past a node that ${fault}, although the balancer's rotation is at that node again`, async (t) => {
    let badRequests = 0;
    let goodRequests = 0;
    const bad = await startFakeNode(t, () => (badRequests++ ? response : noLeader));
    const good = await startFakeNode(t, (_, body) => {
      goodRequests++;
      return { alive: body.sessions };
    });
    const balancer = await startBalancer(t, [bad, good, good]);
    const { hold, renew } = openSession(balancer.endpoint);
    assert.equal(await renew(), false);
    balancer.next = 0;
    assert.equal(await renew(), true);
    assert(hold.deadline > 0);
    await until(() => balancer.open <= 1); // the probe at the bad node has ended

    const before = goodRequests;
    assert.equal(await renew(), true);
    assert.equal(goodRequests, before + 1, "after a success, a keep-alive is one request");
  });
}

test("an overloaded node gets no second copy of a keep-alive", async (t) => {
  let requests = 0;
  const node = await startFakeNode(t, () => {
    requests++;
    return { code: "OVERLOADED", message: "rate limit" };
  });
  const { renew } = openSession(node.endpoint);
  assert.deepEqual([await renew(), await renew(), requests], [false, false, 2]);
});

/** Starts a proxy whose first response is complete as HTTP, but has the given body. Returns a function that sends one request. */
async function startProxyWithFirstBody(t, body, status = 200) {
  let requests = 0;
  const proxy = await startFakeNode(t, (_method, _body, response) => {
    if (requests++) return { lock: { name: "a" } };
    response.writeHead(status).end(body);
  });
  return () => openClient(proxy.endpoint).core.transport.request("ShowLock", { name: "a" });
}

const shortenedBodies = { "": 200, "  ": 200, ' {"lock": {"na': 200, '{"code": "HE': 409 };

for (const [body, status] of Object.entries(shortenedBodies)) {
  test(`a response that a proxy cut short to ${JSON.stringify(body)} is retried`, async (t) => {
    const request = await startProxyWithFirstBody(t, body, status);
    assert.deepEqual(await request(), { lock: { name: "a" } });
  });
}

test("the page of another server is not retried", async (t) => {
  const request = await startProxyWithFirstBody(t, "<html>");
  await assert.rejects(request(), { code: "INTERNAL" });
});
