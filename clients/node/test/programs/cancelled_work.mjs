// A timeout aborts the work under a lock. The work either throws, or handles the abort and returns.
import { setTimeout as sleep } from "node:timers/promises";
import { conch, state } from "./_client.mjs";

const work = () => sleep(50_000, undefined, { signal: AbortSignal.timeout(10) });
const options = { lockDelayMs: 600_000 };
console.log(await conch.lock("cancelled/a", options, work).catch((error) => error.name), await state("cancelled/a"));
console.log(await conch.lock("cancelled/b", options, () => work().catch(() => "returned")), await state("cancelled/b"));
