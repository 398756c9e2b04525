import assert from "node:assert";
import { test } from "node:test";
import { Client } from "../src/index.mjs";
import { granted, startFakeNode, times, until } from "./helpers.mjs";

test("a node that rejects a probe as overloaded is neither left nor asked again at once", async (t) => {
  const probes = [];
  const nodes = await times(2, (node) =>
    startFakeNode(t, (method) => {
      if (method.startsWith("/")) return undefined;
      if (method !== "ShowSession") return granted;
      probes.push({ node, at: performance.now() });
      return { code: "OVERLOADED", message: "rate limit" };
    }),
  );
  await new Client(nodes.map((node) => node.endpoint).join()).lock("probed", { ttlMs: 600_000 }, () => until(() => probes.length >= 2));
  assert(probes[0].node === probes[1].node && probes[1].at - probes[0].at > 2_000, JSON.stringify(probes));
});

test("a session that is closing in the background does not fill the quota", async (t) => {
  let sessions = 0;
  let rejections = 0;
  const node = await startFakeNode(t, async (method) => {
    if (method.startsWith("/")) return undefined;
    if (method === "ShowSession") return { session: { locks: ["quota"] } };
    if (method === "CloseSession") {
      await until(() => rejections);
      sessions = 0;
    }
    if (method === "OpenSession" && sessions) {
      rejections++;
      return { code: "LIMIT_REACHED", message: "1 of 1 sessions are in use" };
    }
    if (method === "OpenSession") sessions++;
    return granted;
  });
  const client = new Client(node.endpoint);
  await client.lock("quota", { lockDelayMs: 600_000, ttlMs: 600_000 }, () => {});
  await client.lock("quota", { ttlMs: 600_000 }, () => assert.rejects(client.lock("quota"), { code: "LIMIT_REACHED" }));
});

test("the logger is told of a change of the node, and cannot disturb the client", async (t) => {
  let failing = false;
  const first = await startFakeNode(t, () => (failing ? { code: "NO_LEADER", message: "no leader" } : {}));
  const second = await startFakeNode(t, () => ({}));
  const warn = t.mock.fn(assert.fail);
  const client = new Client([first.endpoint, second.endpoint], { logger: { info: assert.fail, warn } });
  await client.get("key");
  failing = true;
  await client.get("key");
  assert.equal(warn.mock.calls[0].arguments[0], `conch: switched from node ${first.endpoint} to ${second.endpoint}: no leader (NO_LEADER)`);
});
