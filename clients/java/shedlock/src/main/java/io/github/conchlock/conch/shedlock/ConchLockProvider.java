package io.github.conchlock.conch.shedlock;

import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.ConchException;
import io.github.conchlock.conch.Lease;
import io.github.conchlock.conch.LockLostException;
import io.github.conchlock.conch.LockOptions;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;

/**
 * Keeps the locks of ShedLock in Conch, under the same names after an optional prefix. The end of lockAtLeastFor is stored in the key
 * NAME/shedlock-not-before. A lock can be extended, and keeps its lease and its fencing token. No argument may be null, and no result
 * is null.
 */
public final class ConchLockProvider implements ExtensibleLockProvider {
  private static final System.Logger LOG = System.getLogger(ConchLockProvider.class.getName());
  // The cluster's limits.
  private static final Duration MIN_TTL = Duration.ofMillis(500);
  private static final Duration MAX_TTL = Duration.ofHours(24);
  private static final Duration MAX_HOLD_AT_LEAST = Duration.ofHours(1);
  /**
   * The part of lockAtLeastFor that the lock itself enforces. It stops holders that ignore the key, such as the command conch lock,
   * when their schedule fires at about the same time. It is short because the cluster's time stands still during an outage.
   */
  private static final Duration HOLD_AT_LEAST = Duration.ofSeconds(5);
  /** The codes with which a role, an identity's quota or the storage quota rejects a write of the key. */
  private static final Set<String> KEY_REJECTIONS = Set.of("PERMISSION_DENIED", "LIMIT_REACHED", "NO_SPACE");

  private final Conch conch;
  private final String prefix;
  private final Duration maxTtl;
  /** The thread is part of the key, so that a task that has outlived its lock never gets the token of its successor. */
  private final Map<Holder, Lease> leases = new ConcurrentHashMap<>();

  private record Holder(Thread thread, String name) {}

  /** What an attempt does with the not-before key. Without WRITE, all of lockAtLeastFor is the lock's minimum hold time. */
  private enum KeyAccess { NONE, READ, WRITE }

  /**
   * Creates a provider under which the lock of a holder that is paused, cut off or killed lasts until lockAtMostFor, as with other
   * providers. The caller remains the owner of the client.
   */
  public ConchLockProvider(Conch conch) {
    this(conch, MAX_TTL);
  }

  /**
   * Creates a provider under which the lock of a holder that is paused, cut off or killed is free within the TTL, once lockAtLeastFor is
   * over. The task of a holder that is still alive is not interrupted, so it must check its {@link #lease}, or be fenced.
   *
   * @throws IllegalArgumentException if the TTL is not between 500 ms and 24 hours
   */
  public ConchLockProvider(Conch conch, Duration ttl) {
    this(conch, "", ttl);
  }

  /** Like {@link #ConchLockProvider(Conch)}, with a prefix for the names of all locks and keys, such as "billing/". */
  public ConchLockProvider(Conch conch, String prefix) {
    this(conch, prefix, MAX_TTL);
  }

  /**
   * Like {@link #ConchLockProvider(Conch, Duration)}, with a prefix for the names of all locks and keys, such as "billing/".
   *
   * @throws IllegalArgumentException if the TTL is not between 500 ms and 24 hours
   */
  public ConchLockProvider(Conch conch, String prefix, Duration ttl) {
    if (ttl.compareTo(MIN_TTL) < 0 || ttl.compareTo(MAX_TTL) > 0) {
      throw new IllegalArgumentException("the TTL must be between 500 ms and 24 hours, got " + ttl);
    }
    this.conch = Objects.requireNonNull(conch);
    this.prefix = Objects.requireNonNull(prefix);
    maxTtl = ttl;
  }

