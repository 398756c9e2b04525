package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Code;
import java.lang.System.Logger.Level;
import java.util.concurrent.CompletableFuture;

/** Implements {@link Conch#lead}. */
final class LeadLoop {
  // The pause between campaigns doubles as long as the terms are short.
  private static final long MIN_PAUSE_MILLIS = 100;
  private static final long MAX_PAUSE_MILLIS = 15_000;
  private static final long LONG_TERM_MILLIS = 30_000;
  // A task that ignores its loss is reported after the lock delay, which may be 0, and then at an interval.
  private static final long MIN_STOP_MILLIS = 1_000;
  private static final long ERROR_INTERVAL_MILLIS = 30_000;

  private LeadLoop() {}

  /** healthSettings is null without a health check. */
  static void run(Core core, ClaimSpec spec, CandidateHealth.Settings healthSettings, Conch.Task<Leadership, ?> task)
      throws InterruptedException {
    CandidateHealth health = healthSettings == null ? null : new CandidateHealth(core, spec, healthSettings);
    RetryLog retryLog = new RetryLog(core);
    String message = "election " + spec.name() + ": campaigning again";
    long waitDeadline = Clock.now() + spec.waitMillis();
    for (long pauseMillis = MIN_PAUSE_MILLIS; ; pauseMillis = Math.min(2 * pauseMillis, MAX_PAUSE_MILLIS)) {
      long electedAt = Clock.NEVER;
      try {
        Claim claim = health == null ? Acquirer.acquire(core, spec.withWaitUntil(waitDeadline), Thread.currentThread())
            : health.campaign(waitDeadline);
        electedAt = Clock.now();
        LockScope.runAndRelease(new Leadership(claim), Conch.asWork(leader -> runTerm(leader, health, task)));
        return;
      } catch (InterruptedException e) {
        throw e;
      } catch (Exception e) {
        if (electedAt == Clock.NEVER && e instanceof ConchException error && (isPermanent(error) || Clock.now() >= waitDeadline)) {
          throw error;
        }
        core.checkOpen();
        if (e instanceof LockLostException) {
          core.workers.log(Level.INFO, message, e);
        } else {
          retryLog.warn(message, e);
        }
      }
      if (Clock.now() - electedAt >= LONG_TERM_MILLIS) {
        pauseMillis = MIN_PAUSE_MILLIS;
      }
      if (electedAt == Clock.NEVER) {
        core.sleep(Math.min(Clock.jitter(pauseMillis), waitDeadline - Clock.now()));
      } else {
        core.sleep(Clock.jitter(pauseMillis));
        waitDeadline = Clock.now() + spec.waitMillis();
      }
    }
  }

  private static void runTerm(Leadership leader, CandidateHealth health, Conch.Task<Leadership, ?> task) throws Exception {
    Claim claim = leader.claim;
    CompletableFuture<Void> taskEnded = new CompletableFuture<>();
    claim.ended.thenRun(() -> {
      if (claim.lostAt != Clock.NEVER && !taskEnded.isDone()) {
        claim.core.workers.run(() -> reportIgnoredLoss(claim, taskEnded));
      }
    });
    try {
      TermReason.runAndNote(leader, task);
    } finally {
      taskEnded.complete(null);
      if (health != null) {
        health.stopMonitor();
      }
    }
  }

  /** Logs errors until the task of a lost leadership has ended, because the call cannot campaign again before that. */
  private static void reportIgnoredLoss(Claim claim, CompletableFuture<Void> taskEnded) {
    long waitMillis = Math.max(claim.spec.totalDelayMillis(), MIN_STOP_MILLIS);
    while (!Futures.joinDone(taskEnded, waitMillis)) {
      long seconds = (Clock.now() - claim.lostAt) / 1000;
      claim.core.workers.log(Level.ERROR, "election " + claim.spec.name() + ": the leader's function has not returned " + seconds
          + " s after the loss, so this replica is not a standby; end the function when its thread is interrupted, or restart the process");
      waitMillis = ERROR_INTERVAL_MILLIS;
    }
  }

  /** Reports whether another campaign would fail with the same error. A campaign reports only the loss of an enclosing lock. */
  private static boolean isPermanent(ConchException error) {
    return error instanceof NotGrantedException || error instanceof LockLostException
        || error.is(Code.INVALID_ARGUMENT, Code.AGING_MISMATCH, Code.CELL_NOT_FOUND);
  }
}
