// close withdraws every request that is not granted yet, or names its lock. The program may exit as soon as close returns.

import assert from "node:assert";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";
import { startFakeNode } from "./helpers.mjs";

/**
 * Runs a program that requests a lock, and closes its client and exits once the node has got the method stuckAt.
 * It returns what the program printed, and the methods that the node responded to afterwards.
 */
async function closeAndExit(t, { stuckAt, ttlMs, reachable }) {
  const answered = [];
  let closing = false;
  const node = await startFakeNode(t, (method, _, response) => {
    if (method === stuckAt && !closing) {
      closing = true;
      child.stdin.end();
      return undefined;
    }
    if (closing && !reachable) return void response.destroy();
    if (closing) answered.push(method);
    return { session: "1" };
  });
  const program = `
    const { Client } = await import(${JSON.stringify(new URL("../src/index.mjs", import.meta.url))});
    const client = new Client("${node.endpoint}");
    client.lock("report", { ttlMs: ${ttlMs} }).catch(() => {});
    process.stdin.resume().on("end", () => client.close().then(() => process.exit(0)));`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", program]);
  const [stderr] = await Promise.all([text(child.stderr), once(child, "exit")]);
  return { stderr, answered };
}

describe("close", { concurrency: true }, () => {
  for (const [what, stuckAt, ttlMs, wanted] of [
    ["a wait", "Acquire", 300_000, ["CancelClaim", "CloseSession"]],
    ["an acquisition whose session is unknown", "OpenSession", 10_000, ["OpenSession", "CancelClaim", "CloseSession"]],
  ]) {
    test(`withdraws ${what}`, async (t) => {
      const { stderr, answered } = await closeAndExit(t, { stuckAt, ttlMs, reachable: true });
      assert.deepEqual([...new Set(answered)].slice(-wanted.length), wanted);
      assert.equal(stderr, "");
    });

    test(`names the lock of ${what} that it cannot withdraw`, async (t) => {
      const { stderr } = await closeAndExit(t, { stuckAt, ttlMs, reachable: false });
      assert.match(stderr, new RegExp(`ConchWarning: .* so report may stay held for up to ${ttlMs / 1000 + 5.5} s`));
    });
  }
});
