import assert from "node:assert";
import { test } from "node:test";
import { CredentialExpiry } from "../src/credential-expiry.mjs";

test("the lifetime of each token is read once, and only a token near its end causes a warning", async (t) => {
  let token;
  const warnings = [];
  const probe = t.mock.fn(async () => ({ expiresInMs: token }));
  const config = { readToken: () => token, readCertificate() {} };
  const expiry = new CredentialExpiry(config, { probe, timeoutMs: () => 1 }, (message) => warnings.push(message));
  for (token of [undefined, "0", "0", "300000", "300000", "20000", "20000"]) await expiry.check("report");
  assert.equal(probe.mock.callCount(), 3);
  assert.deepEqual(warnings, ['the credential expires in 20 s: renew it, or "report" will be lost']);
});
