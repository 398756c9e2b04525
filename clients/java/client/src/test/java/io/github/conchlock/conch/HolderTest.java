package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import java.io.EOFException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;

/** How a holder learns of its loss, and what closing the client does. */
class HolderTest extends ClusterFixture {
  @Test
  void clientAndCommandExcludeEachOther() throws Exception {
    try (Lease lease = conch.lock(name, LONG_TTL)) {
      assertEquals(75, node.run("lock " + lease.name() + " --try -- true").exitCode());
      NotGrantedException held = assertThrows(NotGrantedException.class,
          () -> other.lock(name, LockOptions.builder().maxWait(Duration.ZERO).build()));
      assertEquals(Long.toString(ProcessHandle.current().pid()), held.holderLabels().get("pid"));
    }
    node.succeed("lock " + name + " -- true");
  }

  @Test
  void lossInterruptsTheFunction() {
    LockLostException loss = assertThrows(LockLostException.class, () -> conch.withLock(name, LONG_TTL, lease -> {
      breakLock(lease);
      block();
    }));
    assertEquals("CLAIM_BROKEN", loss.code());
    assertInstanceOf(InterruptedException.class, loss.getSuppressed()[0]);
  }

  @Test
  void interruptOfALossEndsWithTheFunction() {
    assertCode("CLAIM_BROKEN", () -> conch.withLock(name, LONG_TTL, lease -> {
      start(() -> {
        breakLock(lease);
        return null;
      });
      while (!Thread.currentThread().isInterrupted()) {
        Thread.yield();
      }
      assertFalse(lease.isHeld());
    }));
    assertFalse(Thread.interrupted());
  }

  @Test
  void lossKeepsTheApplicationsOwnInterrupt() {
    assertCode("CLAIM_BROKEN", () -> conch.withLock(name, LONG_TTL, lease -> {
      Thread.currentThread().interrupt();
      start(() -> {
        breakLock(lease);
        return null;
      });
      while (lease.isHeld()) { // Waiting for a future would clear the flag meanwhile.
        Thread.yield();
      }
      block();
    }));
    assertTrue(Thread.interrupted());
  }

  @Test
  void innerLossKeepsTheInterruptOfAnOuterLoss() {
    assertCode("CLAIM_BROKEN", () -> conch.withLock(name, LONG_TTL, outer -> {
      assertCode("CLAIM_BROKEN", () -> conch.withLock(name + "b", LONG_TTL, inner -> {
        start(() -> {
          breakLock(inner);
          breakLock(outer);
          return null;
        });
        CompletableFuture.allOf(inner.onLost(), outer.onLost()).join();
        assertFalse(outer.isHeld());
      }));
      assertTrue(Thread.currentThread().isInterrupted());
    }));
    assertFalse(Thread.interrupted());
  }

  @Test
  void functionPassesItsResultAndItsException() throws Exception {
    assertEquals(name, conch.callWithLock(name, LockOptions.DEFAULTS, Lease::name));
    assertThrows(EOFException.class, () -> conch.withLock(name, LONG_TTL, lease -> {
      throw new EOFException();
    }));
    conch.withLock(name, Lease::close);
    assertFalse(Thread.interrupted());
  }

  @Test
  void nestedFunctionsDetectADeadlock() throws Exception {
    conch.withLock(name, LONG_TTL, lease -> assertCode("DEADLOCK", () -> conch.lock(name)));
  }

  @Test
  void holderWithoutAcknowledgementsGivesUp() throws Exception {
    Lease lease = conch.lock(name, LockOptions.builder().ttl(Duration.ofSeconds(2)).build());
    relay.hidden = Response::hasAlive;
    assertEquals("SESSION_OVER", lease.onLost().get().code());
    assertCode("SESSION_OVER", lease::close);
    lease.close();
    assertCode("SESSION_OVER", () -> lease.put(name, "late"));
  }

  @Test
  void closeConfirmsTheStopAfterTheSessionEndedWhileDisconnected() throws Exception {
    Lease lease = conch.lock(name, LONG_TTL);
    relay.refusing = true;
    relay.cut();
    node.succeed("sessions end " + lease.session() + " --reason test");
    assertFalse(isFree(name));
    Background<Object> closing = start(Executors.callable(lease::close));
    lease.claim.ended.get();
    relay.refusing = false;
    other.lock(name).close();
    closing.get();
  }

