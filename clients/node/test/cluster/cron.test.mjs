import assert from "node:assert";
import { execFile } from "node:child_process";
import { hostname } from "node:os";
import { test } from "node:test";
import { promisify } from "node:util";
import * as conch from "../../conch.mjs";
import { captureWarnings, cli, times, until } from "../helpers.mjs";

// The next due time is always half a year away, so that no period ends during a test.
const month = ((new Date().getUTCMonth() + 6) % 12) + 1;
const cron = `30 2 1 ${month} *`;
const lastRun = async (name) => JSON.parse(await conch.get("once/" + name)).runs.at(-1);
const never = () => assert.fail("the job ran");

/** Calls conch once, and reports whether it ran the job. */
async function runsByCommand(name, ...flags) {
  const { stdout } = await promisify(execFile)(process.env.CONCH, ["once", name, "--cron", cron, ...flags, "--", "echo", "ran"]);
  return stdout === "ran\n";
}

test("a cron job runs once in its period, and stores its schedule", async () => {
  const options = { cron, timeZone: "Asia/Tokyo", graceMs: 90_000 };
  const first = await conch.once("node/cron", options, async (lock, run) => {
    const during = await conch.once(lock.name, options, never);
    assert.deepStrictEqual(during, { ran: false, paused: false, run });
    return "value";
  });
  const { run } = first;
  assert.deepStrictEqual([first.ran, first.value, run.attempt, run.missed, run.exit, run.host], [true, "value", 1, 0, 0, hostname()]);
  assert.equal(run.begin.getTime(), Date.UTC(run.end.getUTCFullYear() - (month === 1 ? 0 : 1), month - 1, 1, 2 - 9, 30));
  assert.deepStrictEqual(await conch.once("node/cron", options, never), { ran: false, paused: false, run });
  const stored = await lastRun("node/cron");
  assert.deepEqual([stored.cron, stored.tz, stored.grace_ms, stored.exit], [cron, "Asia/Tokyo", 90_000, 0]);
});

test("Node and conch once share a job", async () => {
  const runsByNode = async (name) => (await conch.once(name, { cron, timeZone: "Europe/Rome" }, () => {})).ran;
  const byCommand = (name) => runsByCommand(name, "--tz", "Europe/Rome");
  assert.deepEqual([await runsByNode("node/first"), await byCommand("node/first")], [true, false]);
  assert.deepEqual([await byCommand("node/second"), await runsByNode("node/second")], [true, false]);
  const ran = await times(6, (i) => (i < 2 ? byCommand : runsByNode)("node/together"));
  assert.equal(ran.filter(Boolean).length, 1);
});

test("the default time zone is that of conch once", async (t) => {
  const { env } = process;
  t.after(() => (process.env = env));
  const zones = [
    [{ TZ: "Asia/Kolkata" }, "Asia/Kolkata"],
    [{ TZ: ":/usr/share/zoneinfo/Europe/Rome" }, "Europe/Rome"],
    [{ TZ: "" }, "UTC"],
    [{ TZ: "Europe/Rome", CRON_TZ: "Asia/Tokyo" }, "Asia/Tokyo"],
  ];
  for (const [variables, zone] of zones) {
    process.env = { ...env, CRON_TZ: "", ...variables };
    await conch.once("node/zone/" + zone, { cron }, () => {});
    assert.equal((await lastRun("node/zone/" + zone)).tz, zone);
  }
  process.env = { ...env, CRON_TZ: "", TZ: "Europe/Rom" };
  await assert.rejects(conch.once("node/zone", { cron }, never), /unknown time zone "Europe\/Rom"/);
});

test("attempts limits the runs of all callers together", async (t) => {
  const warnings = captureWarnings(t);
  const attempts = [];
  const fail = (_, run) => {
    attempts.push(run.attempt);
    throw new Error(`attempt ${run.attempt}`);
  };
  const outcomes = await Promise.allSettled([1, 2].map(() => conch.once("node/attempts", { cron, attempts: 2 }, fail)));
  assert.deepEqual(attempts, [1, 2]);
  assert.deepEqual(warnings(), attempts.map((n) => `job "node/attempts": attempt ${n}; this attempt has failed`));
  assert(outcomes.some(({ reason }) => reason?.message === "attempt 2"));
  assert.equal((await conch.once("node/attempts", { cron, attempts: 2 }, never)).run.exit, 1);
  assert.equal(await runsByCommand("node/attempts", "--attempts", "3"), true);
});

