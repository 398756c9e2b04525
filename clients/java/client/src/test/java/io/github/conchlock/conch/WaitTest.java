package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import io.github.conchlock.conch.internal.api.Request;
import java.nio.file.Path;
import java.time.Duration;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** What ends a wait, what does not, and what a candidate logs meanwhile. */
class WaitTest extends ClusterFixture {
  private static final Duration SHORT_TTL = Duration.ofSeconds(1);

  private Background<Lease> queueAndCutOff(Duration maxWait) throws Exception {
    Background<Lease> waiter = start(() -> conch.lock(name, LockOptions.builder().ttl(SHORT_TTL).maxWait(maxWait).build()));
    TestNode.await(() -> relay.requests.stream().anyMatch(Request::hasKeepAlive));
    relay.refusing = true;
    relay.cut();
    return waiter;
  }

  @Test
  void waiterWithATimeoutQueuesAgainWithTheRestOfIt() throws Exception {
    CompletableFuture<Boolean> expired = new CompletableFuture<>();
    onMessage(message -> message.contains("when the cluster is back"), record -> expired.complete(true));
    Lease held = other.lock(name, LONG_TTL);
    Background<Lease> waiter = queueAndCutOff(HOUR);
    expired.get();
    relay.requests.clear();
    relay.refusing = false;
    held.close();
    assertEquals(name, waiter.get().name());
    long waitMillis = relay.requests.stream().mapToLong(request -> request.getOpenSession().getAcquire().getWaitMs()).max().orElseThrow();
    assertTrue(waitMillis > 0 && waitMillis < HOUR.toMillis() - 500, "the second request waits for " + waitMillis + " ms");
  }

  @Test
  void timeoutDuringAnOutageReportsTheOutage() throws Exception {
    other.lock(name, LONG_TTL);
    assertEquals("UNAVAILABLE", queueAndCutOff(Duration.ofSeconds(3)).failure(ConchException.class).code());
  }

  @Test
  void timedTryLockDoesNotTakeAHungNodeForAHolder() throws Exception {
    other.lock(name, LONG_TTL);
    Background<Boolean> waiter = start(() -> conch.newLock(name, LONG_TTL).tryLock(2, TimeUnit.SECONDS));
    awaitWaiters(name, 1);
    relay.hidden = response -> true;
    assertEquals("UNAVAILABLE", waiter.failure(ConchException.class).code());
  }

  @Test
  void timeoutThatOnlyTheClientNoticesReportsTheHolder() throws Exception {
    other.lock(name, LONG_TTL);
    relay.rewrite = request -> !request.hasAcquire() ? request // as if the cluster's time had stood still
        : request.toBuilder().setAcquire(request.getAcquire().toBuilder().setWaitMs(0)).build();
    assertCode("WAIT_TIMED_OUT", () -> conch.lock(name, LockOptions.builder().ttl(HOUR).maxWait(Duration.ofSeconds(1)).build()));
  }

  @Test
  void waiterAndCandidateQueueAgainInARecreatedCluster(@TempDir Path directory) throws Exception {
    other.lock(name, LONG_TTL);
    other.elect(name + "leader", "");
    try (TestNode recreated = TestNode.start(directory)) {
      Background<Lease> waiter = start(() -> conch.lock(name, LONG_TTL));
      Background<Leadership> candidate = start(() -> conch.elect(name + "leader", "", ElectionOptions.builder().ttl(HOUR).build()));
      TestNode.await(() -> relay.requests.stream().filter(request -> request.hasAcquire() || request.hasCampaign()).count() == 2);
      relay.nodePort = recreated.port;
      relay.cut();
      waiter.get().close();
      candidate.get().close();
    }
  }

  @Test
  void waiterWhoseSessionAnOperatorEndsFails() throws Exception {
    other.lock(name, LONG_TTL);
    Background<Lease> waiter = start(() -> conch.lock(name, LONG_TTL));
    awaitWaiters(name, 1);
    long session = relay.requests.stream().filter(Request::hasAcquire).findFirst().orElseThrow().getAcquire().getSession();
    node.succeed("sessions end " + session + " --reason test");
    assertEquals("SESSION_OVER", waiter.failure(ConchException.class).code());
  }

  @Test
  void timeoutEndsLeadWithoutACluster() {
    relay.refusing = true;
    ElectionOptions options = ElectionOptions.builder().maxWait(Duration.ofSeconds(1)).build();
    assertCode("UNAVAILABLE", () -> conch.lead(name, "", options, leader -> fail("elected")));
  }

  @Test
  void lossOfALeaseInUnderEndsTheWait() throws Exception {
    other.lock(name, LONG_TTL);
    Lease outer = conch.lock(name + "outer", LONG_TTL);
    Background<Lease> waiter = start(() -> conch.lock(name, LockOptions.builder().ttl(HOUR).under(outer).build()));
    awaitWaiters(name, 1);
    breakLock(outer);
    assertEquals("CLAIM_BROKEN", waiter.failure(LockLostException.class).code());
    assertEquals(0, countWaiters(name));
  }

  @Test
  void lossOfAnEnclosingLeadershipEndsAnUninterruptibleWait() throws Exception {
    other.lock(name, LONG_TTL);
    CompletableFuture<LockLostException> innerError = new CompletableFuture<>();
    Background<Void> leader = start(() -> {
      conch.lead(name + "outer", "", leadership -> {
        if (!innerError.isDone()) {
          innerError.complete(assertThrows(LockLostException.class, conch.newLock(name, LONG_TTL)::lock));
        }
      });
      return null;
    });
    awaitWaiters(name, 1);
    node.succeed("elections resign " + name + "outer");
    assertTrue(innerError.get().getMessage().startsWith(name + "outer: "), innerError.get().getMessage());
    leader.get();
  }

  @Test
  void innerWorkDoesNotStartAfterTheLossOfTheEnclosingLock() {
    assertCode("CLAIM_BROKEN", () -> conch.withLock(name + "outer", LONG_TTL, outer -> {
      breakLock(outer);
      assertThrows(InterruptedException.class, ClusterFixture::block);
      assertCode("CLAIM_BROKEN", () -> other.withLock(name, inner -> fail("the inner work has started")));
    }));
  }

  @Test
  void grantThatTheCallerNeverGotIsNoLoss() throws Exception {
    Lease held = other.lock(name, LONG_TTL);
    Background<Lease> waiter = start(() -> conch.lock(name, LockOptions.builder().ttl(HOUR).atMost(Duration.ofMillis(1)).build()));
    awaitWaiters(name, 1);
    held.close();
    assertFalse(waiter.failure(ConchException.class) instanceof LockLostException);
  }

  @Test
  void candidateLogsStandbyAndElected() throws Exception {
    Leadership first = other.elect(name, "", ElectionOptions.builder().ttl(HOUR).label("host", "db1").build());
    BlockingQueue<String> messages = new LinkedBlockingQueue<>();
    onMessage(message -> message.startsWith("election " + name) && !message.contains("" + first.token()),
        record -> messages.add(record.getLevel() + " " + record.getMessage()));
    Background<Leadership> second = start(() -> conch.elect(name, ""));
    assertEquals("INFO election " + name + ": standby, the leader is on db1", messages.take());
    first.close();
    assertEquals("INFO election " + name + ": elected with token " + second.get().token(), messages.take());
  }
}
