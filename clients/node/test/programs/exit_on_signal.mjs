// SIGTERM cancels a wait, releases a held lock, and ends the process with a code of its own.
import { conch, state, until, waiters } from "./_client.mjs";

const stop = new AbortController();
process.once("SIGTERM", () => stop.abort());
const held = await conch.lock("signal/a");
const waiting = conch.lock("signal/a", { signal: stop.signal }).catch((error) => error.name);
await until(() => waiters("signal/a"));
process.kill(process.pid, "SIGTERM");
console.log(await waiting);
await until(async () => !(await waiters("signal/a")));
await held.release();
console.log(await state("signal/a"));
process.exit(143);
