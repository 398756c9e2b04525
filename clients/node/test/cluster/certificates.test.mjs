import assert from "node:assert";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Client } from "../../src/index.mjs";
import { cli } from "../helpers.mjs";

test("clients share a TLS connection only if their certificates are the same", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "conch-"));
  t.after(() => rmSync(directory, { recursive: true }));
  cli("certs", "create", "--dir", join(directory, "certs"), "--node", "n1=127.0.0.1", "--node", "n2=127.0.0.1");
  const read = (file) => readFileSync(join(directory, "certs", file));
  const tlsOf = (name) => ({ ca: read("nodes-ca.pem"), cert: read(`${name}.pem`), key: read(`${name}.key`) });
  const server = createServer({ ...tlsOf("n1"), requestCert: true, rejectUnauthorized: false }, ({ socket }, response) => {
    response.end(JSON.stringify({ kvs: [{ value: `${socket.getPeerCertificate().fingerprint256} ${socket.remotePort}` }] }));
  });
  server.keepAliveTimeout = 0;
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());

  const seenBy = async (name) => (await new Client(`127.0.0.1:${server.address().port}`, { tls: tlsOf(name) }).get("key")).split(" ");
  const first = await seenBy("n1");
  assert.deepEqual(await seenBy("n1"), first);
  assert.notEqual((await seenBy("n2"))[0], first[0]);
  server.closeAllConnections();
});
