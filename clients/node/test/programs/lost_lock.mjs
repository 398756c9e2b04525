// An operator breaks a lock, whose signal then stops the child process that does the work.
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { conch } from "./_client.mjs";

const run = promisify(execFile);
try {
  await conch.lock("lost/a", async (lock) => {
    const working = run("sleep", ["50"], { signal: lock.signal }).catch((error) => error.name);
    await run(process.env.CONCH, ["sessions", "end", lock.session, "--reason", "test"]);
    console.log(await working, lock.remainingMs());
  });
} catch (error) {
  console.log(error instanceof conch.Lost, error.name);
}
