import assert from "node:assert";
import { test } from "node:test";
import { Client } from "../src/index.mjs";
import { granted, startFakeNode, until } from "./helpers.mjs";

/**
 * Lets the client's periodic check find that a lock is gone. The requests for the reason fail with codes, the last of which repeats.
 * Returns the codes that the signal and the release report, and whether the session was closed.
 */
async function loseLock(t, codes) {
  let gone = false;
  let requests = 0;
  const outcome = {};
  const node = await startFakeNode(t, (method) => {
    if (method.startsWith("/")) return undefined;
    if (method === "ShowSession") return { session: { locks: gone ? [] : ["job"] } };
    if (method === "Acquire" && gone) return { code: codes[requests++] ?? codes.at(-1), message: "injected" };
    if (method === "CloseSession") outcome.closed = true;
    return granted;
  });
  const work = async ({ signal }) => {
    gone = true;
    await until(() => signal.aborted);
    outcome.signal = signal.reason.code;
  };
  outcome.release = await new Client(node.endpoint).lock("job", { ttlMs: 600_000 }, work).catch((error) => error.code);
  return outcome;
}

test("a loss is reported without its reason if a node fails, and the release finds the reason", async (t) => {
  const cases = [
    [["UNKNOWN_OUTCOME", "CLAIM_BROKEN"], "CLAIM_BROKEN"],
    [["NO_LEADER", "CLAIM_BROKEN"], "CLAIM_BROKEN"],
    [["UNAVAILABLE", "CLAIM_EXPIRED"], "CLAIM_EXPIRED"],
    [["OVERLOADED", "CLAIM_BROKEN"], "NOT_HOLDER"],
    [["NO_LEADER", "SESSION_NOT_FOUND"], "NOT_HOLDER"],
    [["NO_LEADER"], "NOT_HOLDER"],
  ];
  const check = async ([codes, release]) => {
    assert.deepEqual({ codes, ...(await loseLock(t, codes)) }, { codes, signal: "NOT_HOLDER", release, closed: true });
  };
  await Promise.all(cases.map(check));
});

test("a holder whose session an operator has ended learns the operator's name and reason with the loss", async (t) => {
  let returnEarly;
  const startNode = (onHistory) =>
    startFakeNode(t, async (method) => {
      if (method.startsWith("/")) return { code: "LOCK_NOT_FOUND", message: "injected" };
      if (method === "Acquire" && returnEarly) return { code: "SESSION_NOT_FOUND", message: "injected" };
      if (method !== "LockHistory") return granted;
      onHistory();
      return { tenures: [{ token: granted.token, byIdentity: "ann", reason: "maintenance" }] };
    });
  const loss = { code: "SESSION_OVER", message: /ended by an operator \(ann\): maintenance/ };

  const waiting = new Client((await startNode(() => {})).endpoint).lock("job", { ttlMs: 600_000 }, async (lock) => {
    returnEarly = () => {};
    await until(() => lock.signal.aborted);
    assert.throws(() => lock.check(), loss);
  });
  await assert.rejects(waiting, loss);

  // Work that ends during the lookup has not been protected until its end.
  returnEarly = undefined;
  const client = new Client((await startNode(() => returnEarly())).endpoint);
  await assert.rejects(client.lock("job", { ttlMs: 600_000 }, () => new Promise((resolve) => (returnEarly = resolve))), loss);
});
