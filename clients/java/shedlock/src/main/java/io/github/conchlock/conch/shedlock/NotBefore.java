package io.github.conchlock.conch.shedlock;

import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.Lease;
import java.time.Instant;
import java.time.format.DateTimeParseException;
import java.util.Optional;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.support.LockException;

/**
 * The key that stores when a lock's lockAtLeastFor is over. The key lies below the lock's name, so a role that is granted under a prefix
 * covers both. The methods ignore interrupts, as the providers for JDBC do, and keep the interrupt flag.
 */
final class NotBefore {
  private final Conch conch;
  private final String key;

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
