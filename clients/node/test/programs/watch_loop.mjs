// Leaving the loop of a watch lets the process exit.
import { conch } from "./_client.mjs";

const client = new conch.Client();
await client.lock("watch/lock", async (lock) => {
  for await (const value of client.watch("watch/key")) {
    console.log(value);
    if (value === "2") break;
    await lock.put("watch/key", String(Number(value ?? 0) + 1));
  }
});
