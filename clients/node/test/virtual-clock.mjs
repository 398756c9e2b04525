// Lets a test move the client's clock forward. Import this file before the client, whose engine then runs in the test's thread.

import { syncBuiltinESMExports } from "node:module";
import workerThreads from "node:worker_threads";

let skippedMs = 0;
let pausesMs = [];
const realUptime = process.uptime.bind(process);
process.uptime = () => realUptime() + (skippedMs += pausesMs.pop() ?? 0) / 1000;

workerThreads.Worker = function forbidden() {
  throw new Error("workers are forbidden, as with --permission");
};
syncBuiltinESMExports();

/** Moves the clock forward. For the client, the process has been paused. */
export function skip(ms) {
  skippedMs += ms;
}

/** Moves the clock forward at each of its next readings. For the client, the process is paused in the middle of its work. */
export function skipAtReadings(count, ms) {
  pausesMs = Array(count).fill(ms);
}
