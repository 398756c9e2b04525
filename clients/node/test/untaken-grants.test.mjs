// A grant that the caller has not taken is renewed, and then given back.

import assert from "node:assert";
import { test } from "node:test";
import { acquire } from "../src/acquire.mjs";
import { now } from "../src/clock.mjs";
import { Session } from "../src/engine/session.mjs";
import { GrantSlots } from "../src/grant-slots.mjs";
import { ClaimOptions } from "../src/options.mjs";
import { session, token } from "./fake-node.mjs";

const ttlMs = 600_000;
const takeTimeoutMs = 15_000;
const givenBack = { failure: { code: "SESSION_OVER", message: "given back" }, mayRequeue: true };

/** Returns a session of the engine that has handed a grant to its caller, with its events and the tasks that follow it. */
function handOver() {
  const grantSlots = new GrantSlots();
  const slot = grantSlots.allocate();
  const [events, followers] = [[], []];
  const supervisor = { connect() {}, add() {} };
  const host = { grantSlots, supervisor, labels: {}, emit: (event) => events.push(event), toCallerTime: (time) => time };
  const dispatcher = { expireAt() {}, tasks: { has: () => true } };
  const renewals = { add() {}, remove() {} };
  const engine = { host, dispatcher, renewals, router: {}, emptySessions: new Set(), add: (task) => followers.push(task), remove() {} };
  const claim = { name: "job", labels: {} };
  const task = new Session(engine, { id: 1, operation: "acquire", name: "job", ttlMs, sessionTtlMs: ttlMs, claim, slot, takeTimeoutMs });
  const link = { life: 7 };
  task.nextRequest();
  task.receive("openSession", { session }, link, task.beganAt);
  task.nextRequest();
  task.receive("acquire", { token }, link, task.beganAt);
  const requests = () => followers.map((follower) => follower.nextRequest(link)[0]);
  return { task, events, requests, take: () => grantSlots.tryTake(slot) };
}

test("an untaken grant is cancelled after its timeout, and cannot be taken afterwards", () => {
  const { task, events, requests, take } = handOver();
  assert.equal(task.expire(task.beganAt + takeTimeoutMs - 1), task.beganAt + takeTimeoutMs);
  assert.deepEqual(requests(), []);
  task.expire(task.beganAt + takeTimeoutMs);
  assert.deepEqual([requests(), events.at(-1).mayRequeue, take()], [["cancelClaim"], true, false]);
});

test("a taken grant is not given back", () => {
  const { task, events, requests, take } = handOver();
  assert(take());
  task.expire(task.beganAt + takeTimeoutMs);
  assert.deepEqual([requests(), events.map(({ type }) => type)], [[], ["granted"]]);
});

test("an untaken grant that an operator breaks is cancelled without its caller", () => {
  const { task, events, requests } = handOver();
  task.onClaimEvent({ error: { code: "CLAIM_BROKEN", message: "broken" } }, task.beganAt);
  assert.deepEqual([requests(), events.at(-1).mayRequeue], [["cancelClaim"], false]);
});

/** Calls acquire with an engine that grants each request, after a function has had the chance to spoil the grant. Returns the requests. */
async function acquireWith(spoil, options = {}, failed = givenBack) {
  const grantSlots = new GrantSlots();
  const commands = [];
  let report;
  const start = (command, listener) => {
    const grant = { type: "granted", session, token, names: ["job"], deadline: Infinity, takeBy: Infinity, maxHoldDeadline: Infinity };
    report = listener;
    commands.push(command);
    spoil({ attempt: commands.length, grant, giveBack: () => grantSlots.tryGiveBack(command.slot) });
    report(grant);
  };
  const post = ({ op }) => {
    if (op !== "close") return;
    if (failed) report({ type: "failed", ...failed });
    report({ type: "closed", last: true });
  };
  const thread = { grantSlots, post, yieldIfDue() {}, drain() {}, retain() {}, release() {} };
  const core = { thread, start, holds: new Set(), log() {} };
  await acquire(core, new ClaimOptions("locks", "job", options), new AbortController().signal, () => {});
  return commands;
}

test("a call allows twice the time after each grant that was given back", async () => {
  const commands = await acquireWith(({ attempt, giveBack }) => attempt < 3 && giveBack());
  assert.deepEqual(commands.map((command) => command.takeTimeoutMs), [15_000, 30_000, 60_000]);
});

test("no work begins under a grant that is about to expire", async () => {
  const commands = await acquireWith(({ attempt, grant }) => attempt === 1 && Object.assign(grant, { takeBy: now() - 1 }));
  assert.equal(commands.length, 2);
});

test("an untaken grant may use up a tenth of its maximum hold time, and later a fifth", async () => {
  for (const [atMostMs, wanted] of [[18_000, [1_800, 3_600, 3_600]], [200_000, [15_000, 30_000, 40_000]]]) {
    const commands = await acquireWith(({ attempt, giveBack }) => attempt < 3 && giveBack(), { atMostMs });
    assert.deepEqual(commands.map((command) => command.takeTimeoutMs), wanted);
  }
});

test("a call queues again if its grant has lost much or all of its maximum hold time", async () => {
  const atMostMs = 600_000;
  const expired = { failure: { code: "CLAIM_EXPIRED", message: "expired" }, mayRequeue: false };
  for (const [leftMs, failed, wanted] of [[590_000, null, 1], [400_000, null, 2], [-1, null, 2], [-1, expired, 2]]) {
    const spoil = ({ attempt, grant }) => attempt === 1 && Object.assign(grant, { maxHoldDeadline: now() + leftMs });
    assert.equal((await acquireWith(spoil, { atMostMs }, failed)).length, wanted, `${leftMs} ms were left`);
  }
});

test("a try-lock whose grants keep expiring ends", async () => {
  const spoil = ({ grant }) => Object.assign(grant, { maxHoldDeadline: now() });
  await assert.rejects(acquireWith(spoil, { atMostMs: 600_000, waitMs: 0 }, null), { name: "ConchError", code: "CLAIM_EXPIRED" });
});
