import assert from "node:assert";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import { test } from "node:test";
import { SuspendAwareClock } from "../src/clock.mjs";

/** Returns a machine whose uptime has the given step, and a clock on that machine. measure returns how far the clock goes. */
function simulate(t, stepMs, startMs) {
  const machine = { runningMs: startMs, suspendedMs: 0, wallShiftMs: 0, readDelayMs: 0, reads: 0 };
  const originals = [Date.now, os.uptime];
  Date.now = () => machine.runningMs + machine.suspendedMs + machine.wallShiftMs;
  os.uptime = () => {
    machine.reads++;
    machine.runningMs += machine.readDelayMs;
    return (Math.floor((machine.runningMs + machine.suspendedMs) / stepMs) * stepMs) / 1000;
  };
  syncBuiltinESMExports();
  t.after(() => {
    [Date.now, os.uptime] = originals;
    syncBuiltinESMExports();
  });
  const clock = new SuspendAwareClock(() => machine.runningMs);
  const measure = (changes) => {
    const before = clock.now();
    for (const [field, ms] of Object.entries(changes)) machine[field] += ms;
    return clock.now() - before;
  };
  return { machine, measure };
}

function assertBetween(got, min, max) {
  assert(got >= min && got <= max, `the clock advanced by ${got} ms, want ${min} to ${max} ms`);
}

for (const stepMs of [10, 1000]) {
  for (const startMs of [100_000, 100_437, 100_999]) {
    const setting = `with uptime steps of ${stepMs} ms from ${startMs} ms`;

    test(`the clock is exact while the machine runs, ${setting}`, (t) => {
      const { measure } = simulate(t, stepMs, startMs);
      for (let i = 0; i < 200; i++) assert.equal(measure({ runningMs: 37 }), 37);
    });

    test(`the clock counts at least the whole of a suspension, ${setting}`, (t) => {
      const { measure } = simulate(t, stepMs, startMs);
      for (const suspendedMs of [300, 999, 1500, 60_000]) {
        assertBetween(measure({ suspendedMs }), suspendedMs, suspendedMs + 2 * stepMs);
        measure({ runningMs: 123 });
      }
    });

    test(`a step of the wall clock costs at most two steps of the uptime, ${setting}`, (t) => {
      const { measure } = simulate(t, stepMs, startMs);
      measure({ runningMs: 123 });
      assertBetween(measure({ wallShiftMs: 3_600_000 }), 0, 2 * stepMs);
      assert.equal(measure({ wallShiftMs: -7_200_000 }), 0);
      assertBetween(measure({ wallShiftMs: -60_000, suspendedMs: 60_000, runningMs: 100 }), 60_100, 60_100 + 2 * stepMs);
    });
  }
}

test("a pause while the uptime is read is no suspension", (t) => {
  const { machine, measure } = simulate(t, 10, 100_437);
  machine.readDelayMs = 5_000;
  assert.equal(measure({ runningMs: 200 }), 200);
});

test("the uptime is not read for each call", (t) => {
  const { machine, measure } = simulate(t, 10, 100_437);
  for (let i = 0; i < 50; i++) measure({ runningMs: 1 });
  assert.equal(machine.reads, 1);
});
