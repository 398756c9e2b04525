// What the tests of the client share.

import { execFile, execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

/** Waits until a condition is true. */
export async function until(condition) {
  while (!(await condition())) await sleep(20);
}

/** Runs n calls at the same time. */
export const times = (n, call) => Promise.all(Array.from({ length: n }, (_, i) => call(i)));

/** Runs the body of an async function in a new process, with the module conch and a client of a node. */
export function runProgram(node, body, { flags = [], env = {}, shell = "" } = {}) {
  const program = `
    const conch = require(${JSON.stringify(fileURLToPath(new URL("../conch.cjs", import.meta.url)))});
    const client = new conch.Client("${node.endpoint}");
    const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
    (async () => { ${body} })();`;
  const command = ["-c", `${shell}\nexec "$@"`, "sh", process.execPath, ...flags, "-e", program];
  return promisify(execFile)("sh", command, { env: { ...process.env, ...env } });
}

/** Runs the conch command that the variable CONCH names. */
export const cli = (...args) => execFileSync(process.env.CONCH, args.map(String));

/** Returns a lock as the cluster's HTTP API shows it. */
export async function shown(name) {
  const [endpoint] = process.env.CONCH_ENDPOINTS.split(",");
  const response = await fetch(`http://${endpoint}/conch.v1.Conch/ShowLock`, { method: "POST", body: JSON.stringify({ name }) });
  return (await response.json()).lock ?? {};
}

/** Expects warnings until the end of a test, and returns a function that lists their messages, without stacks. */
export function captureWarnings(t) {
  const { mock } = t.mock.method(process, "emitWarning", () => {});
  return () => mock.calls.map((call) => call.arguments[0].split("\n")[0]);
}

// A warning that no test expects is a failure, such as that of too many listeners.
process.on("warning", (warning) => {
  if (warning.name !== "ExperimentalWarning") throw warning;
});