  @Test
  void lossIsLoggedWhenCloseReturns() throws Exception {
    List<Object> warnings = new CopyOnWriteArrayList<>();
    onMessage(message -> message.startsWith("lost " + name), warnings::add);
    Lease lease = conch.lock(name, LONG_TTL);
    breakLock(lease);
    lease.onLost().get();
    assertCode("CLAIM_BROKEN", lease::close);
    assertEquals(1, warnings.size());
  }

  @Test
  void releaseIsNoLoss() throws Exception {
    Lease lease = conch.lock(name);
    CompletableFuture<LockLostException> lost = lease.onLost();
    lease.close();
    assertThrows(java.util.concurrent.CancellationException.class, lost::get);
  }

  @Test
  void closeHandsNoLockOverWhileItsFunctionRuns() throws Exception {
    Lease plain = conch.lock(name + "b", LONG_TTL);
    other.lock(name + "c", LONG_TTL);
    Background<Lease> waiter = start(() -> conch.lock(name + "c"));
    awaitWaiters(name + "c", 1);
    assertCode("CLOSED", () -> conch.withLock(name, lease -> {
      conch.close();
      assertTrue(Thread.interrupted());
      relay.takeOperations();
      TestNode.await(() -> relay.requests.stream().anyMatch(Request::hasKeepAlive));
      assertFalse(isFree(name));
      assertTrue(isFree(plain.name()));
    }));
    assertEquals("closed", other.lock(name).predecessor().orElseThrow().ended());
    assertEquals("CLOSED", waiter.failure(ConchException.class).code());
    awaitWaiters(name + "c", 0);
    assertCode("CLOSED", plain::check);
    assertCode("CLOSED", () -> conch.get(name));
  }

  @Test
  void leadCampaignsAgainAfterALossOrAnError() throws Exception {
    List<Long> terms = new ArrayList<>();
    conch.lead(name, "value", leader -> {
      terms.add(leader.term());
      if (terms.size() == 1) {
        start(() -> other.elect(name, "", ElectionOptions.builder().priority(1).preempt().atMost(Duration.ofMillis(200)).build()));
        block();
      } else if (terms.size() == 2) {
        throw new EOFException("the task fails on purpose");
      }
    });
    assertEquals(List.of(1L, 3L, 4L), terms);
  }

  @Test
  void leadEndsWithAnInterruptOrInvalidOptions() throws Exception {
    assertThrows(InterruptedException.class, () -> conch.lead(name, "", leader -> {
      Thread.currentThread().interrupt();
      block();
    }));
    other.elect(name, "").close();
    assertCode("INVALID_ARGUMENT", () -> conch.lead(name, "", ElectionOptions.builder().priority(5000).build(), leader -> { }));
  }

  @Test
  void watchMissesNoValueAcrossAReconnect() throws Exception {
    BlockingQueue<Optional<String>> values = new LinkedBlockingQueue<>();
    Watch watch = conch.watch(name, values::add);
    assertEquals(Optional.empty(), values.take());
    relay.refusing = true;
    relay.cut();
    other.withLock(name, lease -> {
      lease.put(name, "1");
      lease.putTemporary(name, "2");
    });
    relay.refusing = false;
    assertEquals(List.of(Optional.of("1"), Optional.of("2"), Optional.empty()), List.of(values.take(), values.take(), values.take()));
    watch.close();
    TestNode.await(() -> relay.requests.stream().anyMatch(Request::hasCancelWatch));
  }

  @Test
  void watchContinuesAfterACompaction() throws Exception {
    BlockingQueue<Optional<String>> values = new LinkedBlockingQueue<>();
    BlockingQueue<Object> warnings = new LinkedBlockingQueue<>();
    onMessage(message -> message.contains("skipping any missed values"), warnings::add);
    conch.watch(name, values::add);
    values.take();
    relay.refusing = true;
    relay.cut();
    other.withLock(name, lease -> {
      lease.put(name, "compacted");
      lease.put(name, "newest");
    });
    node.succeed("kv compact " + callHttp("GET", "/keys?prefix=" + name).get("revision"));
    relay.refusing = false;
    assertEquals(Optional.of("newest"), values.take());
    warnings.take();
  }
}
