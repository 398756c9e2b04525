// A child process and a worker thread see the parent's lock as held, and their ends do not release it.
import { fork } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { Worker, isMainThread, parentPort } from "node:worker_threads";
import { conch, state } from "./_client.mjs";

const file = fileURLToPath(import.meta.url);
if (!isMainThread) {
  parentPort.postMessage(await state("child/a"));
} else if (process.send) {
  process.send(await state("child/a"), () => process.disconnect());
} else {
  await conch.lock("child/a", async (lock) => {
    for (const start of [() => fork(file), () => new Worker(file)]) {
      const child = start();
      const [[seen]] = await Promise.all([once(child, "message"), once(child, "exit")]);
      console.log(seen, await state("child/a"));
    }
    await lock.put("child/key", "still held");
  });
  console.log(await conch.get("child/key"));
}
