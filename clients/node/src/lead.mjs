// A singleton worker: it runs while this process leads, and campaigns again after a loss.

import { acquire } from "./acquire.mjs";
import { splitArguments } from "./arguments.mjs";
import { runWhileHeld } from "./claim.mjs";
import { jitter, now } from "./clock.mjs";
import { ConchError, Lost, NotGranted, hasCode, messageOf } from "./errors.mjs";
import { HealthCheck } from "./health-check.mjs";
import { describeIgnoredLoss, ignoredLossIntervalMs } from "./ignored-loss.mjs";
import { ClaimOptions, readLeadOptions } from "./options.mjs";
import { reportingOutcome } from "./term-reason.mjs";
import { linkSignals, onAbort, pause } from "./timing.mjs";

/** @import { Claim } from "./claim.mjs" */
/** @import { Core } from "./core.mjs" */
/** @import { Hold } from "./hold.mjs" */

// The pause between campaigns doubles as long as the terms are short.
const minCampaignPauseMs = 100;
const maxCampaignPauseMs = 15_000;
const longTermMs = 30_000;

/** Reports whether another campaign would fail with the same error. @param {unknown} error */
function isPermanent(error) {
  if (!(error instanceof ConchError) || error instanceof NotGranted) return true;
  return hasCode(error, "INVALID_ARGUMENT", "AGING_MISMATCH", "CELL_NOT_FOUND");
}

/** Logs an error after the lock delay, and then repeatedly, until a signal aborts. @param {Hold} hold @param {AbortSignal} returned */
async function reportIgnoredLoss(hold, returned) {
  const report = { name: hold.name, loss: hold.ending?.message ?? "" };
  for (let dueInMs = hold.lockDelayMs; ; dueInMs = ignoredLossIntervalMs) {
    await pause(dueInMs, returned).catch(() => {});
    if (returned.aborted) return;
    hold.post("lossReported", report);
    hold.core.error(describeIgnoredLoss(report.name, report.loss), "LOSS_IGNORED");
  }
}

/** Calls a leader's work, and reports if it goes on after a loss. @template T @param {Hold} hold @param {() => Promise<T>} work */
async function watchingForIgnoredLoss(hold, work) {
  const returned = new AbortController();
  const unsubscribe = onAbort(hold.signal, () => hold.isLost && reportIgnoredLoss(hold, returned.signal));
  try {
    return await work();
  } finally {
    unsubscribe();
    returned.abort(null);
    hold.post("returned");
  }
}

/**
 * Runs work as the leader, and resigns. It returns the result of work if this process led until the end, and otherwise the error.
 * @param {Hold} hold @param {(leader: Claim, signal: AbortSignal) => unknown} work @param {AbortSignal} stop
 * @returns {Promise<{ value: unknown } | { error: unknown, wasLost?: boolean, hasThrown?: boolean }>}
 */
async function runTerm(hold, work, stop) {
  const { signal, unlink } = linkSignals(hold.signal, stop);
  try {
    return await runWhileHeld(hold, async (leader) => {
      const run = () => reportingOutcome(hold, () => work(leader, signal), stop);
      const [outcome] = await Promise.allSettled([watchingForIgnoredLoss(hold, run)]);
      if (outcome.status === "rejected") hold.delayConfirmation(outcome.reason);
      if (hold.isOver()) return { error: hold.reason, wasLost: true }; // an error of work is only a consequence
      return outcome.status === "fulfilled" ? { value: outcome.value } : { error: outcome.reason, hasThrown: true };
    });
  } catch (error) {
    return { error, wasLost: error instanceof Lost };
  } finally {
    unlink();
  }
}

/**
 * Implements Client.lead.
 * @param {Core} core @param {string} name @param {unknown[]} rest The arguments after the name.
 * @returns {Promise<any>}
 */
export async function runLead(core, name, rest) {
  const { options, work } = splitArguments(name, rest);
  const { election, health } = readLeadOptions(name, options);
  const checked = new ClaimOptions("elections", name, election);
  checked.isLead = true;
  checked.health = health.healthCheck && new HealthCheck(core, name, health);
  if (!work) throw new TypeError(`${name}: lead needs the function that the leader runs as its last argument`);
  const retryLog = core.newRetryLog("CAMPAIGNING_AGAIN");
  const campaign = async (/** @type {AbortSignal} */ signal) => {
    checked.health?.start();
    const { waitMs } = checked;
    let waitingSince = now(); // the timeout counts across the campaigns that fail
    const waitLeftMs = () => waitMs && Math.max(0, waitingSince + waitMs - now());
    for (let pauseMs = minCampaignPauseMs; ; pauseMs = Math.min(2 * pauseMs, maxCampaignPauseMs)) {
      let outcome;
      try {
        let electedAt = 0;
        const begin = (/** @type {Hold} */ hold) => {
          electedAt = now();
          return runTerm(hold, work, signal);
        };
        outcome = await acquire(core, checked, signal, begin, waitLeftMs());
        if (now() - electedAt >= longTermMs) pauseMs = minCampaignPauseMs;
        waitingSince = Infinity;
      } catch (error) {
        if (isPermanent(error) || waitLeftMs() === 0) throw error;
        outcome = { error, wasLost: false, hasThrown: false };
      }
      signal.throwIfAborted();
      if ("value" in outcome) return outcome.value;
      const { error, wasLost, hasThrown } = outcome;
      if (wasLost) core.log("info", `election ${JSON.stringify(name)}: ${messageOf(error)}; campaigning again`);
      else retryLog.warn("election", name, error, "campaigning again", { hasThrown });
      await pause(Math.min(jitter(pauseMs), waitLeftMs() || Infinity), signal);
      waitingSince = Math.min(waitingSince, now());
    }
  };
  return core.call(checked.signal, (signal) => {
    const stopChecks = () => checked.health?.stop();
    const unsubscribe = onAbort(core.signal, stopChecks); // their timers would keep a process with a hung function alive
    return campaign(signal).finally(stopChecks).finally(unsubscribe);
  });
}
