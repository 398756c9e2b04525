package io.github.conchlock.conch;

import java.util.ArrayList;
import java.util.List;

/** Runs a function under a lease on the current thread, and interrupts the thread if the lease is lost. */
final class LockScope {
  private static final ScopedValue<LockScope> INNERMOST = ScopedValue.newInstance();

  private final Claim claim;
  private final Thread thread = Thread.currentThread();
  private final LockScope outer = innermost();
  private volatile boolean running = true; // changes under the monitor of this object
  /** The thread's interrupt flag was set by this scope, and not by someone else. */
  private volatile boolean ownsInterrupt;
  private volatile boolean lost;

  private LockScope(Claim claim) {
    this.claim = claim;
  }

  /** Returns the current thread's innermost scope, or null. A subtask of a StructuredTaskScope inherits the value, but not the locks. */
  private static LockScope innermost() {
    LockScope scope = INNERMOST.isBound() ? INNERMOST.get() : null;
    return scope != null && scope.thread == Thread.currentThread() ? scope : null;
  }

  /** Returns the tokens of the locks whose functions the current thread is in, for deadlock detection. */
  static List<Long> enclosingTokens(Core core) {
    List<Long> tokens = new ArrayList<>();
    for (LockScope scope = innermost(); scope != null; scope = scope.outer) {
      if (scope.claim.core == core && !scope.claim.spec.isElection() && !scope.claim.ended.isDone()) {
        tokens.add(scope.claim.grant.token());
      }
    }
    return tokens;
  }

  /** Returns the locks and leaderships of all clients whose functions the current thread is in. */
  static List<Claim> enclosingClaims() {
    List<Claim> claims = new ArrayList<>();
    for (LockScope scope = innermost(); scope != null; scope = scope.outer) {
      claims.add(scope.claim);
    }
    return claims;
  }

  /** Is run, and then releases the lease. */
  static <L extends Lease, T, E extends Exception> T runAndRelease(L lease, Conch.Work<L, T, E> work) throws E {
    try {
      return run(lease, work);
    } finally {
      lease.releaseAfterFunction();
    }
  }

  /** Throws LockLostException if the function was not protected until its end. The function's own exception is then suppressed. */
  static <L extends Lease, T, E extends Exception> T run(L lease, Conch.Work<L, T, E> work) throws E {
    lease.check();
    LockScope scope = new LockScope(lease.claim);
    scope.interruptOnLoss();
    T result;
    try {
      result = ScopedValue.where(INNERMOST, scope).call(() -> work.call(lease));
    } catch (Error e) {
      scope.noteInterruption(e);
      throw e;
    } catch (Exception e) {
      scope.noteInterruption(e);
      boolean isForeignInterrupt = e instanceof InterruptedException && !scope.ownsInterrupt;
      LockLostException loss = scope.findLoss();
      if (loss == null || (e instanceof LockLostException && e.getMessage().equals(loss.getMessage()))) {
        throw e;
      }
      if (isForeignInterrupt) { // The loss must not hide the application's own interrupt.
        scope.ownsInterrupt = false;
        Thread.currentThread().interrupt();
      }
      loss.addSuppressed(e);
      throw loss;
    } finally {
      scope.exit();
    }
    LockLostException loss = scope.findLoss();
    if (loss != null) {
      throw loss;
    }
    return result;
  }

  private void interruptOnLoss() {
    synchronized (claim.core) {
      claim.ended.thenRun(() -> {
        if (running && !claim.wasReleasedWhileHeld && !claim.transferring) {
          lost = true;
          noteCancellation();
          ownsInterrupt = !thread.isInterrupted();
          if (ownsInterrupt && thread == Thread.currentThread()) {
            thread.interrupt();
          } else if (ownsInterrupt) {
            claim.core.workers.run(this::interruptIfRunning);
          }
        }
      });
    }
  }

  /** It runs without the lock of the core, because interrupting a thread in a FileChannel blocks until its system call returns. */
  private synchronized void interruptIfRunning() {
    if (running) {
      thread.interrupt();
    }
  }

  /**
   * An exception after a cancellation does not show that the work has stopped: the interrupt may only have ended the wait for a child
   * process or another thread. The cancellation of an enclosing or inner lock's function interrupts the same work.
   */
  private void noteInterruption(Throwable failure) {
    boolean isOwnInterrupt = false;
    List<Claim> cancelled = new ArrayList<>(List.of(claim));
    for (LockScope scope = this; scope != null; scope = scope.outer) {
      synchronized (scope.claim.core) {
        scope.claim.expireIfDue(Clock.now());
        isOwnInterrupt |= scope.ownsInterrupt;
      }
      if (scope.lost) {
        cancelled.add(scope.claim);
      }
    }
    if ((!isOwnInterrupt && Interrupts.hasCaused(failure)) || Interrupts.isTimeout(failure)) {
      noteCancellation(); // Java does not tell when the application interrupted the thread, so the latest possible time counts.
    }
    long cancelledAt = cancelled.stream().mapToLong(held -> held.cancelledAt).filter(time -> time != Clock.NEVER).max().orElse(Clock.NEVER);
    synchronized (claim.core) {
      claim.interruptedAt = cancelledAt;
    }
  }

  /** Tells this scope's lock, the locks that enclose it, and those that the option under names, that work under them is cancelled now. */
  private void noteCancellation() {
    long now = Clock.now();
    for (LockScope scope = this; scope != null; scope = scope.outer) {
      scope.claim.cancelledAt = now;
      scope.claim.spec.heldClaims().forEach(named -> named.cancelledAt = now);
    }
  }

  private void exit() {
    synchronized (this) {
      running = false;
    }
    synchronized (claim.core) {
      if (ownsInterrupt) {
        Thread.interrupted();
      }
    }
    // The interrupt that was just cleared may also have been meant for an enclosing function.
    for (LockScope scope = outer; scope != null && ownsInterrupt; scope = scope.outer) {
      if (scope.lost) {
        scope.ownsInterrupt = true;
        thread.interrupt();
      }
    }
  }

  /** Returns null if the lease is held, or if the function has released or transferred it. */
  private LockLostException findLoss() {
    synchronized (claim.core) {
      ConchException loss = claim.loss();
      return loss == null || claim.wasReleasedWhileHeld ? null : (LockLostException) loss.copy();
    }
  }
}
