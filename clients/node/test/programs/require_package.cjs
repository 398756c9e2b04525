// A CommonJS program requires the package, and a dependency imports it. Both must get the same classes.
const { existsSync, mkdirSync, symlinkSync, writeFileSync } = require("node:fs");
const { createRequire } = require("node:module");
const { resolve } = require("node:path");

async function main() {
  if (!existsSync(resolve(process.env.CONCH_CLIENT_DIR, "conch.cjs"))) return console.log("the package has no CommonJS file");
  mkdirSync("node_modules");
  symlinkSync(process.env.CONCH_CLIENT_DIR, "node_modules/conch-client");
  writeFileSync("dependency.mjs", 'export { lock } from "conch-client";');
  const conch = createRequire(resolve("program.cjs"))("conch-client");
  const { lock } = await import(resolve("dependency.mjs"));
  const error = await conch.lock("package/a", () => lock("package/a", { waitMs: 0 }).catch((thrown) => thrown));
  console.log(error instanceof conch.NotGranted);
}

main();
