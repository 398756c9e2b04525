package io.github.conchlock.conch.spring;

import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.FencedLock;
import io.github.conchlock.conch.Lease;
import io.github.conchlock.conch.LockOptions;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;
import org.springframework.integration.support.locks.LockRegistry;

/**
 * A LockRegistry whose locks are {@link FencedLock}s. The registry remembers only the locks that a thread holds or waits for, so it needs
 * no expiry. No argument may be null, and no result is null.
 */
public final class ConchLockRegistry implements LockRegistry<ConchLockRegistry.KeyLock> {
  private final Conch conch;
  private final String prefix;
  private final LockOptions options;
  private final Map<String, Usage> inUse = new ConcurrentHashMap<>();

  /** count is the number of acquisitions that are in progress, or have not been unlocked. */
  private record Usage(FencedLock lock, int count) {}

  private interface Attempt<E extends Exception> {
    boolean acquire(FencedLock lock) throws E;
  }

  /** Creates a registry whose lock names are the prefix and the key. The caller remains the owner of the client. */
  public ConchLockRegistry(Conch conch, String prefix) {
    this(conch, prefix, LockOptions.DEFAULTS);
  }

  /**
   * Creates a registry whose lock names are the prefix and the key, with options for all locks, such as the TTL. With the options shared
   * and permits, a key admits as many threads as the option allows.
   */
  public ConchLockRegistry(Conch conch, String prefix, LockOptions options) {
    this.conch = Objects.requireNonNull(conch);
    this.prefix = Objects.requireNonNull(prefix);
    this.options = Objects.requireNonNull(options);
  }

  /**
   * Returns the lock for a key. All results for one key act as the same reentrant lock.
   *
   * @throws IllegalArgumentException if the key is not a String
   */
  @Override
  public KeyLock obtain(Object key) {
    if (!(key instanceof String)) {
      throw new IllegalArgumentException("the key of a lock must be a String, got " + key.getClass().getName());
    }
    return new KeyLock(prefix + key);
  }

  int countInUse() {
    return inUse.size();
  }

  /** The lock of one key. Its methods behave like those of {@link FencedLock}. */
  public final class KeyLock implements Lock {
    private final String name;

    private KeyLock(String name) {
      this.name = name;
    }

    @Override
    public void lock() {
      acquire(lock -> {
        lock.lock();
        return true;
      });
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
      acquire(lock -> {
        lock.lockInterruptibly();
        return true;
      });
    }

    @Override
    public boolean tryLock() {
      return acquire(FencedLock::tryLock);
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
      return acquire(lock -> lock.tryLock(time, unit));
    }

    @Override
    public void unlock() {
      FencedLock lock = owned();
      try {
        lock.unlock();
      } finally {
        leave();
      }
    }

    /** Throws UnsupportedOperationException, because a distributed lock has no conditions. */
    @Override
    public Condition newCondition() {
      throw new UnsupportedOperationException("a distributed lock has no conditions");
    }

    /**
     * Returns the lease of the current thread, for its fencing token.
     *
     * @throws IllegalMonitorStateException if the current thread has not acquired the lock
     */
    public Lease lease() {
      return owned().lease();
    }

    private FencedLock owned() {
      Usage usage = inUse.get(name);
      if (usage == null) {
        throw new IllegalMonitorStateException("the current thread does not hold the lock " + name);
      }
      usage.lock().lease(); // throws for another thread's lock
      return usage.lock();
    }

    private <E extends Exception> boolean acquire(Attempt<E> attempt) throws E {
      Usage usage = inUse.compute(name,
          (key, old) -> old == null ? new Usage(conch.newLock(key, options), 1) : new Usage(old.lock(), old.count() + 1));
      boolean acquired = false;
      try {
        acquired = attempt.acquire(usage.lock());
        return acquired;
      } finally {
        if (!acquired) {
          leave();
        }
      }
    }

    private void leave() {
      inUse.computeIfPresent(name, (key, old) -> old.count() == 1 ? null : new Usage(old.lock(), old.count() - 1));
    }
  }
}
