package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** The contract of Lock. */
class FencedLockTest extends ClusterFixture {
  private long counter; // Only the distributed lock protects the two fields.
  private long lastToken;

  @Test
  void threadsOfTwoClientsLoseNoIncrement() throws Exception {
    int rounds = 10;
    FencedLock shared = conch.newLock(name, LONG_TTL);
    List<FencedLock> locks = List.of(shared, shared, shared, conch.newLock(name), other.newLock(name), other.newLock(name));
    List<Background<Boolean>> threads = locks.stream().map(lock -> start(() -> {
      for (int i = 0; i < rounds; i++) {
        lock.lock();
        try {
          long read = counter;
          assertTrue(lock.token() > lastToken);
          lastToken = lock.token();
          other.get(name); // gives the other threads time to interfere
          counter = read + 1;
        } finally {
          lock.unlock();
        }
      }
      return true;
    })).toList();
    for (Background<Boolean> thread : threads) {
      thread.get();
    }
    assertEquals(rounds * locks.size(), counter);
  }

  @Test
  void lockIsReentrantAndBelongsToItsThread() throws Exception {
    FencedLock lock = conch.newLock(name, LONG_TTL);
    assertThrows(IllegalMonitorStateException.class, lock::unlock);
    lock.lock();
    long token = lock.token();
    assertTrue(lock.tryLock());
    assertEquals(token, lock.token());
    assertFalse(start(lock::tryLock).get());
    start(lock::token).failure(IllegalMonitorStateException.class);
    lock.unlock();
    assertFalse(isFree(name));
    lock.unlock();
    assertFalse(lock.isHeldByCurrentThread());
    TestNode.await(() -> isFree(name));
    assertThrows(UnsupportedOperationException.class, lock::newCondition);
  }

  @ParameterizedTest
  @ValueSource(strings = {"shared", "permits"})
  void threadsHoldTogetherAsTheOptionAllows(String option) throws Exception {
    LockOptions.Builder options = LockOptions.builder().ttl(HOUR);
    FencedLock lock = conch.newLock(name, (option.equals("shared") ? options.shared() : options.permits(2, 5)).build());
    lock.lock();
    CompletableFuture<Long> secondToken = new CompletableFuture<>();
    CompletableFuture<Void> finish = new CompletableFuture<>();
    Background<Boolean> second = start(() -> {
      lock.lock();
      secondToken.complete(lock.token());
      finish.get();
      lock.unlock();
      return true;
    });
    assertNotEquals(lock.token(), secondToken.get(), "each thread has its own lease");
    assertEquals(option.equals("shared"), start(lock::tryLock).get(), "whether a third thread is admitted");
    assertTrue(lock.tryLock(), "reentering needs no further permit");
    start(lock::token).failure(IllegalMonitorStateException.class);
    finish.complete(null);
    second.get();
    lock.unlock();
    assertTrue(lock.isHeldByCurrentThread(), "the other thread's unlock leaves this thread's hold alone");
    lock.unlock();
    assertThrows(IllegalMonitorStateException.class, lock::unlock);
  }

  @Test
  void lockWithAlternativesAdmitsOneThread() throws Exception {
    FencedLock lock = conch.newLock(name, LockOptions.builder().ttl(HOUR).or(name + "b").build());
    lock.lock();
    assertFalse(start(lock::tryLock).get(), "whether a second thread is admitted");
    lock.unlock();
  }

  @Test
  void failedAttemptsLeaveTheLockUsable() throws Exception {
    Lease holder = other.lock(name, LONG_TTL);
    FencedLock lock = conch.newLock(name);
    assertFalse(lock.tryLock());
    assertFalse(lock.tryLock(50, TimeUnit.MILLISECONDS));
    assertFalse(lock.tryLock(-1, TimeUnit.DAYS));
    Background<Boolean> waiter = start(() -> lock.tryLock(Long.MAX_VALUE, TimeUnit.DAYS));
    awaitWaiters(name, 1);
    waiter.thread().interrupt();
    waiter.failure(InterruptedException.class);
    holder.close();
    lock.lockInterruptibly();
    lock.unlock();
  }

  @Test
  void lockIgnoresAnInterruptAndKeepsItsPlace() throws Exception {
    Lease holder = other.lock(name, LONG_TTL);
    FencedLock lock = conch.newLock(name, LONG_TTL);
    Background<Boolean> waiter = start(() -> {
      lock.lock();
      lock.unlock();
      return Thread.interrupted();
    });
    awaitWaiters(name, 1);
    waiter.thread().interrupt();
    holder.close();
    assertTrue(waiter.get());
    assertFalse(relay.takeOperations().contains("CANCEL_CLAIM"));
  }

  @Test
  void unlockAfterALossFreesTheLocalLock() throws Exception {
    FencedLock lock = conch.newLock(name, LONG_TTL);
    lock.lock();
    breakLock(lock.lease());
    lock.lease().onLost().get();
    assertFalse(lock.isHeldByCurrentThread());
    assertCode("CLAIM_BROKEN", lock::lock);
    assertThrows(FencedLock.OwnershipLostException.class, lock::unlock);
    assertTrue(start(() -> {
      boolean locked = lock.tryLock();
      lock.unlock();
      return locked;
    }).get());
  }

  @Test
  void lockOfAnEndedThreadIsReleased() throws Exception {
    FencedLock lock = conch.newLock(name, LONG_TTL);
    Lease unbound = start(() -> conch.lock(name + "b", LockOptions.builder().ttl(HOUR).outliveClient().build())).get();
    Lease abandoned = start(() -> {
      lock.lock();
      return lock.lease();
    }).get();
    assertTrue(abandoned.onLost().get().getMessage().contains("has ended without unlocking"));
    other.lock(name).close();
    unbound.close();
  }

  @Test
  void closeKeepsTheLockUntilUnlock() throws Exception {
    FencedLock lock = conch.newLock(name, LONG_TTL);
    lock.lock();
    conch.close();
    assertFalse(isFree(name));
    assertThrows(FencedLock.OwnershipLostException.class, lock::unlock);
    TestNode.await(() -> isFree(name));
  }
}
