import assert from "node:assert";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { inspect } from "node:util";
import { Client } from "../conch.mjs";
import { parseClusterUrl, trustAnchor } from "../src/cluster-url.mjs";
import { readSettings } from "../src/config.mjs";

const vectors = readFileSync(new URL("../../urls.txt", import.meta.url), "utf8").split("\n");
const rows = (kind) => vectors.filter((line) => line.startsWith(`${kind}|`)).map((line) => line.split("|").slice(1));
const [[, key, token]] = rows("valid");
const url = `conch://${key}:${token}@a,b:1/team`;

/** Returns the settings of a client in an environment. */
function settingsWith(variables, endpoints, options) {
  const { env } = process;
  process.env = variables;
  try {
    return readSettings(endpoints, options);
  } finally {
    process.env = env;
  }
}

test("the parser agrees with the shared vectors", () => {
  assert(["valid", "invalid", "anchor"].every((kind) => rows(kind).length));
  for (const [text, ...parts] of rows("valid")) {
    const parsed = parseClusterUrl(text);
    assert.deepStrictEqual([parsed.key, parsed.token, parsed.endpoints.join(), parsed.cell], parts);
  }
  for (const [text, cause] of rows("invalid")) {
    const message = `invalid cluster URL: ${cause}; copy the whole URL that conch access prints (INVALID_ARGUMENT)`;
    assert.throws(() => parseClusterUrl(text), { message }, text);
  }
  for (const [clusterKey, der] of rows("anchor")) assert.equal(trustAnchor(clusterKey).toString("hex"), der);
});

test("options come before the URL, and variables fill only what the URL lacks", () => {
  const variables = { CONCH_CELL: "other", CONCH_CREDENTIAL_FILE: "/token", CONCH_CACERT: "/ca" };
  const parts = (s) => [s.endpoints.join(), s.token ?? s.tokenFile, s.clusterKey || s.tlsFiles.ca || s.tls.ca, s.cell];
  const full = { ...variables, CONCH_URL: url };
  assert.deepEqual(parts(settingsWith(full)), ["a:7654,b:1", token, key, "team"]);
  assert.deepEqual(parts(settingsWith({ ...full, CONCH_ENDPOINTS: "B:1,c:2" })), ["a:7654,b:1", token, key, "team"]);
  assert.deepEqual(parts(settingsWith({ ...variables, CONCH_ENDPOINTS: url })), ["a:7654,b:1", token, key, "team"]);
  assert.deepEqual(parts(settingsWith(full, "c:2")), ["c:2", token, key, "team"]);
  assert.deepEqual(parts(settingsWith(full, "conch://c")), ["c:7654", "/token", "/ca", "other"]);
  assert.deepEqual(parts(settingsWith(full, "", { token: "t", tls: { ca: "own" }, cell: "c" })), ["a:7654,b:1", "t", "own", "c"]);
  assert.deepEqual(settingsWith({ CONCH_URL: "conch://a" }).tls, {});
  assert.throws(() => settingsWith({ ...full, CONCH_ENDPOINTS: "c:2" }), /have no address in common: unset one/);
});

test("no error and no inspection shows the token", () => {
  const shown = (value) => inspect(value, { depth: Infinity, showHidden: true, getters: true });
  assert(!shown(new Client(url)).includes(token));
  for (const [variables, endpoints, message] of [
    [{}, url.slice(1), /^invalid cluster URL/],
    [{}, [url, "c:port"], /^invalid cluster URL/],
    [{ CONCH_URL: `${url}!` }, "", /^CONCH_URL: invalid cluster URL/],
    [{ CONCH_ENDPOINTS: `${key}:${token}` }, "", /^CONCH_ENDPOINTS: invalid cluster URL/],
    [{ CONCH_CREDENTIAL_FILE: url }, "", /^expected a file name/],
  ]) {
    assert.throws(
      () => settingsWith(variables, endpoints),
      (error) => message.test(error.message) && !shown(error).includes(token),
    );
  }
});
