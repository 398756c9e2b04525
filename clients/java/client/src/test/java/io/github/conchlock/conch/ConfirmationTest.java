package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.internal.api.Request;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.SocketTimeoutException;
import java.nio.channels.ClosedByInterruptException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** When a holder whose work was cancelled lets the next holder start. */
class ConfirmationTest extends ClusterFixture {
  private static final LockOptions LONG_DELAY = LockOptions.builder().ttl(HOUR).lockDelay(HOUR).build();

  private static void breakAndAwaitInterrupt(Lease lease) {
    breakLock(lease);
    assertThrows(InterruptedException.class, ClusterFixture::block);
  }

  @Test
  void exceptionAfterALossKeepsThePlaceForTheLockDelay() throws Exception {
    long began = Clock.now();
    assertCode("CLAIM_BROKEN", () -> conch.withLock(name, LONG_TTL, lease -> {
      breakAndAwaitInterrupt(lease);
      throw new IOException("a library has wrapped the interrupt");
    }));
    conch.close();
    other.lock(name).close();
    long waitedMillis = Clock.now() - began;
    assertTrue(waitedMillis >= ClaimSpec.DEFAULT_LOCK_DELAY_MILLIS, "the work had " + waitedMillis + " ms to stop");
  }

  @Test
  void lossIsThrownBeforeTheLockDelayEnds() {
    assertCode("CLAIM_BROKEN", () -> conch.withLock(name, LONG_DELAY, lease -> {
      breakLock(lease);
      block();
    }));
    assertFalse(isFree(name));
  }

  @Test
  void normalReturnConfirmsAtOnce() {
    assertCode("CLAIM_BROKEN", () -> conch.withLock(name, LONG_DELAY, ConfirmationTest::breakAndAwaitInterrupt));
    assertTrue(isFree(name));
  }

  @Test
  void explicitReleaseConfirmsAtOnce() {
    assertCode("CLAIM_BROKEN", () -> conch.withLock(name, LONG_DELAY, lease -> {
      try (lease) {
        breakLock(lease);
        block();
      }
    }));
    assertTrue(isFree(name));
  }

  @Test
  void innerLockOfInterruptedWorkIsKeptToo() {
    assertCode("CLAIM_BROKEN", () -> conch.withLock(name + "outer", LONG_DELAY, outer -> conch.withLock(name, LONG_DELAY, inner -> {
      breakLock(outer);
      block();
    })));
    assertFalse(isFree(name));
  }

  private void loseInnerLock() throws Exception {
    conch.withLock(name + "inner", LONG_DELAY, inner -> {
      breakLock(inner);
      block();
    });
  }

  @Test
  void outerLockOfInterruptedWorkIsKeptToo() {
    assertCode("CLAIM_BROKEN", () -> conch.withLock(name, LONG_DELAY, outer -> loseInnerLock()));
    assertFalse(isFree(name));
  }

  @Test
  void outerFunctionThatCatchesTheInnerLossReleasesAtOnce() throws Exception {
    conch.withLock(name, LONG_DELAY, outer -> assertCode("CLAIM_BROKEN", this::loseInnerLock));
    assertTrue(isFree(name));
  }

  @Test
  void jobThatThrowsAfterAnInnerLossKeepsItsLock() {
    JobOptions options = JobOptions.builder().ttl(HOUR).lockDelay(HOUR).build();
    assertCode("CLAIM_BROKEN", () -> conch.once(name, Schedule.every(Duration.ofDays(366)), options, (lease, run) -> loseInnerLock()));
    assertFalse(isFree(name));
  }

  @Test
  void jobThatThrowsAfterALossKeepsItsPlace() {
    JobOptions options = JobOptions.builder().ttl(HOUR).lockDelay(HOUR).build();
    assertCode("CLAIM_BROKEN", () -> conch.once(name, Schedule.every(Duration.ofDays(366)), options, (lease, run) -> {
      breakLock(lease);
      block();
    }));
    assertFalse(isFree(name));
  }

  static List<Exception> signsOfAnInterrupt() {
    return List.of(new InterruptedException(), new IllegalStateException(new IOException(new InterruptedException())),
        new InterruptedIOException(), new ClosedByInterruptException());
  }

  @ParameterizedTest
  @MethodSource("signsOfAnInterrupt")
  void exceptionAfterAnInterruptKeepsTheLock(Exception failure) {
    assertEquals(failure, assertThrows(Exception.class, () -> conch.withLock(name, LONG_DELAY, lease -> {
      throw failure;
    })));
    assertFalse(isFree(name));
  }

