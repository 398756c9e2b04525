// A user's Node program. worker.go describes its arguments.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, writeSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, Lost, NotGranted } from "../../../clients/node/conch.mjs";

const [call, kind, wait] = process.argv.slice(2);
/** @param {string} line */
const say = (line) => writeSync(1, `${line}\n`);
const blockLoop = (seconds = Infinity) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000 * seconds);
/** @type {import("../../../clients/node/conch.mjs").ClientOptions["logger"]} */
const logger = { info: (message) => say(`INFO ${message}`), warn: (message) => say(`WARNING ${message}`) };
const client = new Client({ logger });
const stop = new AbortController();
let hasWorked = false;
const leadOptions = kind === "unhealthy" ? { healthCheck: () => !hasWorked } : {};

/** @param {import("../../../clients/node/conch.mjs").Claim} lock */
async function work(lock) {
  const signal = AbortSignal.any([lock.signal, stop.signal]);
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
  hasWorked = true;
  if (kind === "fail") throw new Error("the work fails");
  if (kind === "exit") process.exit(3);
  if (kind === "hang" || kind === "unhealthy") blockLoop();
  if (kind === "gated") {
    while (!existsSync(String(process.env.GATE))) await sleep(100, undefined, { signal });
  }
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

/** @param {number} seconds @param {AbortSignal} [signal] */
const runLocked = (seconds, signal) => report(client.lock("billing/outbox", { signal, ...(seconds && { waitMs: 1000 * seconds }) }, work));

process.on("SIGUSR2", () => {
  say("hanging");
  blockLoop(Number(process.env.BLOCK_SECONDS));
});
if (call === "background") {
  void runLocked(0, stop.signal);
  for await (const line of createInterface({ input: process.stdin })) {
    if (line === "fail") throw new Error("the main code fails");
    if (line === "close") await client.close();
    if (line !== "cancel") process.exit(0);
    stop.abort();
  }
} else if (call === "once") {
  await report(client.once("billing/outbox", { cron: "@yearly", timeZone: "UTC", attempts: 2 }, work));
} else {
  await (call === "lead" ? report(client.lead("billing/outbox", leadOptions, work)) : runLocked(Number(wait)));
}
createInterface({ input: process.stdin }).on("line", () => runLocked(2));
