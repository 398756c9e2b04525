package io.github.conchlock.conch;

import java.lang.System.Logger.Level;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;

/**
 * Runs the application's health check for one call of {@link Conch#lead}, which campaigns and leads only while the check passes.
 * The caller's thread times the checks until the first pass. A monitor thread then times them until the campaign or the term ends.
 */
final class CandidateHealth {
  private static final long WARNING_INTERVAL_MILLIS = 30_000;
  /** How soon the wait for a check notices that the client is closed. */
  private static final long CLOSE_POLL_MILLIS = 100;

  /** The options of {@link ElectionOptions.Builder#healthCheck}. */
  record Settings(Callable<Boolean> check, long intervalMillis, long timeoutMillis, int maxFailures) {}

  private final Core core;
  private final ClaimSpec spec;
  private final Settings settings;
  /** The monitor thread of the latest campaign. Only the caller's thread uses the field. */
  private Thread monitor;
  /** The thread of the latest check, which may have outlasted its timeout. The lock of this object guards it and nextWarningAt. */
  private Thread checker;
  private long nextWarningAt;

  CandidateHealth(Core core, ClaimSpec spec, Settings settings) {
    this.core = core;
    this.spec = spec;
    this.settings = settings;
  }

  /**
   * Waits for the leadership, and is in the queue only between a pass and the next failure. The checks continue until the leadership
   * ends or {@link #stopMonitor} is called.
   *
   * @throws ConchException with the code UNHEALTHY if the candidate is unhealthy at waitDeadline
   */
  Claim campaign(long waitDeadline) throws InterruptedException {
    try {
      return campaignWhileHealthy(waitDeadline);
    } catch (InterruptedException e) {
      Acquirer.checkInterruptCause(LockScope.enclosingClaims());
      throw e;
    }
  }

  private Claim campaignWhileHealthy(long waitDeadline) throws InterruptedException {
    while (true) {
      awaitPass(waitDeadline);
      CompletableFuture<Void> failed = new CompletableFuture<>();
      CompletableFuture<Claim> elected = new CompletableFuture<>();
      monitor = Workers.newDaemon("conch-health-monitor", () -> runMonitor(failed, elected));
      monitor.start();
      try {
        Claim claim = Acquirer.acquire(core, spec.withWaitUntil(waitDeadline), Thread.currentThread(), failed);
        claim.ended.thenRun(monitor::interrupt);
        elected.complete(claim);
        return claim;
      } catch (ConchException e) {
        if (!e.code().equals(ConchException.UNHEALTHY)) {
          throw e;
        }
        stopMonitor();
        pauseAfterFailure(e, waitDeadline);
      } finally {
        if (!elected.isDone()) {
          stopMonitor();
        }
      }
    }
  }

  /** Ends the checks of the latest campaign. */
  void stopMonitor() {
    monitor.interrupt();
  }

  private void awaitPass(long waitDeadline) throws InterruptedException {
    while (true) {
      // Even a campaign that does not wait needs a check first.
      long leftMillis = spec.waitMillis() == 0 ? Clock.NEVER : Math.max(1, waitDeadline - Clock.now());
      String failure = runCheck(Math.min(settings.timeoutMillis(), leftMillis));
      if (failure == null) {
        return;
      }
      pauseAfterFailure(unhealthy(spec.name() + ": the health check " + failure), waitDeadline);
    }
  }

  /** Waits until the next check is due, and throws the failure if the time for waiting ends first. */
  private void pauseAfterFailure(ConchException failure, long waitDeadline) throws InterruptedException {
    long leftMillis = waitDeadline - Clock.now();
    core.sleep(Math.min(settings.intervalMillis(), leftMillis));
    if (leftMillis <= settings.intervalMillis()) {
      throw failure;
    }
  }

  /** Fails the future failed at the first failure, which concerns only a queued candidate, and makes an unhealthy leader step down. */
  private void runMonitor(CompletableFuture<Void> failed, CompletableFuture<Claim> elected) {
    int failures = 0;
    try {
      while (true) {
        core.sleep(settings.intervalMillis());
        String failure = runCheck(settings.timeoutMillis());
        if (failure == null) {
          failures = 0;
          continue;
        }
        failures++;
        failed.completeExceptionally(unhealthy(spec.name() + ": the health check " + failure));
        if (failures >= settings.maxFailures()) {
          elected.thenAccept(claim -> claim.stepDown(unhealthy("the health check " + failure)));
        }
      }
    } catch (InterruptedException | ConchException stoppedOrClosed) {
      // The campaign or the term is over.
    }
  }

  /** Returns null for a pass, and otherwise what the check did. A check that outlasts its timeout fails all checks until it returns. */
  private synchronized String runCheck(long timeoutMillis) throws InterruptedException {
    core.checkOpen();
    long deadline = Clock.now() + timeoutMillis;
    FutureTask<Boolean> check = new FutureTask<>(settings.check());
    if (checker == null || awaitChecker(deadline)) {
      checker = Workers.newDaemon("conch-health-check", check);
      checker.start();
      try {
        awaitChecker(deadline);
      } finally {
        check.cancel(true);
      }
    }
    return switch (check.state()) {
      case SUCCESS -> Boolean.FALSE.equals(check.resultNow()) ? logFailure("returned false", null) : null;
      case FAILED -> logFailure("threw " + check.exceptionNow(), check.exceptionNow());
      case RUNNING, CANCELLED -> logFailure("timed out after " + timeoutMillis + " ms", null);
    };
  }

  /** Reports whether the thread of the latest check has ended by the deadline. */
  private boolean awaitChecker(long deadline) throws InterruptedException {
    while (checker.isAlive() && Clock.now() < deadline) {
      core.checkOpen();
      checker.join(Math.clamp(deadline - Clock.now(), 1, CLOSE_POLL_MILLIS));
    }
    return !checker.isAlive();
  }

  /** Warns at a low rate, even if each failure has another text, and returns the failure. */
  private String logFailure(String failure, Throwable thrown) {
    if (Clock.now() >= nextWarningAt) {
      nextWarningAt = Clock.now() + WARNING_INTERVAL_MILLIS;
      core.workers.log(Level.WARNING, "election " + spec.name() + ": the health check " + failure, thrown);
    }
    return failure;
  }

  private static ConchException unhealthy(String description) {
    return new ConchException(ConchException.UNHEALTHY, description);
  }
}
