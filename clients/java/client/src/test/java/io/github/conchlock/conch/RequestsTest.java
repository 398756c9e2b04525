package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** What the client sends, and how it copes with lost messages. */
class RequestsTest extends ClusterFixture {
  private static final LockOptions DELAYED = LockOptions.builder().lockDelay(HOUR).build();

  @Test
  void lockAndReleaseTakeOneRoundTripEach() throws Exception {
    conch.lock(name).close();
    conch.lock(name, LockOptions.builder().and(name + "b").build()).close();
    conch.lock(name, LockOptions.builder().atMost(HOUR).lockDelay(Duration.ZERO).build()).close();
    conch.elect(name, "value").close();
    assertEquals("OPEN_SESSION CLOSE_SESSION ".repeat(4).strip(), relay.takeOperations());
  }

  @Test
  void callerDoesNotWaitForAnEmptySessionToClose() throws Exception {
    Lease lease = conch.lock(name, DELAYED);
    relay.hidden = Relay::confirmsSessionEnd;
    assertTrue(conch.tryLock(name).isEmpty());
    lease.close();
    assertTrue(lease.claim.release().done.isDone());
    assertFalse(lease.claim.finished.isDone(), "the claim has finished, want it to wait for the end of its session");
    assertTrue(isFree(name));
    relay.hidden = response -> false;
    relay.cut();
    lease.claim.finished.get();
  }

  @Test
  void lastingClaimsDoNotTravelWithTheSession() throws Exception {
    conch.lock(name, LONG_TTL);
    conch.lock(name + "b", LockOptions.builder().atLeast(HOUR).build());
    conch.elect(name, "", ElectionOptions.builder().preempt().build());
    assertEquals("OPEN_SESSION ACQUIRE OPEN_SESSION ACQUIRE OPEN_SESSION CAMPAIGN", relay.takeOperations());
  }

  @Test
  void clientWithAWrongClockSendsItsClaimsSeparately() throws Exception {
    relay.rewrite = request -> request.getOpenSession().getCreatedUnixMs() == 0 ? request
        : request.toBuilder().setOpenSession(request.getOpenSession().toBuilder().setCreatedUnixMs(1)).build();
    conch.lock(name).close();
    conch.lock(name).close();
    assertEquals("OPEN_SESSION" + " OPEN_SESSION ACQUIRE CLOSE_SESSION".repeat(2), relay.takeOperations());
  }

  @Test
  void lostResponseCausesNoSecondClaim() throws Exception {
    CompletableFuture<Void> lost = relay.lose(Request.OpCase.OPEN_SESSION, true);
    Background<Optional<Lease>> call = start(() -> conch.tryLock(name));
    lost.get();
    relay.cut();
    call.get().orElseThrow().close();
    assertTrue(isFree(name));
  }

