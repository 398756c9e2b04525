import assert from "node:assert";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { rootCertificates } from "node:tls";
import { Credentials } from "../src/credentials.mjs";

const [firstCA, secondCA] = rootCertificates;

/** Returns the name of a file that lasts until the end of a test. */
function temporaryFile(t, text) {
  const directory = mkdtempSync(join(tmpdir(), "conch-"));
  t.after(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "file"), text);
  return join(directory, "file");
}

test("a CA file is parsed once for all clients, and again when it changes", (t) => {
  const settings = { tls: {}, tlsFiles: { ca: temporaryFile(t, firstCA) } };
  const credentials = new Credentials(settings);
  const { tls } = credentials.read();
  assert.strictEqual(credentials.read().tls, tls);
  assert.strictEqual(new Credentials(settings).read().tls, tls);
  writeFileSync(settings.tlsFiles.ca, `${firstCA}\n${secondCA}`);
  assert.notStrictEqual(credentials.read().tls.secureContext, tls.secureContext);
});

test("TLS settings are compared by their content", () => {
  const optionsFor = (ca) => new Credentials({ tls: { ca: Buffer.from(ca) }, tlsFiles: {} }).read().tls;
  assert.strictEqual(optionsFor(secondCA), optionsFor(secondCA));
  assert.notStrictEqual(optionsFor(secondCA), optionsFor(firstCA));
});

test("the last usable contents stay in effect while a file is empty, cut short or gone", (t) => {
  const files = [temporaryFile(t, "conch_first\n"), temporaryFile(t, firstCA)];
  const credentials = new Credentials({ tokenFile: files[0], tls: {}, tlsFiles: { ca: files[1] } });
  const { tls } = credentials.read();
  for (const damage of [(file) => writeFileSync(file, ""), (file) => writeFileSync(file, firstCA.slice(0, 100)), (file) => rmSync(file)]) {
    files.forEach(damage);
    assert.equal(credentials.read().token, "conch_first");
    assert.strictEqual(credentials.read().tls, tls);
  }
  writeFileSync(files[0], "conch_second");
  assert.equal(credentials.read().token, "conch_second");
});

test("only a token or a JWT is taken from a file", (t) => {
  const read = (text) => new Credentials({ tokenFile: temporaryFile(t, text) }).read().token;
  assert.deepEqual([read("\ufeffconch_a_b\r\n"), read("eyJh.eyJi.c-_")], ["conch_a_b", "eyJh.eyJi.c-_"]);
  assert.throws(() => read("password"), { message: /^\S+file contains neither an access token nor a JWT \(INVALID_ARGUMENT\)$/ });
});
