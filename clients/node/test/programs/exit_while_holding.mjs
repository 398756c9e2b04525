// A held lock does not keep the process alive, and is not released by its exit.
import { execFileSync } from "node:child_process";
import { clientUrl, state } from "./_client.mjs";

for (const [name, ending] of [
  ["exit/end", ""],
  ["exit/call", "process.exit(0);"],
]) {
  const program = `const conch = await import("${clientUrl}"); await conch.lock("${name}", { ttlMs: 600_000 }); ${ending}`;
  execFileSync(process.execPath, ["--input-type=module", "-e", program]);
  console.log(name, await state(name));
}
process.exitCode = 3;
