// An operator ends a holder's session. The work logs why it stops, from the signal and from check.
import { execFile } from "node:child_process";
import { once } from "node:events";
import { promisify } from "node:util";
import { conch } from "./_client.mjs";

const namesReason = (error) => /operator \(.+\): maintenance/.test(error.message);
const holding = conch.lock("reason/a", async (lock) => {
  const logged = once(lock.signal, "abort").then(() => console.log("signal", namesReason(lock.signal.reason)));
  await promisify(execFile)(process.env.CONCH, ["sessions", "end", lock.session, "--reason", "maintenance"]);
  await logged;
  try {
    lock.check();
  } catch (error) {
    console.log("check", namesReason(error));
  }
});
await holding.catch((error) => console.log("lock", namesReason(error)));
