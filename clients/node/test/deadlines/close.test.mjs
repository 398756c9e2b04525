// close withdraws every request that is not granted yet, or names its lock. The program may exit as soon as close returns.

import assert from "node:assert";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { describe, test } from "node:test";
import { startFakeNode } from "../fake-node.mjs";

/**
 * Runs a program that requests a lock, and closes its client and exits once the node has got the method stuckAt.
 * It returns what the program printed, and the methods that the node responded to afterwards.
 */
async function closeAndExit(t, { stuckAt, ttlMs, reachable }) {
  const node = await startFakeNode(t);
  let before = 0;
  node.handlers[stuckAt] = () => {
    before = node.requests.length;
    node.handlers = reachable ? node.defaults : { hello: node.cut, whoAmI() {} };
    if (!reachable) node.cut();
    child.stdin.end();
  };
  const program = `
    const { Client } = await import(${JSON.stringify(new URL("../../conch.mjs", import.meta.url))});
    const client = new Client("${node.endpoint}");
    client.lock("report", { ttlMs: ${ttlMs} }).catch(() => {});
    process.stdin.resume().on("end", () => client.close().then(() => process.exit(0)));`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", program]);
  const [stderr] = await Promise.all([text(child.stderr), once(child, "exit")]);
  const operations = node.requests.slice(before).map(({ operation }) => operation);
  return { stderr, answered: operations.filter((operation) => /Session|Claim/.test(operation)) };
}

describe("close", { concurrency: true }, () => {
  for (const [what, stuckAt, ttlMs, wanted] of [
    ["a wait", "acquire", 300_000, ["cancelClaim", "closeSession"]],
    ["an acquisition whose session is unknown", "openSession", 10_000, ["openSession", "cancelClaim", "closeSession"]],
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
