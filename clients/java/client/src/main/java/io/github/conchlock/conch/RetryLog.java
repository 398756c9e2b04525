package io.github.conchlock.conch;

import java.lang.System.Logger.Level;

/**
 * Reports the errors that a call retries, which its caller never sees: a new cause at once, and a lasting cause at a low rate. It never
 * waits for the logger, and is not thread-safe.
 */
final class RetryLog {
  private static final long INTERVAL_MILLIS = 30_000;

  private final Core core;
  private String lastCause;
  private long loggedAt;

  RetryLog(Core core) {
    this.core = core;
  }

  void warn(String message, Throwable error) {
    String cause = error.toString();
    if (!cause.equals(lastCause) || Clock.now() - loggedAt >= INTERVAL_MILLIS) {
      lastCause = cause;
      loggedAt = Clock.now();
      core.workers.log(Level.WARNING, message, error);
    }
  }
}
