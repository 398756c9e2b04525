import assert from "node:assert";
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import tls, { checkServerIdentity, createSecureContext } from "node:tls";
import { promisify } from "node:util";
import { Client } from "../../conch.mjs";
import { startFakeNode } from "../fake-node.mjs";
import { cli, runProgram } from "../helpers.mjs";

/** Creates certificates, and returns a function that gives the TLS options of n1 or n2. */
function createCertificates(t) {
  const directory = mkdtempSync(join(tmpdir(), "conch-"));
  t.after(() => rmSync(directory, { recursive: true }));
  cli("certs", "create", "--dir", join(directory, "certs"), "--node", "n1=127.0.0.1", "--node", "n2=127.0.0.1");
  const read = (file) => readFileSync(join(directory, "certs", file));
  return (name) => ({ ca: read("nodes-ca.pem"), cert: read(`${name}.pem`), key: read(`${name}.key`) });
}

test("clients share a TLS connection only if their certificates are the same", async (t) => {
  const tlsOf = createCertificates(t);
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

test("the worker trusts the default CAs of the main thread", { skip: !tls.setDefaultCACertificates }, async (t) => {
  const certificates = createCertificates(t)("n1");
  const node = await startFakeNode(t, {}, certificates);
  const file = join(tmpdir(), `conch-ca-${process.pid}.pem`);
  writeFileSync(file, certificates.ca);
  t.after(() => rmSync(file));
  const get = `console.log(await new conch.Client("${node.endpoint}", { tls: {} }).get("key").catch((error) => error.code));`;
  const trust = (list) => `tls.setDefaultCACertificates(${list});`;
  const [changed, system] = await Promise.all([
    runProgram(node, trust(JSON.stringify([String(certificates.ca)])) + get + trust("tls.rootCertificates") + get),
    runProgram(node, get, { flags: ["--use-system-ca"], env: { SSL_CERT_FILE: file } }),
  ]);
  assert.deepEqual([changed.stdout, system.stdout], ["value\nUNAVAILABLE\n", "value\n"]);
});

test("NODE_TLS_REJECT_UNAUTHORIZED does not send the URL's token to a server without the cluster key", async (t) => {
  const node = await startFakeNode(t, {}, createCertificates(t)("n1"));
  const [, key, token] = /^valid\|[^|]*\|([^|]+)\|([^|]+)/m.exec(readFileSync(new URL("../../../urls.txt", import.meta.url), "utf8"));
  const env = { NODE_TLS_REJECT_UNAUTHORIZED: "0", CONCH_URL: `conch://${key}:${token}@${node.endpoint}` };
  const options = { env, cwd: new URL("../..", import.meta.url) };
  const running = promisify(execFile)(process.execPath, ["-e", 'require("./conch.cjs").get("key")'], options);
  await assert.rejects(running, { stderr: /ConchError: .* the cluster key in CONCH_URL does not match/ });
  assert.deepEqual(node.requests, []);
});