  @Test
  void timeoutOfAWaitForATaskKeepsTheLock() {
    CompletableFuture<Void> task = new CompletableFuture<>();
    assertThrows(TimeoutException.class, () -> conch.withLock(name, LONG_DELAY, lease -> task.get(1, TimeUnit.MILLISECONDS)));
    assertFalse(isFree(name));
    task.orTimeout(1, TimeUnit.MILLISECONDS);
    assertThrows(CompletionException.class, () -> conch.withLock(name + "cause", LONG_DELAY, lease -> task.join()));
    assertFalse(isFree(name + "cause"));
  }

  @Test
  void retryOfAJobWaitsOutTheLockDelayAfterATimeout() throws Exception {
    JobOptions options = JobOptions.builder().attempts(2).ttl(HOUR).lockDelay(Duration.ofSeconds(3)).build();
    long began = Clock.now();
    conch.once(name, Schedule.every(Duration.ofDays(366)), options, (lease, run) -> {
      if (run.attempt() == 1) {
        throw new TimeoutException();
      }
    });
    long waitedMillis = Clock.now() - began;
    assertTrue(waitedMillis >= 3_000, "the first attempt had " + waitedMillis + " ms to stop");
  }

  @Test
  void anyExceptionOfAnInterruptedThreadKeepsTheLock() {
    assertThrows(IOException.class, () -> conch.withLock(name, LONG_DELAY, lease -> {
      Thread.currentThread().interrupt();
      throw new IOException("a library has kept only the flag");
    }));
    assertTrue(Thread.interrupted());
    assertFalse(isFree(name));
  }

  @Test
  void interruptKeepsALeadershipAndTheLockOfAJob() {
    ElectionOptions election = ElectionOptions.builder().ttl(HOUR).lockDelay(HOUR).build();
    assertThrows(InterruptedException.class, () -> conch.lead(name + "leader", "", election, leader -> interruptAndBlock()));
    assertCode("HELD", () -> other.elect(name + "leader", "", ElectionOptions.builder().maxWait(Duration.ZERO).build()));
    JobOptions job = JobOptions.builder().ttl(HOUR).lockDelay(HOUR).build();
    Schedule yearly = Schedule.every(Duration.ofDays(366));
    assertThrows(InterruptedException.class, () -> conch.once(name, yearly, job, (lease, run) -> interruptAndBlock()));
    assertFalse(isFree(name));
  }

  private static void interruptAndBlock() throws InterruptedException {
    Thread.currentThread().interrupt();
    block();
  }

  @Test
  void exceptionWithoutACancellationReleasesAtOnce() throws Exception {
    conch.withLock(name + "outer", LONG_DELAY, outer -> {
      assertCode("CLAIM_BROKEN", this::loseInnerLock); // This cancellation concerns no later lock.
      assertThrows(SocketTimeoutException.class, () -> conch.withLock(name, LONG_DELAY, lease -> {
        throw new SocketTimeoutException();
      }));
    });
    assertTrue(isFree(name));
  }

  @Test
  void closeWaitsOutTheLockDelayOfTheWorkThatItCancels() throws Exception {
    CountDownLatch started = new CountDownLatch(1);
    Background<Void> holder = start(() -> conch.callWithLock(name, LONG_TTL, lease -> {
      started.countDown();
      block();
      return null;
    }));
    started.await();
    long began = Clock.now();
    conch.close();
    long waitedMillis = Clock.now() - began;
    relay.close();
    assertEquals("CLOSED", holder.failure(LockLostException.class).code());
    assertTrue(waitedMillis >= ClaimSpec.DEFAULT_LOCK_DELAY_MILLIS, "the work had " + waitedMillis + " ms to stop");
    assertTrue(isFree(name));
  }

  @Test
  void functionThatReturnsAfterCloseReleasesAtOnce() {
    assertCode("CLOSED", () -> conch.withLock(name, LONG_DELAY, lease -> {
      conch.close();
      assertThrows(InterruptedException.class, ClusterFixture::block);
    }));
    assertTrue(isFree(name));
  }

  @Test
  void stopIsConfirmedAfterAnOutageOfAnyLength() throws Exception {
    Lease lease = conch.lock(name, LockOptions.builder().ttl(Duration.ofSeconds(1)).lockDelay(Duration.ZERO).build());
    relay.refusing = true;
    relay.cut();
    lease.claim.finished.get();
    assertCode("SESSION_OVER", lease::close);
    relay.refusing = false;
    TestNode.await(() -> relay.requests.stream().anyMatch(Request::hasRelease));
  }
}
