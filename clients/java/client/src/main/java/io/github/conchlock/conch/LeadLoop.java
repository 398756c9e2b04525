package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Code;
import java.lang.System.Logger.Level;

/** Implements {@link Conch#lead}. */
final class LeadLoop {
  // The pause between campaigns doubles as long as the terms are short.
  private static final long MIN_PAUSE_MILLIS = 100;
  private static final long MAX_PAUSE_MILLIS = 15_000;
  private static final long LONG_TERM_MILLIS = 30_000;

  private LeadLoop() {}

  static void run(Core core, ClaimSpec spec, Conch.Task<Leadership, ?> task) throws InterruptedException {
    RetryLog retryLog = new RetryLog(core);
    String message = "election " + spec.name() + ": campaigning again";
    long waitDeadline = Clock.now() + spec.waitMillis();
    for (long pauseMillis = MIN_PAUSE_MILLIS; ; pauseMillis = Math.min(2 * pauseMillis, MAX_PAUSE_MILLIS)) {
      long electedAt = Clock.NEVER;
      try {
        Leadership leadership = new Leadership(Acquirer.acquire(core, spec.withWaitUntil(waitDeadline), Thread.currentThread()));
        electedAt = Clock.now();
        LockScope.runAndRelease(leadership, Conch.asWork(leader -> TermReason.runAndNote(leader, task)));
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

  /** Reports whether another campaign would fail with the same error. A campaign reports only the loss of an enclosing lock. */
  private static boolean isPermanent(ConchException error) {
    return error instanceof NotGrantedException || error instanceof LockLostException
        || error.is(Code.INVALID_ARGUMENT, Code.AGING_MISMATCH, Code.CELL_NOT_FOUND);
  }
}
