import assert from "node:assert";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Client, Lost } from "../src/index.mjs";
import { captureWarnings, granted, openClient, startFakeNode, until } from "./helpers.mjs";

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
  captureWarnings(t);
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
  captureWarnings(t);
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

const large = { session: "17672256000001", token: "17672256000002", revision: "1" };

/** Starts a node that records the requests, and breaks each lock at its first long poll. With silently, only keep-alives report that. */
async function startBreakingNode(t, { silently = false } = {}) {
  const requests = [];
  const node = await startFakeNode(t, (method, body) => {
    requests.push({ method, ...body });
    if (method.startsWith("/")) return silently ? undefined : { lock: {} };
    if (method === "OpenSession") return { session: large.session, acquire: large, campaign: large };
    if (method === "Acquire" || method === "Campaign") return { code: "CLAIM_BROKEN", message: "broken by an operator" };
    if (method === "KeepAlive") return { alive: [{ session: large.session }], lost: [large.session] };
    if (method === "ShowSession") return { session: { locks: ["job"], elections: ["job"] } };
    return {};
  });
  return { endpoint: node.endpoint, sent: (...methods) => requests.filter(({ method }) => methods.includes(method)) };
}

test("lock and elect throw Lost, however the work ends after a loss", async (t) => {
  captureWarnings(t);
  const own = new Error("the rollback failed");
  const works = [
    [({ signal }) => sleep(600_000, undefined, { signal })],
    [({ signal }) => promisify(execFile)("sleep", ["600"], { signal })],
    [({ signal }) => until(() => signal.aborted).then(() => Promise.reject(own)), own],
  ];
  const client = new Client((await startBreakingNode(t)).endpoint);
  for (const take of [client.lock, client.elect]) {
    for (const [work, cause] of works) {
      const error = await take("job", work).catch((thrown) => thrown);
      assert.deepEqual([error instanceof Lost, error.code], [true, "CLAIM_BROKEN"], error.stack);
      if (cause) assert.equal(error.cause, cause);
    }
  }
});

test("a keep-alive that reports a lost grant ends the lock, and does not extend it", async (t) => {
  captureWarnings(t);
  const { core, lock } = openClient((await startBreakingNode(t, { silently: true })).endpoint);
  const claim = await lock("job");
  const [hold] = core.held;
  const { deadline } = hold;
  assert(await core.keepAlives.renew([hold], false));
  await hold.endReport;
  assert.deepEqual([hold.deadline, claim.signal.reason?.code, claim.token], [deadline, "CLAIM_BROKEN", Number(large.token)]);
});

test("a holder that gives its session up closes it as lost, and only after its work", async (t) => {
  captureWarnings(t);
  const node = await startBreakingNode(t, { silently: true });
  const { core, lock } = openClient(node.endpoint);
  const work = async (claim) => {
    await claim.setValue("unfinished");
    [...core.held][0].isOver(Infinity);
    await core.transport.request("Range", { key: "job" });
    assert.deepEqual(node.sent("Release", "CloseSession"), []);
  };
  await assert.rejects(lock("job", work), (error) => error.code === "SESSION_OVER" && !error.cause);
  assert.deepEqual(node.sent("Release", "CloseSession"), [{ method: "CloseSession", session: large.session, reason: "lost" }]);
});

test("the default lock delay extends the session, and only other delays are part of the claim", async (t) => {
  for (const [options, want] of [
    [{}, [15_500, undefined]],
    [{ lockDelayMs: 0 }, [10_000, undefined]],
    [{ lockDelayMs: 2_000 }, [10_000, 2_000]],
    [{ atMostMs: 60_000 }, [10_000, 5_500]],
    [{ atMostMs: 60_000, lockDelayMs: 0 }, [10_000, undefined]],
  ]) {
    let sent;
    const node = await startFakeNode(t, (method, body) => {
      if (method === "OpenSession") sent = [body.ttlMs, body.acquire.lockDelayMs];
      return method.startsWith("/") ? undefined : { ...granted, atMostMs: "60000" };
    });
    await new Client(node.endpoint).lock("job", options, () => {});
    assert.deepEqual(sent, want);
  }
});

test("a program without a logger prints a loss", async (t) => {
  const program = `
    const { Client } = await import(${JSON.stringify(new URL("../src/index.mjs", import.meta.url))});
    const work = ({ signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve));
    await new Client("${(await startBreakingNode(t)).endpoint}").lock("job", work).catch(() => {});`;
  const { stderr } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);
  assert.match(stderr, /ConchWarning: lost lock job: /);
});
