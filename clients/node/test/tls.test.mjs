import assert from "node:assert";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { rootCertificates } from "node:tls";
import { Config } from "../src/config.mjs";

const [firstCA, secondCA] = rootCertificates;

/** Returns the TLS options of the next request. */
const optionsOf = (config) => config.credentialsFor(config.endpoints[0]).tls;

test("a CA file is parsed once for all clients, and again when it changes", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "conch-"));
  process.env.CONCH_CACERT = join(directory, "ca.pem");
  t.after(() => rmSync(directory, { recursive: true }));
  writeFileSync(process.env.CONCH_CACERT, firstCA);
  const config = new Config("127.0.0.1:7654", {});
  const { secureContext } = optionsOf(config);
  t.mock.method(Date, "now", () => Infinity); // the file is old enough to be cached
  assert.strictEqual(optionsOf(config).secureContext, secureContext);
  assert.strictEqual(optionsOf(new Config("127.0.0.1:7654", {})).secureContext, secureContext);

  writeFileSync(process.env.CONCH_CACERT, `${firstCA}\n${secondCA}`);
  assert.notStrictEqual(optionsOf(config).secureContext, secureContext);
});

test("TLS settings are compared by their content", () => {
  const tls = { ca: Buffer.from(secondCA) };
  const config = new Config("127.0.0.1:7654", { tls });
  const { secureContext } = optionsOf(config);
  assert.strictEqual(optionsOf(new Config("127.0.0.1:7654", { tls: { ca: Buffer.from(secondCA) } })).secureContext, secureContext);

  tls.ca = firstCA;
  assert.notStrictEqual(optionsOf(config).secureContext, secureContext);
});
