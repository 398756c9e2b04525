import assert from "node:assert";
import { execFile } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { test } from "node:test";
import { promisify } from "node:util";
import { Client } from "../../src/index.mjs";
import { captureWarnings, cli, times, until } from "../helpers.mjs";

const ttlMs = 600_000;
const sockets = new Set();
const polls = new Set();
subscribe("http.client.request.start", ({ request }) => {
  if (request.method === "GET") polls.add(request);
  if (request.socket) sockets.add(request.socket);
  else request.once("socket", (socket) => sockets.add(socket));
});

test("short holds open no connection and start no long poll", async () => {
  const client = new Client();
  for (let i = 0; i < 30; i++) await client.lock("short", { ttlMs }, () => {});
  assert.equal(polls.size, 0);
  assert(sockets.size <= 2, `${sockets.size} connections, want one, and one for periodic checks`);
});

test("the release answers the long poll of a longer hold, so the next hold reuses the connection", async () => {
  const client = new Client();
  for (let i = 1; i <= 3; i++) {
    await client.lock("longer", { ttlMs }, () => until(() => polls.size >= i));
    await until(() => [...polls].every((request) => request.destroyed));
  }
  assert(new Set([...polls].map((request) => request.socket)).size < polls.size, "each poll has opened a connection");
});

test("many locks need at most 50 connections, and a lock without a long poll is told of a break", async (t) => {
  captureWarnings(t);
  const count = process.env.TEST_TIER === "full" ? 1000 : 100;
  const client = new Client();
  polls.clear();
  const held = await times(count, (i) => client.lock(`many/${i}`, { ttlMs }));
  await until(() => polls.size >= 16);
  const unpolled = held.find(({ name }) => ![...polls].some(({ path }) => path.startsWith(`/locks/${encodeURIComponent(name)}?`)));
  cli("locks", "break", unpolled.name, "--token", unpolled.token, "--reason", "test");
  await until(() => unpolled.signal.aborted);
  assert.equal(unpolled.signal.reason.code, "CLAIM_BROKEN");
  const open = [...sockets].filter((socket) => !socket.destroyed).length;
  assert(open <= 50, `${open} connections`);
  await client.close();
  // close releases the lost lock too, which confirms the stop.
  for (const { name } of [held[0], unpolled]) assert.equal(await new Client().lock(name, { waitMs: 0 }, () => "free"), "free");
});

test("leaders and watches of several clients leave file descriptors to the program", { skip: process.platform !== "linux" }, async () => {
  const program = `
    import { openSync } from "node:fs";
    import { Client } from ${JSON.stringify(new URL("../../src/index.mjs", import.meta.url))};
    const clients = [new Client(), new Client(), new Client()];
    const leaders = await Promise.all(Array.from({ length: 120 }, (_, i) => clients[i % 3].elect("files/" + i, { ttlMs: ${ttlMs} })));
    const watches = leaders.map((_, i) => clients[i % 3].watch("files/" + i));
    await Promise.all(watches.map((watch) => watch.next()));
    for (const watch of watches) watch.next().catch(() => {});
    await leaders[0].put("files/written", "after the polls have started");
    for (let i = 0; i < 16; i++) openSync("/dev/null");
    for (const leader of leaders) leader.check();
    await Promise.all(clients.map((client) => client.close()));`;
  await promisify(execFile)("sh", ["-c", 'ulimit -n 128 && exec "$0" --input-type=module -e "$1"', process.execPath, program]);
});
