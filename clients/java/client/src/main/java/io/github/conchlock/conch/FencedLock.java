package io.github.conchlock.conch;

import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;

/**
 * A reentrant lock that belongs to a thread, and has a fencing token. The threads that share this object queue locally in order, in
 * front of one lease. Two objects with the same name exclude each other like two processes.
 *
 * <p>A thread that loses the lock is not interrupted: call {@link #check} between steps, and pass {@link #token} to the resource.
 * The methods throw {@link ConchException} if the cluster is unreachable. If a thread ends without unlocking, the client releases the
 * lease, but this object stays locked.
 */
public final class FencedLock implements Lock {
  private final Core core;
  private final ClaimSpec spec;
  private final ReentrantLock local = new ReentrantLock(true);
  private Lease lease; // guarded by local

  /** The lock was lost before it was unlocked. The cause is the {@link LockLostException}. */
  public static final class OwnershipLostException extends IllegalMonitorStateException {
    private static final long serialVersionUID = 1;

    private OwnershipLostException(LockLostException cause) {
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
  }

  @Override
  public void lock() {
    local.lock();
    enter(() -> Acquirer.acquireUninterruptibly(core, spec, Thread.currentThread()));
  }

  @Override
  public void lockInterruptibly() throws InterruptedException {
    local.lockInterruptibly();
    enter(() -> Acquirer.acquire(core, spec, Thread.currentThread()));
  }

  @Override
  public boolean tryLock() {
    return local.tryLock() && tryEnter(() -> Acquirer.acquireUninterruptibly(core, spec.withWait(0), Thread.currentThread()));
  }

  @Override
  public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
    long deadline = Clock.now() + Math.max(0, Math.min(unit.toMillis(time), Clock.NEVER));
    return local.tryLock(time, unit)
        && tryEnter(() -> Acquirer.acquire(core, spec.withWait(Math.max(0, deadline - Clock.now())), Thread.currentThread()));
  }

  /**
   * Releases the lock, once the current thread has unlocked it as often as it has locked it.
   *
   * @throws OwnershipLostException if the lock was lost; the acquisition is undone nevertheless
   * @throws IllegalMonitorStateException if the current thread has not acquired the lock
   */
  @Override
  public void unlock() {
    Lease held = lease();
    try {
      held.check();
    } catch (LockLostException e) {
      throw new OwnershipLostException(e);
    } finally {
      if (local.getHoldCount() == 1) {
        lease = null;
        held.releaseQuietly();
      }
      local.unlock();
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
    if (!local.isHeldByCurrentThread()) {
      throw new IllegalMonitorStateException("the current thread does not hold the lock " + spec.name());
    }
    return lease;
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
    return local.isHeldByCurrentThread() && lease.isHeld();
  }

  /** Completes an acquisition of the local lock, or undoes it. A lost lock cannot be reentered. */
  private <E extends Exception> void enter(Source<E> source) throws E {
    boolean entered = false;
    try {
      if (local.getHoldCount() == 1) {
        lease = new Lease(source.acquire());
        synchronized (core) {
          lease.claim.endsWithUser = true;
        }
      } else {
        lease.check();
      }
      entered = true;
    } finally {
      if (!entered) {
        local.unlock();
      }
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
