import assert from "node:assert";
import { hostname } from "node:os";
import { test } from "node:test";
import * as conch from "../../conch.mjs";
import { captureWarnings, cli, shown, times, until } from "../helpers.mjs";

const everyMs = 366 * 86_400_000;
const record = async (name) => JSON.parse(await conch.get("once/" + name));

test("a call is skipped while the job runs, and a failed job is retried", async (t) => {
  const warnings = captureWarnings(t);
  const result = await conch.once("node/flaky", { everyMs, retry: true }, async (lock, run) => {
    const other = await conch.once(lock.name, { everyMs }, () => {});
    if (other.ran || other.run.exit !== undefined) process.exitCode = 1;
    if (run.attempt === 1) throw new Error("first attempt");
    return "value";
  });
  assert.deepEqual([result.ran, result.value, result.run.attempt, result.run.exit], [true, "value", 2, 0]);
  assert.deepEqual(warnings(), ['job "node/flaky": first attempt; this attempt has failed']);
});

test("unknown fields of the record are kept", async () => {
  await conch.once("node/extended", { everyMs }, async (lock) => {
    const extended = { ...(await record(lock.name)), future: [1] };
    extended.runs[0].future = 2;
    cli("kv", "put", "once/" + lock.name, JSON.stringify(extended));
  });
  const got = await record("node/extended");
  assert.deepEqual([got.future, got.runs[0].future, got.runs[0].exit], [[1], 2, 0]);
});

test("a pause ends the retries", async (t) => {
  captureWarnings(t);
  const pause = (lock) => (cli("jobs", "pause", lock.name), Promise.reject(new Error("before the pause")));
  await assert.rejects(conch.once("node/paused", { everyMs, retry: true }, pause), /before the pause/);
  await conch.lock("node/paused", async () => assert((await conch.once("node/paused", { everyMs, retry: true }, () => {})).paused));
  cli("jobs", "resume", "node/paused");
  const resumed = await conch.once("node/paused", { everyMs, retry: true }, () => assert.fail("the dropped retry has run"));
  assert.deepEqual([resumed.ran, resumed.paused], [false, false]);
});

test("a job that is removed while it runs stays removed", async () => {
  await conch.once("node/removed", { everyMs }, (lock) => cli("jobs", "rm", lock.name));
  assert.equal(await conch.get("once/node/removed"), undefined);
});

test("a lost lock leaves the run without a result", async (t) => {
  captureWarnings(t);
  await assert.rejects(
    conch.once("node/lost", { everyMs }, async (lock) => {
      cli("locks", "break", lock.name, "--token", lock.token, "--reason", "test");
      await until(() => lock.signal.aborted);
    }),
    { code: "CLAIM_BROKEN" },
  );
  assert.equal((await record("node/lost")).runs[0].exit, null);
});

test("an aborted job is recorded as failed", async () => {
  const stop = new AbortController();
  const { signal } = stop;
  await assert.rejects(
    conch.once("node/aborted", { everyMs, retry: true, signal }, () => (stop.abort(), signal.throwIfAborted())),
    { name: "AbortError" },
  );
  assert.equal((await record("node/aborted")).runs[0].exit, 1);
});

test("invalid options are rejected", async () => {
  for (const options of [{ everyMs: 500 }, { everyMs, at: "24:00" }, { everyMs, timeZone: "Mars" }, { everyMs, shared: true }]) {
    await assert.rejects(
      conch.once("node/invalid", options, () => {}),
      { code: "INVALID_ARGUMENT" },
    );
  }
});

test("invalid jobs and labels are rejected", async () => {
  await assert.rejects(
    conch.once("node/invalid", { everyMs }, async function* () {
      yield;
    }),
    TypeError,
  );
  await assert.rejects(
    conch.once("node/invalid", { everyMs, labels: new Map() }, () => {}),
    TypeError,
  );
});

test("the run has its host, however many labels the caller has", async () => {
  for (const [count, size] of [
    [16, 1],
    [4, 254],
  ]) {
    const labels = Object.fromEntries(Array.from({ length: count }, (_, i) => ["k" + i, "v".repeat(size)]));
    assert.equal((await conch.once("node/labelled" + count, { everyMs, labels }, () => {})).run.host, hostname());
  }
});

test("a result that cannot be recorded is a warning", async (t) => {
  const warned = [];
  t.mock.method(process, "emitWarning", (message) => warned.push(message));
  const overwritten = await conch.once("node/overwritten", { everyMs }, (lock) => cli("kv", "put", "once/" + lock.name, "text") && "value");
  assert.deepEqual([overwritten.value, overwritten.recordError.code], ["value", "INVALID_ARGUMENT"]);
  assert(warned.length === 1 && warned[0].includes("could not be recorded"), warned.join());
});

for (const schedule of [{ everyMs }, { cron: "@yearly", timeZone: "UTC" }]) {
  const name = `node/queued-${Object.keys(schedule)[0]}`;
  test(`${name}: a queued call returns while the winner runs`, async () => {
    const countWaiters = async () => (await shown(name)).waiters?.length ?? 0;
    const results = [];
    let finish, calls;
    const finished = new Promise((resolve) => (finish = resolve));
    await conch.lock(name, async () => {
      calls = times(3, async () => results.push(await conch.once(name, schedule, () => finished)));
      await until(async () => (await countWaiters()) === 3);
    });
    try {
      await until(() => results.length === 2);
      await until(async () => (await countWaiters()) === 0);
    } finally {
      finish();
    }
    await calls;
    assert.deepEqual(
      results.map(({ ran, run }) => [ran, run.exit]),
      [
        [false, undefined],
        [false, undefined],
        [true, 0],
      ],
    );
  });
}

const weekMs = 7 * 86_400_000;

/** Returns the day of the week and the time of day of a date, at an offset from UTC. */
function localTime(date, offsetMinutes) {
  const local = new Date(date.getTime() + offsetMinutes * 60_000);
  return `${local.getUTCDay()} ${local.toISOString().slice(11, 16)}`;
}

test("a week begins on Monday at an offset, or in a zone that is spelled loosely", async () => {
  for (const [timeZone, offsetMinutes] of Object.entries({ "+05:30": 330, "-0330": -210, "+09": 540, "asia/kolkata": 330 })) {
    for (const at of ["00:00", "02:30", "23:45"]) {
      const { run } = await conch.once(`node/zone${timeZone}-${at}`, { everyMs: weekMs, at, timeZone }, () => {});
      assert.deepEqual([localTime(run.begin, offsetMinutes), run.end - run.begin], [`1 ${at}`, weekMs], timeZone);
    }
  }
});

test("a period of an hour ignores the offset", async () => {
  const { run } = await conch.once("node/hourly", { everyMs: 3_600_000, timeZone: "+05:30" }, () => {});
  assert.equal(run.begin.getUTCMinutes(), 0);
});

test("the default zone is that of the machine, even without a name", async (t) => {
  const { TZ } = process.env;
  t.after(() => (TZ === undefined ? delete process.env.TZ : (process.env.TZ = TZ)));
  for (const zone of ["Asia/Kathmandu", "JST-9", "IST-5:30", "GMT+3", "PST", "IST"]) {
    process.env.TZ = zone;
    const { run } = await conch.once(`node/machine-${zone}`, { everyMs: weekMs, at: "02:30" }, () => {});
    assert.equal(localTime(run.begin, -new Date().getTimezoneOffset()), "1 02:30", zone);
  }
});
