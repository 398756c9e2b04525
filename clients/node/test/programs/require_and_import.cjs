// A CommonJS program loads the client with import().
const { join } = require("node:path");
const { pathToFileURL } = require("node:url");

import(pathToFileURL(join(process.env.CONCH_CLIENT_DIR, "conch.mjs"))).then(async (conch) => {
  const names = ["Claim", "Client", "ConchError", "Lost", "NotGranted", "elect", "get", "lock", "once", "resize"];
  console.log(names.map((name) => typeof conch[name]).join());
  console.log(await conch.lock("commonjs/a", (lock) => lock instanceof conch.Claim));
});
