package io.github.conchlock.conch;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Phaser;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** Waits for futures that fail only with a ConchException, and rethrows that exception with the caller's stack trace. */
final class Futures {
  private Futures() {}

  static <T> T await(CompletableFuture<T> future) throws InterruptedException {
    awaitDone(future, Clock.NEVER);
    return resultOf(future);
  }

  /** Is await, but runs check on this thread at each interval. An exception of check ends the wait. */
  static <T> T await(CompletableFuture<T> future, long intervalMillis, Runnable check) throws InterruptedException {
    Phaser done = completionOf(future);
    while (!awaitAdvance(done, intervalMillis)) {
      check.run();
    }
    return resultOf(future);
  }

  /** Is await, but ignores interrupts, and keeps the interrupt flag. */
  static <T> T join(CompletableFuture<T> future) {
    joinDone(future, Clock.NEVER);
    return resultOf(future);
  }

  /**
   * Waits until the future is done, or for the timeout. Reports whether the future is done. In the common pool, the future's own methods
   * would run other tasks of the application on this thread, and so inside the locks that the thread holds.
   */
  private static boolean awaitDone(CompletableFuture<?> future, long timeoutMillis) throws InterruptedException {
    return awaitAdvance(completionOf(future), timeoutMillis);
  }

  private static Phaser completionOf(CompletableFuture<?> future) {
    Phaser done = new Phaser(1); // Unlike a latch, a phaser lets a pool replace the waiting thread.
    future.whenComplete((result, error) -> done.arrive());
    return done;
  }

  private static boolean awaitAdvance(Phaser done, long timeoutMillis) throws InterruptedException {
    try {
      done.awaitAdvanceInterruptibly(0, timeoutMillis, TimeUnit.MILLISECONDS);
      return true;
    } catch (TimeoutException e) {
      return false;
    }
  }

  /** Is awaitDone, but ignores interrupts, and keeps the interrupt flag. */
  static boolean joinDone(CompletableFuture<?> future, long timeoutMillis) {
    long deadline = Clock.now() + timeoutMillis;
    boolean interrupted = false;
    try {
      while (true) {
        try {
          return awaitDone(future, deadline - Clock.now());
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

  private static <T> T resultOf(CompletableFuture<T> done) {
    try {
      return done.join();
    } catch (CompletionException e) {
      throw ((ConchException) e.getCause()).copy();
    }
  }
}
