// Uses the installed package from CommonJS, and as an ES module.

const assert = require("node:assert");
const { existsSync } = require("node:fs");
const conch = require("conch-client");

const exported = ["Claim", "Client", "ConchError", "Lost", "NotGranted", "elect", "get", "lead", "lock", "once", "resize"];

async function main() {
  assert.match(require.resolve("conch-client"), /\.cjs$/); // a newer Node could also require an ES module
  assert.deepEqual(Object.keys(conch).sort(), exported);
  const imported = await import("conch-client");
  for (const name of exported) assert.strictEqual(imported[name], conch[name], name);
  for (const file of ["README.md", "LICENSE"]) assert(existsSync(`node_modules/conch-client/${file}`), file);

  const ttlMs = 600_000;
  const tryAgain = () => assert.rejects(imported.lock("installed/node", { ttlMs, waitMs: 0 }), conch.NotGranted);
  await conch.lock("installed/node", { ttlMs }, tryAgain);
}

main();
