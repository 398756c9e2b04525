package io.github.conchlock.conch.shedlock;

import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.ConchException;
import io.github.conchlock.conch.Lease;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.time.Instant;
import java.time.format.DateTimeParseException;
import java.util.Optional;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.support.LockException;

/**
 * The key that stores when a lock's lockAtLeastFor is over. The key lies below the lock's name, so a role that is granted under a prefix
 * covers both. The methods ignore interrupts, as the providers for JDBC do, and keep the interrupt flag.
 */
final class NotBefore {
  private static final System.Logger LOG = System.getLogger(NotBefore.class.getName());
  private static final int MAX_CLEANER_THREADS = 4;
  /** Has one task for each key that waits for its deletion. The threads exist only while there are tasks. */
  private static final ScheduledThreadPoolExecutor CLEANER = newCleaner();

  private final Conch conch;
  private final String key;
  private volatile Instant written; // null until this object has written the key

  private interface Request<T> {
    T send() throws InterruptedException;
  }

  NotBefore(Conch conch, String lockName) {
    this.conch = conch;
    key = lockName + "/shedlock-not-before";
  }

  /** Reports whether the stored time is still to come, by the clock of ShedLock. */
  boolean isPending() {
    Optional<String> value = sendUninterruptibly(() -> conch.get(key));
    try {
      return value.isPresent() && Instant.parse(value.get()).isAfter(ClockProvider.now());
    } catch (DateTimeParseException e) {
      throw new LockException("the key " + key + " must contain a time such as 2030-01-31T02:00:00Z: correct or delete the key", e);
    }
  }

  /** Stores the time, if the lease is still held. */
  void write(Lease lease, Instant time) {
    sendUninterruptibly(() -> {
      lease.put(key, time.toString());
      return null;
    });
    written = time;
  }

  /** Deletes the key when the written time is over, unless another holder has replaced that time. The lock need not be held. */
  void scheduleDeletion() {
    Instant time = written;
    if (time != null) {
      long delayNanos = TimeUnit.NANOSECONDS.convert(Duration.between(ClockProvider.now(), time));
      CLEANER.schedule(() -> delete(time), delayNanos, TimeUnit.NANOSECONDS);
    }
  }

  private void delete(Instant time) {
    try {
      conch.deleteIfEquals(key, time.toString());
    } catch (ConchException | InterruptedException e) { // A time in the past blocks no task, and the next run replaces it.
      LOG.log(Level.DEBUG, "cannot delete the key " + key, e);
    }
  }

  private static ScheduledThreadPoolExecutor newCleaner() {
    ScheduledThreadPoolExecutor cleaner = new ScheduledThreadPoolExecutor(MAX_CLEANER_THREADS, task -> {
      Thread thread = new Thread(task, "conch-shedlock-cleaner");
      thread.setDaemon(true);
      return thread;
    });
    cleaner.setKeepAliveTime(1, TimeUnit.MINUTES);
    cleaner.allowCoreThreadTimeOut(true);
    return cleaner;
  }

  private static <T> T sendUninterruptibly(Request<T> request) {
    boolean interrupted = Thread.interrupted();
    try {
      while (true) {
        try {
          return request.send();
        } catch (InterruptedException e) {
          interrupted = true;
        }
      }
    } finally {
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }
}