test("a run that has lost its lock throws, or is repeated with attempts", async (t) => {
  captureWarnings(t);
  const loseFirst = async (lock, run) => {
    if (run.attempt > 1) return;
    cli("locks", "break", lock.name, "--token", lock.token, "--reason", "test");
    await until(() => lock.signal.aborted);
  };
  await assert.rejects(conch.once("node/cron-lost", { cron }, loseFirst), { code: "CLAIM_BROKEN" });
  assert.equal((await lastRun("node/cron-lost")).exit, null);
  const { run } = await conch.once("node/cron-repeated", { everyMs: 366 * 86_400_000, attempts: 2 }, loseFirst);
  assert.deepEqual([run.attempt, run.exit], [2, 0]);
});

test("a pause during a run is kept, and ends the retries", async (t) => {
  captureWarnings(t);
  const pauseAndFail = (lock) => {
    cli("jobs", "pause", lock.name);
    throw new Error("before the pause");
  };
  await assert.rejects(conch.once("node/cron-paused", { cron, retry: true }, pauseAndFail), /before the pause/);
  assert.deepEqual(await conch.once("node/cron-paused", { cron, retry: true }, never), { ran: false, paused: true });
});

test("an aborted job is recorded as failed, and frees its lock after the lock delay", async () => {
  const stop = new AbortController();
  const abort = () => {
    stop.abort();
    stop.signal.throwIfAborted();
  };
  const options = { cron, attempts: 3, lockDelayMs: 500, signal: stop.signal };
  await assert.rejects(conch.once("node/cron-aborted", options, abort), { name: "AbortError" });
  assert.equal((await lastRun("node/cron-aborted")).exit, 1);
  await conch.lock("node/cron-aborted", { waitMs: 10_000 }, () => {});
});

test("a result that cannot be recorded is a warning", async (t) => {
  const warning = t.mock.method(process, "emitWarning", () => {});
  const result = await conch.once("node/cron-overwritten", { cron }, (lock) => cli("kv", "put", "once/" + lock.name, "text"));
  assert.deepEqual([result.ran, result.recordError.code, warning.mock.calls.length], [true, "INVALID_ARGUMENT", 1]);
});

test("a wrong clock that moves the call into another period is an error", async (t) => {
  const ahead = Date.now() + 366 * 86_400_000;
  t.mock.method(Date, "now", () => ahead);
  for (const ran of [true, false]) {
    await assert.rejects(
      new conch.Client().once("node/cron-skewed", { cron }, () => {}),
      { code: "CLOCK_SKEW", message: /ahead of the cluster's clock/, details: { ran } },
    );
  }
});

test("invalid schedules are rejected with the reason", async () => {
  const wrong = [
    [{}, /cron or everyMs is required/],
    [{ attempts: 2 }, /cron or everyMs is required/],
    [{ cron: "" }, /cron is empty/],
    [{ cron: "61 * * * *" }, /cron "61 \* \* \* \*"/],
    [{ cron, everyMs: 1000 }, /remove everyMs and at/],
    [{ cron, at: "02:30" }, /remove everyMs and at/],
    [{ cron, timeZone: "Mars" }, /unknown time zone "Mars"/],
    [{ cron, timeZone: "" }, /unknown time zone ""/],
    [{ cron, graceMs: 30 }, /graceMs must be between 1 s and 366 days/],
    [{ cron, attempts: 0 }, /attempts must be a whole number/],
    [{ everyMs: 500, attempts: 2 }, /everyMs must be/],
  ];
  for (const [options, message] of wrong) {
    await assert.rejects(conch.once("node/cron-invalid", options, never), { code: "INVALID_ARGUMENT", message });
  }
  assert.equal(await conch.get("once/node/cron-invalid"), undefined);
});
