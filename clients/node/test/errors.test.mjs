import assert from "node:assert";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:net";
import { test } from "node:test";
import { Client } from "../conch.mjs";

test("errors keep their names if a minifier renames the classes", async () => {
  const source = readFileSync(new URL("../src/errors.mjs", import.meta.url), "utf8");
  const renamed = source.replace(/export class (\w+)/g, "export const $1 = class a");
  const errors = await import(`data:text/javascript,${encodeURIComponent(renamed)}`);
  for (const name of ["ConchError", "NotGranted", "Lost"]) assert.equal(new errors[name]("HELD", "").name, name);
  class Custom extends errors.Lost {}
  assert.equal(new Custom("HELD", "").name, "Custom");
});

test("closed plain connections are reported once, and suggest TLS", async (t) => {
  const endpoints = [];
  while (endpoints.length < 2) {
    const server = createServer((socket) => socket.once("data", () => socket.destroy())).listen(0, "127.0.0.1");
    t.after(() => server.close());
    await once(server, "listening");
    endpoints.push(`127.0.0.1:${server.address().port}`);
  }
  const client = new Client(endpoints);
  t.after(() => client.close());
  await assert.rejects(client.get("x"), new RegExp(`${endpoints.join(", ")} [^;]*set CONCH_CACERT; the nodes`));
});
