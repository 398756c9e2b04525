package io.github.conchlock.conch.shedlock;

import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.Lease;
import io.github.conchlock.conch.LockLostException;
import io.github.conchlock.conch.LockOptions;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;

/**
 * Keeps the locks of ShedLock in Conch, under the same names. As with other providers, the lock of a holder that is paused, cut off or
 * killed lasts until lockAtMostFor. A lock cannot be extended. No argument may be null, and no result is null.
 */
public final class ConchLockProvider implements LockProvider {
  private static final System.Logger LOG = System.getLogger(ConchLockProvider.class.getName());
  // The cluster's limits.
  private static final Duration MIN_TTL = Duration.ofMillis(500);
  private static final Duration MAX_TTL = Duration.ofHours(24);
  private static final Duration MAX_AT_LEAST = Duration.ofHours(1);

  private final Conch conch;
  /** The thread is part of the key, so that a task that has outlived its lock never gets the token of its successor. */
  private final Map<Holder, Lease> leases = new ConcurrentHashMap<>();

  private record Holder(Thread thread, String name) {}

  /** Creates a provider. The caller remains the owner of the client. */
  public ConchLockProvider(Conch conch) {
    this.conch = Objects.requireNonNull(conch);
  }

  /**
   * Acquires the lock if it is free.
   *
   * @throws IllegalArgumentException if lockAtMostFor is zero or over 24 hours, or lockAtLeastFor is over one hour
   * @throws ConchException if the cluster is unreachable, or rejects the request
   */
  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    String name = configuration.getName();
    Duration atMost = configuration.getLockAtMostFor();
    Duration atLeast = configuration.getLockAtLeastFor();
    if (atLeast.compareTo(MAX_AT_LEAST) > 0) {
      throw new IllegalArgumentException(
          name + ": lockAtLeastFor must be at most one hour, got " + atLeast + ": to run a task once per period, use Conch.once");
    }
    if (atMost.isZero() || atMost.compareTo(MAX_TTL) > 0) {
      throw new IllegalArgumentException(name + ": lockAtMostFor must be above zero and at most 24 hours, got " + atMost
          + ": for a longer task, use Conch.withLock, which renews its lock");
    }
    // With this TTL, the session cannot expire before the maximum hold time is over.
    Duration ttl = atMost.compareTo(MIN_TTL) < 0 ? MIN_TTL : atMost;
    LockOptions options = LockOptions.builder().ttl(ttl).atMost(atMost).atLeast(atLeast).outliveClient().build();
    return conch.tryLock(name, options).map(lease -> new HeldLock(configuration, lease));
  }

  /**
   * Returns the lease of a lock that the current thread has acquired, for its fencing token.
   *
   * @throws IllegalStateException if the current thread runs no task with that lock
   */
  public Lease lease(String name) {
    Lease lease = leases.get(new Holder(Thread.currentThread(), name));
    if (lease == null) {
      throw new IllegalStateException("the current thread does not hold the lock " + name);
    }
    return lease;
  }

  private final class HeldLock extends AbstractSimpleLock {
    private final Holder holder;
    private final Lease lease;

    HeldLock(LockConfiguration configuration, Lease lease) {
      super(configuration);
      this.lease = lease;
      holder = new Holder(Thread.currentThread(), configuration.getName());
      leases.put(holder, lease);
    }

    @Override
    protected void doUnlock() {
      leases.remove(holder, lease);
      try {
        lease.close();
      } catch (LockLostException e) { // ShedLock has no way to report a task that has outlived its lock.
        LOG.log(Level.DEBUG, "the task ended after its lock", e);
      }
    }
  }
}
