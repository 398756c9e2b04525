package io.github.conchlock.conch.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.LockOptions;
import io.github.conchlock.conch.TestNode;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.integration.leader.Context;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;

/** Spring Integration publishes no test suite, so these tests use the registry through Spring's own callers. */
@Timeout(120)
class ConchLockRegistryTest {
  private TestNode node;
  private Conch conch;
  private ConchLockRegistry first;
  private ConchLockRegistry second;
  private int counter; // Only the distributed lock protects it.

  @BeforeEach
  void start(@TempDir Path directory) throws Exception {
    node = TestNode.start(directory);
    conch = node.connect();
    first = new ConchLockRegistry(conch, "app/");
    second = new ConchLockRegistry(conch, "app/");
  }

  @AfterEach
  void stop() {
    if (node != null) {
      conch.close();
      node.close();
    }
  }

  @Test
  void locksOfOneKeyAreOneReentrantLock() throws Exception {
    first.obtain("key").lock();
    assertTrue(first.obtain("key").tryLock());
    assertTrue(first.obtain("key").lease().token() > 0);
    assertEquals(75, node.run("lock app/key --try -- true").exitCode());
    CompletableFuture.runAsync(() -> assertThrows(IllegalMonitorStateException.class, first.obtain("key")::unlock)).join();
    first.obtain("key").unlock();
    assertThrows(TimeoutException.class, () -> second.executeLocked("key", Duration.ofMillis(50), () -> counter++));
    first.obtain("key").unlock();
    assertThrows(IllegalMonitorStateException.class, first.obtain("key")::unlock);
    assertEquals(0, first.countInUse() + second.countInUse());
    assertThrows(IllegalArgumentException.class, () -> first.obtain(7));
  }

  @Test
  void executeLockedLosesNoIncrement() throws Exception {
    ExecutorService threads = Executors.newFixedThreadPool(6);
    List<Future<Integer>> results = new ArrayList<>();
    for (int i = 0; i < 60; i++) {
      ConchLockRegistry registry = i % 2 == 0 ? first : second;
      results.add(threads.submit(() -> registry.executeLocked("counter", () -> {
        int read = counter;
        conch.get("key"); // gives the other threads time to interfere
        counter = read + 1;
        return read;
      })));
    }
    for (Future<Integer> result : results) {
      result.get();
    }
    threads.shutdown();
    assertEquals(60, counter);
    assertEquals(0, first.countInUse() + second.countInUse());
  }

  @Test
  void sharedLockAdmitsAllThreads() throws Exception {
    assertEquals(5, countAdmitted(LockOptions.builder().shared().build(), 5));
  }

  @Test
  void semaphoreAdmitsAsManyThreadsAsItHasPermits() throws Exception {
    assertEquals(3, countAdmitted(LockOptions.builder().permits(1, 3).build(), 5));
  }

  /** Returns how many threads get one key of one registry, if none unlocks before all have tried. */
  private int countAdmitted(LockOptions options, int threadCount) throws Exception {
    ConchLockRegistry registry = new ConchLockRegistry(conch, "app/", options);
    CountDownLatch tried = new CountDownLatch(threadCount);
    ExecutorService threads = Executors.newFixedThreadPool(threadCount);
    List<Future<Boolean>> results = new ArrayList<>();
    for (int i = 0; i < threadCount; i++) {
      results.add(threads.submit(() -> {
        boolean isAdmitted = registry.obtain("key").tryLock();
        tried.countDown();
        assertTrue(tried.await(1, TimeUnit.MINUTES), "another thread has not tried the lock");
        if (isAdmitted) {
          registry.obtain("key").unlock();
        }
        return isAdmitted;
      }));
    }
    int admitted = 0;
    for (Future<Boolean> result : results) {
      admitted += result.get() ? 1 : 0;
    }
    threads.shutdown();
    assertEquals(0, registry.countInUse(), "keys in use after the last unlock");
    return admitted;
  }

  @Test
  void leaderInitiatorsHandTheRoleOver() throws Exception {
    LockRegistryLeaderInitiator leader = new LockRegistryLeaderInitiator(first);
    LockRegistryLeaderInitiator standby = new LockRegistryLeaderInitiator(second);
    leader.start();
    TestNode.await(leader.getContext()::isLeader);
    standby.start();
    Context context = standby.getContext();
    TestNode.await(() -> second.countInUse() == 1);
    assertFalse(context.isLeader());
    leader.stop();
    TestNode.await(context::isLeader);
    standby.stop();
  }
}
