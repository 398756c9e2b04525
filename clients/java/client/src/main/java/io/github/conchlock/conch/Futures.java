package io.github.conchlock.conch;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;

/**
 * Waits for futures that fail only with a ConchException, and rethrows that exception with the caller's stack trace. The future's own
 * methods are not safe in a ForkJoinPool: they run other tasks on the waiting thread, and so inside the locks that the thread holds, and
 * they throw when the pool is at its limit of threads.
 */
final class Futures {
  /** A wait for a latch until a deadline of {@link Clock}. */
  private record Wait(CountDownLatch done, long deadline) implements ForkJoinPool.ManagedBlocker {
    @Override
    public boolean isReleasable() {
      return done.getCount() == 0;
    }

    @Override
    public boolean block() throws InterruptedException {
      done.await(deadline - Clock.now(), TimeUnit.MILLISECONDS);
      return true;
    }

    /** Is block, but a ForkJoinPool replaces the waiting thread if it can, because the holder may depend on a queued task. */
    void blockManaged() throws InterruptedException {
      try {
        ForkJoinPool.managedBlock(this);
      } catch (RejectedExecutionException | OutOfMemoryError noSpareThread) {
        block();
      }
    }
  }

  private Futures() {}

  static <T> T await(CompletableFuture<T> future) throws InterruptedException {
    return await(future, Clock.NEVER, () -> { });
  }

  /** Is await, but runs check on this thread at each interval. An exception of check ends the wait. */
  static <T> T await(CompletableFuture<T> future, long intervalMillis, Runnable check) throws InterruptedException {
    CountDownLatch done = completionOf(future);
    while (true) {
      new Wait(done, Clock.now() + intervalMillis).blockManaged();
      if (future.isDone()) {
        return resultOf(future);
      }
      check.run();
    }
  }

  /** Is await, but ignores interrupts, and keeps the interrupt flag. */
  static <T> T join(CompletableFuture<T> future) {
    joinDone(future, Clock.NEVER);
    return resultOf(future);
  }

  /** Waits until the future is done, or for the timeout, and reports whether it is done. It ignores interrupts, and keeps the flag. */
  static boolean joinDone(CompletableFuture<?> future, long timeoutMillis) {
    Wait wait = new Wait(completionOf(future), Clock.now() + timeoutMillis);
    boolean interrupted = false;
    try {
      while (true) {
        try {
          if (interrupted) {
            wait.block(); // A pool that is stopping interrupts every managed wait at once.
          } else {
            wait.blockManaged();
          }
          return future.isDone();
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

  private static CountDownLatch completionOf(CompletableFuture<?> future) {
    CountDownLatch done = new CountDownLatch(1);
    future.whenComplete((result, error) -> done.countDown());
    return done;
  }

  private static <T> T resultOf(CompletableFuture<T> done) {
    try {
      return done.join();
    } catch (CompletionException e) {
      throw ((ConchException) e.getCause()).copy();
    }
  }
}
