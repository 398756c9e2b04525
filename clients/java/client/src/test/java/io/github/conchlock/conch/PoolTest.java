package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Waiting on the threads of a pool, and on virtual threads. */
class PoolTest extends ClusterFixture {
  private ExecutorService pool;
  private int counter; // Only the distributed lock protects the field.

  @AfterEach
  void stopPool() {
    pool.shutdownNow();
  }

  @Test
  void burstOutlastsTheThreadLimitOfAForkJoinPool() throws Exception {
    pool = new ForkJoinPool(2, ForkJoinPool.defaultForkJoinWorkerThreadFactory, null, false, 0, 4, 1, null, 1, TimeUnit.MINUTES);
    runBurst(20, 4);
  }

  @Test
  void burstFinishesOnOneThread() throws Exception {
    pool = Executors.newSingleThreadExecutor();
    runBurst(5, 1);
  }

  @Test
  void thousandVirtualThreadsWaitTogether() throws Exception {
    pool = Executors.newVirtualThreadPerTaskExecutor();
    runBurst(1_000, 1_000);
  }

  @Test
  void waiterDoesNotStarveTheTaskThatReleases() throws Exception {
    pool = new ForkJoinPool(1);
    Lease holder = other.lock(name, LONG_TTL);
    Future<Lease> waiter = pool.submit(() -> conch.lock(name, LONG_TTL));
    awaitWaiters(name, 1);
    pool.execute(holder::close);
    assertTrue(waiter.get().isHeld());
  }

  @Test
  void unlockThatFailsFreesTheLock() throws Exception {
    AtomicBoolean isBroken = new AtomicBoolean();
    pool = new ForkJoinPool(1, owner -> {
      if (isBroken.get()) {
        throw new IllegalStateException("the factory fails on purpose");
      }
      // Without a spare thread from the wait in lock, the wait in unlock needs the factory.
      if (owner.getPoolSize() > 1) {
        throw new OutOfMemoryError("unable to create native thread");
      }
      return ForkJoinPool.defaultForkJoinWorkerThreadFactory.newThread(owner);
    }, null, false);
    FencedLock lock = conch.newLock(name, LONG_TTL);
    relay.hidden = Relay::confirmsSessionEnd; // makes unlock wait
    pool.submit(() -> {
      lock.lock();
      isBroken.set(true);
      assertThrows(IllegalStateException.class, lock::unlock);
    }).get();
    relay.hidden = response -> false;
    assertTrue(lock.tryLock(1, TimeUnit.MINUTES));
    lock.unlock();
    relay.cut(); // The client asks again for the hidden response.
  }

  /** Each task locks its own account, and then waits for one busy lock, which is released when that many tasks wait. */
  private void runBurst(int size, int waiters) throws Exception {
    Lease busy = other.lock(name, LONG_TTL);
    List<Future<?>> tasks = new ArrayList<>();
    for (int i = 0; i < size; i++) {
      FencedLock account = conch.newLock("account/" + name + "/" + i, LONG_TTL);
      tasks.add(pool.submit(() -> {
        account.lock();
        try {
          return conch.callWithLock(name, LONG_TTL, lease -> counter++);
        } finally {
          account.unlock();
        }
      }));
    }
    TestNode.await(() -> countWaiters(name) >= waiters || tasks.stream().anyMatch(Future::isDone));
    busy.close();
    for (Future<?> task : tasks) {
      task.get();
    }
    assertEquals(size, counter);
  }
}
