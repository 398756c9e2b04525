// A user's Node service with default settings. worker.go describes its variables.

import { once } from "node:events";
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import * as conch from "../../../clients/node/conch.mjs";

const { WORK_NAME: name, WORK_RESOURCE, WORK_MACHINE, WORK_PERIOD, WORK_ATTEMPTS, WORK_GUARD } = process.env;
const everyMs = 1000 * Number(WORK_PERIOD);

/** @param {"work" | "check"} verb @param {AbortSignal} signal */
async function useResource(verb, signal) {
  const [host, port] = WORK_RESOURCE.split(":");
  const resource = connect(Number(port), host);
  try {
    for (let response = "more"; response !== "done"; ) {
      if (response === "more") resource.write(`${verb} ${WORK_MACHINE} 0\n`);
      else if (response !== "hang") throw new Error(response);
      response = String(await once(resource, "data", { signal })).trim();
    }
  } finally {
    resource.destroy();
  }
}

/** @param {conch.Claim} lock */
const work = (lock) => useResource("work", lock.signal);

/** @param {AbortSignal} signal */
const healthCheck = (signal) => useResource("check", signal);

/** @param {Error} error */
const report = (error) => console.error(`${name}: ${error.message}`);

async function schedule() {
  const options = { everyMs, attempts: Number(WORK_ATTEMPTS), atMostMs: WORK_GUARD && 1000 * Number(WORK_GUARD) };
  for (;;) {
    await sleep(everyMs - (Date.now() % everyMs) + 100);
    await conch.once(name, options, work).catch(report);
  }
}

await (everyMs ? schedule() : conch.lead(name, WORK_GUARD ? { healthCheck } : {}, work).catch(report));
