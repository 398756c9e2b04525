import assert from "node:assert";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { checkServerIdentity, createSecureContext } from "node:tls";
import { Client } from "../../conch.mjs";
import { startFakeNode } from "../fake-node.mjs";
import { cli } from "../helpers.mjs";

test("clients share a TLS connection only if their certificates are the same", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "conch-"));
  t.after(() => rmSync(directory, { recursive: true }));
  cli("certs", "create", "--dir", join(directory, "certs"), "--node", "n1=127.0.0.1", "--node", "n2=127.0.0.1");
  const read = (file) => readFileSync(join(directory, "certs", file));
  const tlsOf = (name) => ({ ca: read("nodes-ca.pem"), cert: read(`${name}.pem`), key: read(`${name}.key`) });
  const range = (_, { socket }) => ({ kvs: [{ value: `${socket.getPeerCertificate().fingerprint256} ${socket.remotePort}` }] });
  const node = await startFakeNode(t, { range }, { ...tlsOf("n1"), requestCert: true, rejectUnauthorized: false });

  const contexts = { n1: createSecureContext(tlsOf("n1")), n2: createSecureContext(tlsOf("n2")) };
  const forms = [tlsOf, (name) => ({ ...tlsOf(name), checkServerIdentity }), (name) => ({ secureContext: contexts[name] })];
  for (const form of forms) {
    const seenBy = async (name) => (await new Client(node.endpoint, { tls: form(name) }).get("key")).split(" ");
    const first = await seenBy("n1");
    assert.deepEqual(await seenBy("n1"), first);
    assert.notEqual((await seenBy("n2"))[0], first[0]);
  }
});