  /**
   * Acquires the lock if it is free, and the previous holder's lockAtLeastFor is over.
   *
   * @throws IllegalArgumentException if lockAtMostFor is zero
   * @throws LockException if the cluster is unreachable, or rejects a request; the cause is the {@link ConchException}
   */
  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    String name = configuration.getName();
    if (configuration.getLockAtMostFor().isZero()) {
      throw new IllegalArgumentException(name + ": lockAtMostFor must be above zero");
    }
    try {
      return acquire(configuration);
    } catch (ConchException e) {
      throw new LockException("cannot acquire the lock " + name + ": " + e.getMessage(), e);
    }
  }

  /**
   * Returns the lease of a lock that the current thread has acquired, for its fencing token. The name is ShedLock's, without the prefix.
   *
   * @throws IllegalStateException if the current thread runs no task with that lock, or an extension has found the lock lost
   */
  public Lease lease(String name) {
    Lease lease = leases.get(new Holder(Thread.currentThread(), name));
    if (lease == null) {
      throw new IllegalStateException("the current thread does not hold the lock " + name);
    }
    return lease;
  }

  /** Enforces lockAtLeastFor with the key. If the cluster rejects the key, the lock's own minimum hold time takes its place. */
  private Optional<SimpleLock> acquire(LockConfiguration configuration) {
    Duration atLeast = configuration.getLockAtLeastFor();
    boolean fitsMinimumHold = atLeast.compareTo(MAX_HOLD_AT_LEAST) <= 0;
    NotBefore notBefore = new NotBefore(conch, prefix + configuration.getName());
    try {
      if (notBefore.isPending()) {
        return Optional.empty(); // A skipped run leaves no trace in the lock's history.
      }
    } catch (ConchException e) {
      if (!fitsMinimumHold || !e.code().equals("PERMISSION_DENIED")) {
        throw e;
      }
      return tryLock(configuration, notBefore, KeyAccess.NONE);
    }
    try {
      return tryLock(configuration, notBefore, KeyAccess.WRITE);
    } catch (ConchException e) {
      if (!fitsMinimumHold || !KEY_REJECTIONS.contains(e.code())) {
        throw e;
      }
      return tryLock(configuration, notBefore, KeyAccess.READ); // If the lock itself was rejected, this attempt reports that.
    }
  }

  private Optional<SimpleLock> tryLock(LockConfiguration configuration, NotBefore notBefore, KeyAccess access) {
    Duration atLeast = configuration.getLockAtLeastFor();
    Duration atMost = configuration.getLockAtMostFor();
    Duration ttl = atMost.compareTo(MIN_TTL) < 0 ? MIN_TTL : min(atMost, maxTtl);
    Duration holdAtLeast = access == KeyAccess.WRITE ? min(atLeast, HOLD_AT_LEAST) : atLeast;
    // ShedLock frees a lock at lockAtMostFor, and nothing tells a task to stop, so a lock delay would not help.
    // outliveClient also keeps conch supervise from freeing the lock of a dead holder before that time.
    LockOptions options = LockOptions.builder().ttl(ttl).lockDelay(Duration.ZERO).atLeast(holdAtLeast).outliveClient().allowLeader()
        .build();
    Lease lease = conch.tryLock(prefix + configuration.getName(), options).orElse(null);
    if (lease == null) {
      return Optional.empty();
    }
    boolean isStarted = false;
    try {
      if (access != KeyAccess.NONE && notBefore.isPending()) {
        return Optional.empty(); // Another holder has run since the first read.
      }
      lease.expireAfter(atMost.compareTo(ttl) < 0 ? ttl : atMost);
      // The key comes after every other step that needs the cluster, so that a failure does not cost the period its run.
      if (access == KeyAccess.WRITE && !atLeast.isZero()) {
        notBefore.write(lease, configuration.getLockAtLeastUntil());
      }
      if (atMost.compareTo(ttl) < 0) {
        lease.expireAfter(atMost); // So short a time could have ended before the key was written.
      }
      Holder holder = new Holder(Thread.currentThread(), configuration.getName());
      leases.put(holder, lease);
      isStarted = true;
      return Optional.of(new HeldLock(configuration, holder, lease, notBefore, access));
    } finally {
      if (!isStarted) {
        lease.cancel(); // No task has run, so no minimum hold time may keep the next attempt out.
      }
    }
  }

  private static void release(Lease lease) {
    try {
      lease.close();
    } catch (LockLostException e) { // ShedLock has no way to report a task that has outlived its lock.
      LOG.log(Level.DEBUG, "the task ended after its lock", e);
    }
  }

  private static Duration min(Duration a, Duration b) {
    return a.compareTo(b) < 0 ? a : b;
  }

  private final class HeldLock extends AbstractSimpleLock {
    private final Holder holder;
    private final Lease lease;
    private final NotBefore notBefore;
    private final KeyAccess access;

    HeldLock(LockConfiguration configuration, Holder holder, Lease lease, NotBefore notBefore, KeyAccess access) {
      super(configuration);
      this.holder = holder;
      this.lease = lease;
      this.notBefore = notBefore;
      this.access = access;
    }

    @Override
    protected void doUnlock() {
      leases.remove(holder, lease);
      release(lease);
      notBefore.scheduleDeletion();
    }

    /** The new lockAtLeastFor replaces the old value, as with other providers. */
    @Override
    protected Optional<SimpleLock> doExtend(LockConfiguration next) {
      try {
        lease.expireAfter(next.getLockAtMostFor());
        boolean hasAtLeast = !next.getLockAtLeastFor().isZero() || !lockConfiguration.getLockAtLeastFor().isZero();
        if (access == KeyAccess.WRITE && hasAtLeast) {
          notBefore.write(lease, next.getLockAtLeastUntil());
        }
        return Optional.of(new HeldLock(next, holder, lease, notBefore, access));
      } catch (LockLostException e) {
        leases.remove(holder, lease); // ShedLock does not let the caller unlock after this.
        notBefore.scheduleDeletion();
        return Optional.empty(); // The task may still be running, so the lease must not confirm a stop.
      } catch (ConchException e) {
        throw new LockException("cannot extend the lock " + next.getName() + ": " + e.getMessage(), e);
      }
    }
  }
}
