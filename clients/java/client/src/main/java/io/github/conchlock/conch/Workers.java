package io.github.conchlock.conch;

import java.lang.System.Logger.Level;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** The daemon threads for work that may block or fail, such as the application's callbacks and its logger. They end when they are idle. */
final class Workers {
  private static final long IDLE_SECONDS = 5;
  /** Further messages are dropped. */
  private static final int MAX_QUEUED_MESSAGES = 1_000;

  /** No task waits for another, so that a blocked callback delays no notice of a loss. */
  private final Executor tasks = new ThreadPoolExecutor(0, Integer.MAX_VALUE, IDLE_SECONDS, TimeUnit.SECONDS, new SynchronousQueue<>(),
      task -> newDaemon("conch-worker", task));
  private final Executor messages = new ThreadPoolExecutor(0, 1, IDLE_SECONDS, TimeUnit.SECONDS,
      new LinkedBlockingQueue<>(MAX_QUEUED_MESSAGES), task -> newDaemon("conch-logger", task), new ThreadPoolExecutor.DiscardPolicy());

  static Thread newDaemon(String name, Runnable task) {
    // A thread serves all callers, so it must not inherit the thread-local variables of the caller that happens to start it.
    Thread thread = new Thread(null, task, name, 0, false);
    thread.setDaemon(true);
    return thread;
  }

  /** Runs a task on the current thread, and logs whatever it throws. Kotlin and Scala can throw checked exceptions from any method. */
  static void runLogged(Runnable task) {
    try {
      task.run();
    } catch (Exception | Error e) {
      Core.LOG.log(Level.WARNING, "a callback has failed", e);
    }
  }

  void run(Runnable task) {
    tasks.execute(() -> runLogged(task));
  }

  /** Logs a message later, for a caller that holds the lock of the core, or whose work a blocked log must not stop. */
  CompletableFuture<Void> log(Level level, String message) {
    return log(level, message, null);
  }

  /** The result completes when the message has been logged, and never if it is dropped. */
  CompletableFuture<Void> log(Level level, String message, Throwable cause) {
    if (!Core.LOG.isLoggable(level)) {
      return CompletableFuture.completedFuture(null);
    }
    CompletableFuture<Void> logged = new CompletableFuture<>();
    messages.execute(() -> {
      Core.LOG.log(level, message, cause);
      logged.complete(null);
    });
    return logged;
  }
}
