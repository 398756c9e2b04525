package io.github.conchlock.conch;

import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;

/**
 * A reentrant lock that belongs to a thread, and has a fencing token. Each holding thread has a lease of its own. Without the options
 * shared and permits, the threads that share this object queue locally in order. With either option, they queue in the cluster, which
 * admits as many threads as the option allows. Two objects with the same name exclude each other like two processes.
 *
 * <p>A thread that loses the lock is not interrupted: call {@link #check} between steps, and pass {@link #token} to the resource.
 * The methods throw {@link ConchException} if the cluster is unreachable. If a thread ends without unlocking, the client releases the
 * lease, but an object with a local queue stays locked.
 */
public final class FencedLock implements Lock {
  private final Core core;
  private final ClaimSpec spec;
  /** The local queue, which a thread locks once for each acquisition; null if several threads may hold the lock together. */
  private final ReentrantLock local;
  private final ThreadLocal<Hold> holds = new ThreadLocal<>();

  /** count is the number of acquisitions that the thread has not unlocked. */
  private record Hold(Lease lease, long count) {}

  /** The lock was lost before it was unlocked. The cause is the {@link LockLostException}. */
  public static final class OwnershipLostException extends IllegalMonitorStateException {
    private static final long serialVersionUID = 1;

    /** Creates the exception, for example for a mock. */
    public OwnershipLostException(LockLostException cause) {
      super(cause.getMessage());
      initCause(cause);
    }
  }

  /** Acquires the lease. */
  private interface Source<E extends Exception> {
    Claim acquire() throws E;
  }

  FencedLock(Core core, ClaimSpec spec) {
    this.core = core;
    this.spec = spec.withWait(Clock.NEVER);
    local = spec.admitsSeveralHolders() ? null : new ReentrantLock(true);
  }

  @Override
  public void lock() {
    if (local != null) {
      local.lock();
    }
    enter(() -> Acquirer.acquireUninterruptibly(core, spec, Thread.currentThread()));
  }

  @Override
  public void lockInterruptibly() throws InterruptedException {
    checkInterrupt();
    if (local != null) {
      local.lockInterruptibly();
    }
    enter(() -> Acquirer.acquire(core, spec, Thread.currentThread()));
  }

  @Override
  public boolean tryLock() {
    return (local == null || local.tryLock())
        && tryEnter(() -> Acquirer.acquireUninterruptibly(core, spec.withWait(0), Thread.currentThread()));
  }

  @Override
  public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
    checkInterrupt();
    long deadline = Clock.now() + Math.max(0, Math.min(unit.toMillis(time), Clock.NEVER));
    return (local == null || local.tryLock(time, unit))
        && tryEnter(() -> Acquirer.acquire(core, spec.withWait(Math.max(0, deadline - Clock.now())), Thread.currentThread()));
  }

  /**
   * Releases the lock, once the current thread has unlocked it as often as it has locked it. A holder's acquisition is undone
   * even if this method throws.
   *
   * @throws OwnershipLostException if the lock was lost
   * @throws IllegalMonitorStateException if the current thread has not acquired the lock
   */
  @Override
  public void unlock() {
    Hold hold = currentHold();
    try {
      leave(hold);
    } catch (LockLostException e) {
      throw new OwnershipLostException(e);
    } finally {
      unlockLocally();
    }
  }

  /** Throws UnsupportedOperationException, because a distributed lock has no conditions. */
  @Override
  public Condition newCondition() {
    throw new UnsupportedOperationException("a distributed lock has no conditions");
  }

  /**
   * Returns the lease of the current thread. Release it with {@link #unlock}.
   *
   * @throws IllegalMonitorStateException if the current thread has not acquired the lock
   */
  public Lease lease() {
    return currentHold().lease();
  }

  /** Returns the fencing token of the current thread's {@link #lease}. It stays the same when the lock is reentered. */
  public long token() {
    return lease().token();
  }

  /** Throws {@link LockLostException} if the current thread's {@link #lease} is lost. */
  public void check() {
    lease().check();
  }

  /** Reports whether the current thread has acquired the lock, and has not lost it. */
  public boolean isHeldByCurrentThread() {
    Hold hold = holds.get();
    return hold != null && hold.lease().isHeld();
  }

  private static void checkInterrupt() throws InterruptedException {
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
  }

  private Hold currentHold() {
    Hold hold = holds.get();
    if (hold == null) {
      throw new IllegalMonitorStateException("the current thread does not hold the lock " + spec.name());
    }
    return hold;
  }

  /** Completes an acquisition that has passed the local queue, or undoes it. A lost lock cannot be reentered. */
  private <E extends Exception> void enter(Source<E> source) throws E {
    boolean entered = false;
    try {
      Hold hold = holds.get();
      if (hold == null) {
        Claim claim = source.acquire();
        synchronized (core) {
          claim.endsWithUser = true;
        }
        holds.set(new Hold(new Lease(claim), 1));
      } else {
        hold.lease().check();
        holds.set(new Hold(hold.lease(), hold.count() + 1));
      }
      entered = true;
    } finally {
      if (!entered) {
        unlockLocally();
      }
    }
  }

  /** Undoes one acquisition, and releases the lease with the last. It throws LockLostException if the lease was lost. */
  private void leave(Hold hold) {
    if (hold.count() > 1) {
      holds.set(new Hold(hold.lease(), hold.count() - 1));
      hold.lease().check();
      return;
    }
    holds.remove();
    try {
      hold.lease().check();
    } finally {
      hold.lease().releaseQuietly();
    }
  }

  private void unlockLocally() {
    if (local != null) {
      local.unlock();
    }
  }

  private <E extends Exception> boolean tryEnter(Source<E> source) throws E {
    try {
      enter(source);
      return true;
    } catch (NotGrantedException e) {
      return false;
    }
  }
}
