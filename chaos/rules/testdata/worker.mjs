// A user's Node program. worker.go describes its arguments.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, Lost, NotGranted } from "../../../clients/node/conch.mjs";

const [call, kind, wait] = process.argv.slice(2);
/** @param {string} line */
const say = (line) => writeSync(1, `${line}\n`);
const blockLoop = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
/** @type {import("../../../clients/node/conch.mjs").ClientOptions["logger"]} */
const logger = { info: (message) => say(`INFO ${message}`), warn: (message) => say(`WARNING ${message}`) };
const client = new Client(undefined, { logger });

/** @param {import("../../../clients/node/conch.mjs").Claim} lock */
async function work(lock) {
  const { signal } = lock;
  if (kind === "nested") {
    say("outer");
    await client.lock("inner", { under: [lock] }, () => say("working"));
    return;
  }
  if (kind === "child") {
    await once(spawn(String(process.env.CHILD), { signal, stdio: ["ignore", "inherit", "inherit"] }), "exit");
    return;
  }
  say("working");
  if (kind === "fail") throw new Error("the work fails");
  if (kind === "exit") process.exit(3);
  if (kind === "hang") blockLoop();
  if (kind !== "steps") return;
  for (;;) {
    await sleep(100, undefined, { signal });
    say("working");
  }
}

/** @param {Promise<unknown>} pending */
async function report(pending) {
  try {
    await pending;
    say("ended done");
  } catch (error) {
    if (error instanceof Lost) say(`ended lost ${error}`);
    else say(`ended ${error instanceof NotGranted ? "not-granted" : "error"} ${error}`);
  }
}

/** @param {number} seconds */
const runLocked = (seconds) => report(client.lock("billing/outbox", seconds ? { waitMs: 1000 * seconds } : {}, work));

process.on("SIGUSR2", () => {
  say("hanging");
  blockLoop();
});
if (call === "background") {
  void runLocked(0);
  const [line] = await once(createInterface({ input: process.stdin }), "line");
  if (line === "fail") throw new Error("the main code fails");
  process.exit(0);
}
await (call === "lead" ? report(client.lead("billing/outbox", work)) : runLocked(Number(wait)));
createInterface({ input: process.stdin }).on("line", () => runLocked(2));
