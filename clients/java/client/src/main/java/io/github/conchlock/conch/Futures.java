package io.github.conchlock.conch;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** Waits for futures that fail only with a ConchException, and rethrows that exception with the caller's stack trace. */
final class Futures {
  private Futures() {}

  static <T> T await(CompletableFuture<T> future) throws InterruptedException {
    try {
      return future.get();
    } catch (ExecutionException e) {
      throw ((ConchException) e.getCause()).copy();
    }
  }

  /** Is await, but ignores interrupts, and keeps the interrupt flag. */
  static <T> T join(CompletableFuture<T> future) {
    try {
      return future.join();
    } catch (java.util.concurrent.CompletionException e) {
      throw ((ConchException) e.getCause()).copy();
    }
  }

  /** Waits until the future is done, or for the timeout. Reports whether the future is done. */
  static boolean awaitDone(CompletableFuture<?> future, long timeoutMillis) throws InterruptedException {
    try {
      future.get(timeoutMillis, TimeUnit.MILLISECONDS);
      return true;
    } catch (ExecutionException | TimeoutException e) {
      return future.isDone();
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
}