  @ParameterizedTest
  @CsvSource({"OPEN_SESSION,10,false", "OPEN_SESSION,10,true", "OPEN_SESSION,3600,true", "ACQUIRE,3600,false", "ACQUIRE,3600,true"})
  void interruptLeavesNoLockAndNoDelay(Request.OpCase step, int ttlSeconds, boolean reachesNode) throws Exception {
    CompletableFuture<Void> lost = relay.lose(step, reachesNode);
    LockOptions options = LockOptions.builder().ttl(Duration.ofSeconds(ttlSeconds)).lockDelay(HOUR).build();
    Background<Lease> call = start(() -> conch.lock(name, options));
    lost.get();
    call.thread().interrupt();
    call.failure(InterruptedException.class);
    TestNode.await(() -> isFree(name) && relay.requests.stream().anyMatch(Request::hasCloseSession));
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void interruptedWaiterLeavesTheQueue(boolean atTheGrant) throws Exception {
    Lease holder = other.lock(name, LONG_TTL);
    relay.hidden = response -> response.hasClaim() || response.hasAttachSession();
    Background<Lease> call = start(() -> conch.lock(name, LockOptions.builder().ttl(HOUR).atLeast(HOUR).lockDelay(HOUR).build()));
    awaitWaiters(name, 1);
    if (atTheGrant) {
      holder.close();
    }
    call.thread().interrupt();
    call.failure(InterruptedException.class);
    awaitWaiters(name, 0);
    holder.close();
    TestNode.await(() -> isFree(name));
  }

  @Test
  void largeWriteThatBlocksItsConnectionIsSentOnce() throws Exception {
    Lease lease = conch.lock(name, LONG_TTL);
    relay.takeOperations();
    relay.rewrite = request -> {
      if (request.hasTxn() && relay.requests.stream().filter(sent -> sent.hasTxn()).count() == 1) {
        Futures.joinDone(new java.util.concurrent.CompletableFuture<>(), 2_500); // longer than a probe's timeout
      }
      return request;
    };
    lease.put(name, "x".repeat(1_400_000));
    assertEquals("TXN", relay.takeOperations());
  }

  @Test
  void largeResponseThatBlocksItsConnectionIsRequestedOnce() throws Exception {
    String value = "x".repeat(1_400_000);
    conch.lock(name, LONG_TTL).put(name, value);
    relay.takeOperations();
    relay.chunkPauseMillis = 30; // in all, longer than a probe's timeout
    assertEquals(Optional.of(value), conch.get(name));
    assertEquals("RANGE", relay.takeOperations());
  }

  @Test
  void interruptDuringAnOutageIsCompletedAfterIt() throws Exception {
    other.lock(name, LONG_TTL);
    Background<Lease> call = start(() -> conch.lock(name, LONG_TTL));
    awaitWaiters(name, 1);
    relay.refusing = true;
    relay.cut();
    call.thread().interrupt();
    call.failure(InterruptedException.class);
    relay.refusing = false;
    awaitWaiters(name, 0);
  }

  @Test
  void interruptedThreadSendsNothingButStillReleases() throws Exception {
    Lease lease = conch.lock(name, LONG_TTL);
    relay.takeOperations();
    Thread.currentThread().interrupt();
    assertThrows(InterruptedException.class, () -> conch.lock(name + "b"));
    Thread.currentThread().interrupt();
    lease.close();
    assertTrue(Thread.interrupted());
    TestNode.await(() -> isFree(name));
    assertEquals("CLOSE_SESSION", relay.takeOperations());
  }

  @Test
  void reconnectFindsMissedGrantsAndBreaks() throws Exception {
    Lease blocker = other.lock(name, LONG_TTL);
    Lease broken = conch.lock(name + "b", LONG_TTL);
    Background<Lease> waiter = start(() -> conch.lock(name, LONG_TTL));
    awaitWaiters(name, 1);
    relay.hidden = Response::hasClaim;
    blocker.close();
    breakLock(broken);
    relay.cut();
    assertTrue(waiter.get().token() > blocker.token());
    assertEquals("CLAIM_BROKEN", broken.onLost().get().code());
  }

  @Test
  void acknowledgementBeforeTheAttachCountsAfterIt() throws Exception {
    Lease lease = conch.lock(name, LONG_TTL);
    long deadline = readDeadline(lease);
    CompletableFuture<Void> acknowledged = new CompletableFuture<>();
    relay.hidden = response -> response.hasAttachSession() || (response.hasAlive() && !acknowledged.complete(null));
    relay.cut();
    acknowledged.get();
    conch.get(name); // Its response follows the acknowledgement.
    assertEquals(deadline, readDeadline(lease));
    relay.hidden = Response::hasAlive;
    relay.cut();
    lease.put(name, "attached");
    assertTrue(readDeadline(lease) > deadline, "the deadline is unchanged, want the early keep-alive to count");
  }

  private static long readDeadline(Lease lease) {
    synchronized (lease.claim.core) {
      return lease.claim.session.deadline;
    }
  }

  @Test
  void writeWithALostResponseIsRepeatedWithItsSequenceNumber() throws Exception {
    Lease lease = conch.lock(name, LONG_TTL);
    CompletableFuture<Void> lost = relay.lose(Request.OpCase.TXN, true);
    Background<Void> put = start(() -> {
      lease.put(name, "first");
      return null;
    });
    lost.get();
    node.succeed("kv put " + name + " second");
    relay.cut();
    put.get();
    assertEquals(Optional.of("second"), conch.get(name));
  }

  @Test
  void resizeIsNotRepeated() throws Exception {
    CompletableFuture<Void> lost = relay.lose(Request.OpCase.RESIZE_SEMAPHORE, false);
    Background<Void> resize = start(() -> {
      conch.resize(name, 4);
      return null;
    });
    lost.get();
    relay.cut();
    assertEquals("UNKNOWN_OUTCOME", resize.failure(ConchException.class).code());
    conch.get(name);
    assertEquals("RESIZE_SEMAPHORE RANGE", relay.takeOperations());
  }

  @Test
  void waiterWithoutATimeoutOutlastsItsSession() throws Exception {
    CompletableFuture<Void> logged = expectRepeatInLog();
    Lease blocker = other.lock(name, LONG_TTL);
    relay.hidden = response -> response.hasAlive() || response.hasSessionEnded() || response.getClaim().hasError();
    Background<Lease> waiter = start(() -> conch.lock(name, LockOptions.builder().ttl(Duration.ofSeconds(1)).build()));
    TestNode.await(() -> relay.requests.stream().map(request -> request.getOpenSession().getNonce()).distinct().count() > 2);
    relay.hidden = response -> false;
    blocker.close();
    assertTrue(waiter.get().token() > blocker.token());
    assertTrue(logged.isDone());
  }

  @Test
  void claimIsSentAgainIfItsSessionEndsBeforeTheResponse() throws Exception {
    CompletableFuture<Void> logged = expectRepeatInLog();
    CompletableFuture<Long> firstSession = new CompletableFuture<>();
    relay.hidden = response -> {
      if (response.hasOpenSession()) {
        firstSession.complete(response.getOpenSession().getSession());
      }
      return response.hasOpenSession();
    };
    Background<Lease> call = start(() -> conch.lock(name));
    node.succeed("sessions end " + firstSession.get() + " --reason test");
    relay.hidden = response -> false;
    relay.cut();
    assertTrue(call.get().session() > firstSession.get());
    logged.get();
  }

  /** Returns a future that completes when the client logs the text by which ChaosClient recognizes a repeated request. */
  private CompletableFuture<Void> expectRepeatInLog() {
    CompletableFuture<Void> logged = new CompletableFuture<>();
    onMessage(text -> text.contains("requesting \"" + name + "\" again"), record -> logged.complete(null));
    return logged;
  }

  @Test
  void manyLocksShareTheirKeepAlivesAndThreads() throws Exception {
    int count = 100;
    conch.get(name);
    int threads = Thread.activeCount();
    for (int i = 0; i < count; i++) {
      conch.lock(name + "/" + i);
    }
    assertTrue(Thread.activeCount() < threads + count / 4);
    relay.cut(); // The sessions are renewed together after a reconnect.
    TestNode.await(() -> relay.requests.stream().anyMatch(request -> request.getKeepAlive().getSessionsCount() >= count / 4));
  }

  @Test
  void oversizedRequestFailsWithoutHarm() throws Exception {
    try (Lease lease = conch.lock(name, LONG_TTL)) {
      assertCode("LIMIT_REACHED", () -> lease.put(name, "x".repeat(5 << 20)));
      lease.put(name, "x".repeat(1 << 20));
      assertEquals(1 << 20, conch.get(name).orElseThrow().length());
    }
  }
}
