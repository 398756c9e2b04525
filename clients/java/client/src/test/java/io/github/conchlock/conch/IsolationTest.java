package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.internal.api.Request;
import java.nio.channels.spi.AbstractInterruptibleChannel;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Code of the application that blocks or fails harms no other lock, and the client runs no such code where it does not belong. */
class IsolationTest extends ClusterFixture {
  private final CompletableFuture<Void> unblocked = new CompletableFuture<>();

  /** Like a FileChannel on a slow disk, it blocks whoever interrupts its user. */
  private final class SlowChannel extends AbstractInterruptibleChannel {
    final CompletableFuture<Void> closing = new CompletableFuture<>();

    void write(Runnable onStarted) {
      begin();
      onStarted.run();
      unblocked.join();
    }

    @Override
    protected void implCloseChannel() {
      closing.complete(null);
      unblocked.join();
    }
  }

  @AfterEach
  void unblock() {
    unblocked.complete(null);
  }

  @Test
  void blockedInterruptStopsNoOtherLock() throws Exception {
    SlowChannel channel = new SlowChannel();
    CompletableFuture<Lease> held = new CompletableFuture<>();
    Background<Void> writer = start(() -> conch.callWithLock(name, LONG_TTL, lease -> {
      channel.write(() -> held.complete(lease));
      return null;
    }));
    breakLock(held.get());
    channel.closing.get();
    start(() -> conch.lock(name + "b")).get().close();
    unblocked.complete(null);
    assertEquals("CLAIM_BROKEN", writer.failure(LockLostException.class).code());
  }

  @Test
  void slowLoggerGetsOneThreadForAllLosses() throws Exception {
    int count = 20;
    Set<Thread> threads = ConcurrentHashMap.newKeySet();
    AtomicInteger messages = new AtomicInteger();
    onMessage(text -> text.startsWith("lost " + name + "/"), record -> {
      threads.add(Thread.currentThread());
      unblocked.join();
      return messages.incrementAndGet() < 0;
    });
    for (int i = 0; i < count; i++) {
      Lease lease = conch.lock(name + "/" + i, LONG_TTL);
      breakLock(lease);
      lease.onLost().get();
    }
    unblocked.complete(null);
    TestNode.await(() -> messages.get() == count);
    assertEquals(1, threads.size());
  }

  @Test
  void timerOutlastsAnError() throws Exception {
    Core core = conch.lock(name, LONG_TTL).claim.core;
    CompletableFuture<Void> recovered = new CompletableFuture<>();
    onMessage(text -> text.startsWith("the timer has recovered"), record -> !recovered.complete(null));
    TestNode.await(() -> {
      synchronized (core) {
        boolean isHealthy = core.watches.remove(null);
        if (!isHealthy) {
          core.watches.add(null); // fails the timer's next round, as a lack of memory would
        }
        core.noteDeadline(0);
        return isHealthy && recovered.isDone();
      }
    });
    relay.takeOperations();
    relay.cut(); // The timer reconnects, and renews the session.
    TestNode.await(() -> relay.requests.stream().anyMatch(Request::hasKeepAlive));
  }

  @Test
  void watchOutlastsAnErrorAndAnInterruptInItsListener() throws Exception {
    BlockingQueue<String> values = new LinkedBlockingQueue<>();
    conch.watch(name, value -> {
      values.add(value.orElse("none") + " " + Thread.currentThread().isInterrupted());
      unblocked.join();
      Thread.currentThread().interrupt();
      throw new AssertionError("the listener fails on purpose");
    });
    other.withLock(name, lease -> lease.put(name, "next"));
    assertEquals(Optional.of("next"), conch.get(name));
    unblocked.complete(null);
    assertEquals(List.of("none false", "next false"), List.of(values.take(), values.take()));
  }

  @Test
  void waitInTheCommonPoolRunsNoOtherTaskUnderTheLock() throws Exception {
    int parallelism = ForkJoinPool.getCommonPoolParallelism();
    assertTrue(parallelism > 1, "CompletableFuture uses the common pool only with the option in pom.xml");
    AtomicInteger busy = new AtomicInteger();
    for (int i = 1; i < parallelism; i++) { // No other worker may steal the second task.
      CompletableFuture.runAsync(() -> {
        busy.incrementAndGet();
        while (!unblocked.isDone()) {
          Thread.yield();
        }
      });
    }
    TestNode.await(() -> busy.get() == parallelism - 1);
    FencedLock lock = conch.newLock(name, LONG_TTL);
    CompletableFuture<Boolean> hasIntruded = new CompletableFuture<>();
    CompletableFuture.runAsync(() -> {
      lock.lock();
      CompletableFuture.runAsync(() -> hasIntruded.complete(lock.isHeldByCurrentThread()));
      conch.tryLock(name + "b");
      lock.unlock();
    });
    assertFalse(hasIntruded.get());
  }
}
