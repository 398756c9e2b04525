package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Code;
import java.lang.System.Logger.Level;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;

/** Implements {@link Conch#lead}. */
final class LeadLoop {
  // The pause between campaigns doubles as long as the terms are short.
  private static final long MIN_PAUSE_MILLIS = 100;
  private static final long MAX_PAUSE_MILLIS = 15_000;
  private static final long LONG_TERM_MILLIS = 30_000;
  // An outage is logged at its second check, so that a failover causes no warning, and then every 30 s.
  private static final long OUTAGE_CHECK_MILLIS = 3_000;
  private static final int CHECKS_PER_WARNING = 10;

  private LeadLoop() {}

  static void run(Core core, ClaimSpec spec, Conch.Task<Leadership, ?> task) throws InterruptedException {
    RetryLog retryLog = new RetryLog(core);
    String message = "election " + spec.name() + ": campaigning again";
    for (long pauseMillis = MIN_PAUSE_MILLIS; ; pauseMillis = Math.min(2 * pauseMillis, MAX_PAUSE_MILLIS)) {
      long electedAt = Clock.NEVER;
      try {
        Runnable check = outageCheck(core, spec, error -> retryLog.warn(message, error));
        Leadership leadership = new Leadership(Acquirer.acquire(core, spec, Thread.currentThread(), OUTAGE_CHECK_MILLIS, check));
        electedAt = Clock.now();
        LockScope.runAndRelease(leadership, Conch.asWork(leader -> TermReason.runAndNote(leader, task)));
        return;
      } catch (InterruptedException e) {
        throw e;
      } catch (Exception e) {
        if (electedAt == Clock.NEVER && e instanceof ConchException error && isPermanent(error)) {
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
      core.sleep(Clock.jitter(pauseMillis));
    }
  }

  /** A candidate that has lost its session waits for the cluster without an error, so the returned check has to report the outage. */
  private static Runnable outageCheck(Core core, ClaimSpec spec, Consumer<ConchException> warn) {
    AtomicInteger checksInOutage = new AtomicInteger();
    return () -> {
      synchronized (core) {
        if (core.claims.stream().noneMatch(claim -> claim.spec.name().equals(spec.name()) && claim.opener.isSending())) {
          checksInOutage.set(0);
        } else if (checksInOutage.incrementAndGet() % CHECKS_PER_WARNING == 2) {
          warn.accept(core.transport.unavailable(Code.UNAVAILABLE));
        }
      }
    };
  }

  /** Reports whether another campaign would fail with the same error. */
  private static boolean isPermanent(ConchException error) {
    return error instanceof NotGrantedException || error.is(Code.INVALID_ARGUMENT, Code.AGING_MISMATCH, Code.CELL_NOT_FOUND);
  }
}
