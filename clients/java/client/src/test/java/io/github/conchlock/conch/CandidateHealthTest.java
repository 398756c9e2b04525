package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.ResignRequest;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** The health check of lead, and the error for a leader's function that ignores its loss. */
class CandidateHealthTest extends ClusterFixture {
  private static final Conch.Task<Leadership, RuntimeException> NEVER_LEADS = leader -> {
    throw new AssertionError("the candidate was elected");
  };

  private final CompletableFuture<Leadership> elected = new CompletableFuture<>();
  /** Ends a function or a check that ignores interrupts. */
  private final CompletableFuture<Boolean> unblocked = new CompletableFuture<>();
  private final AtomicInteger checks = new AtomicInteger();
  private volatile boolean healthy = true;

  @AfterEach
  void unblock() {
    unblocked.complete(true);
  }

  private ElectionOptions.Builder withCheck(Callable<Boolean> check) {
    return ElectionOptions.builder().ttl(HOUR).lockDelay(HOUR).healthInterval(Duration.ofMillis(10)).healthTimeout(HOUR).healthCheck(() -> {
      checks.incrementAndGet();
      return check.call();
    });
  }

  private Background<Void> lead(ElectionOptions.Builder options, Conch.Task<Leadership, ?> task) {
    return start(() -> {
      conch.lead(name, "", options.build(), task);
      return null;
    });
  }

  private void hang(Leadership leader) {
    elected.complete(leader);
    unblocked.join();
  }

  private BlockingQueue<LogRecord> collectMessages(String text) {
    BlockingQueue<LogRecord> records = new LinkedBlockingQueue<>();
    onMessage(message -> message.contains(name + ":") && message.contains(text), record -> !records.add(record));
    return records;
  }

  private void awaitMoreChecks() throws Exception {
    int target = checks.get() + 5;
    TestNode.await(() -> checks.get() >= target);
  }

  private void assertElectionIsHeld() {
    assertCode("HELD", () -> other.elect(name, "", ElectionOptions.builder().maxWait(Duration.ZERO).build()));
  }

  @Test
  void hungLeaderIsReplacedAfterTheLockDelayEvenBeyondItsTtl() throws Exception {
    lead(withCheck(() -> !elected.isDone()).ttl(Duration.ofSeconds(2)).lockDelay(Duration.ofSeconds(3)), this::hang);
    Claim claim = elected.get().claim;
    try (Leadership next = other.elect(name, "")) {
      long waitedMillis = Clock.now() - claim.lostAt;
      assertTrue(waitedMillis >= 2_990, "the work had " + waitedMillis + " ms to stop");
      assertEquals("released", next.predecessor().orElseThrow().ended());
    }
    ResignRequest resign = relay.requests.stream().filter(Request::hasResign).findFirst().orElseThrow().getResign();
    assertEquals(List.of(true, true, ""), List.of(resign.getUnhealthy(), resign.getEnded(), resign.getReason()));
  }

  @Test
  void unhealthyLeaderFailsAtOnceAndHandsOverWhenItsFunctionReturns() throws Exception {
    lead(withCheck(() -> !elected.isDone()), this::hang);
    Leadership leader = elected.get();
    leader.onLost().get();
    assertCode("UNHEALTHY", leader::check);
    assertCode("UNHEALTHY", () -> leader.put(name, "late"));
    assertElectionIsHeld();
    unblock();
    other.elect(name, "").close();
  }

  @Test
  void exceptionOfAnUnhealthyLeaderKeepsItsPlaceForTheLockDelay() throws Exception {
    BlockingQueue<LogRecord> retries = collectMessages("campaigning again");
    lead(withCheck(() -> !elected.isDone()), leader -> {
      elected.complete(leader);
      block();
    });
    assertEquals(InterruptedException.class, retries.take().getThrown().getSuppressed()[0].getClass());
    assertElectionIsHeld();
  }

  @Test
  void replicaThatIsHealthyAgainLeadsAgain() throws Exception {
    lead(withCheck(() -> healthy), leader -> {
      if (leader.term() == 1) {
        healthy = false;
        assertThrows(InterruptedException.class, ClusterFixture::block);
        healthy = true;
      }
    }).get();
  }

  @Test
  void onlyFailuresInARowCount() throws Exception {
    lead(withCheck(() -> !elected.isDone() || (checks.get() % 3 == 0 && healthy)), this::hang);
    Leadership leader = elected.get();
    awaitMoreChecks();
    awaitMoreChecks();
    leader.check();
    healthy = false;
    assertEquals("UNHEALTHY", leader.onLost().get().code());
  }

  @Test
  void candidateIsQueuedOnlyWhileItIsHealthy() throws Exception {
    Leadership leader = other.elect(name, "");
    healthy = false;
    Background<Void> candidate = lead(withCheck(() -> healthy).healthFailures(Integer.MAX_VALUE), next -> { });
    awaitMoreChecks();
    assertEquals("", relay.takeOperations());
    healthy = true;
    TestNode.await(() -> leader.candidates().size() == 1);
    healthy = false;
    TestNode.await(() -> leader.candidates().isEmpty());
    leader.close();
    healthy = true;
    candidate.get();
  }

  @Test
  void hungCheckIsInterruptedAndFailsLaterChecks() throws Exception {
    CompletableFuture<Boolean> wasInterrupted = new CompletableFuture<>();
    Callable<Boolean> check = () -> {
      unblocked.join();
      return wasInterrupted.complete(Thread.interrupted());
    };
    var options = withCheck(check).healthTimeout(Duration.ofMillis(20)).maxWait(Duration.ofMillis(300));
    assertCode("UNHEALTHY", () -> conch.lead(name, "", options.build(), NEVER_LEADS));
    unblock();
    assertTrue(wasInterrupted.get());
    assertEquals(1, checks.get());
  }

  @Test
  void changingFailuresAreLoggedOnceWithTheirException() throws Exception {
    BlockingQueue<LogRecord> warnings = collectMessages("the health check");
    IOException first = new IOException("no disk");
    lead(withCheck(() -> {
      throw checks.get() == 1 ? first : new IOException("failure " + checks.get());
    }), NEVER_LEADS);
    assertSame(first, warnings.take().getThrown());
    awaitMoreChecks();
    assertEquals(0, warnings.size());
  }

  @Test
  void campaignWithoutAWaitRunsOneCheck() throws Exception {
    conch.lead(name, "", withCheck(() -> null).maxWait(Duration.ZERO).build(), elected::complete);
    assertTrue(elected.isDone());
    assertCode("UNHEALTHY", () -> conch.lead(name, "", withCheck(() -> false).maxWait(Duration.ZERO).build(), NEVER_LEADS));
  }

  @Test
  void interruptAndCloseEndTheWaitForACheck() throws Exception {
    Background<Void> interrupted = lead(withCheck(unblocked::join), NEVER_LEADS);
    Background<Void> closed = lead(withCheck(unblocked::join), NEVER_LEADS);
    TestNode.await(() -> checks.get() == 2);
    interrupted.thread().interrupt();
    interrupted.failure(InterruptedException.class);
    conch.close();
    assertEquals("CLOSED", closed.failure(ConchException.class).code());
  }

  @Test
  void lossOfAnEnclosingLockEndsTheWaitForAPass() {
    assertCode("CLAIM_BROKEN", () -> conch.withLock(name + "outer", LONG_TTL, outer -> {
      ElectionOptions options = withCheck(() -> {
        breakLock(outer);
        return false;
      }).healthInterval(HOUR).build();
      assertCode("CLAIM_BROKEN", () -> conch.lead(name, "", options, NEVER_LEADS));
    }));
  }

  @Test
  void checksEndWithTheCall() throws Exception {
    conch.lead(name, "", withCheck(() -> true).build(), leader -> awaitMoreChecks());
    TestNode.await(() -> Thread.getAllStackTraces().keySet().stream().noneMatch(thread -> thread.getName().startsWith("conch-health")));
  }

  @Test
  void functionThatIgnoresAnyLossIsReported() throws Exception {
    BlockingQueue<LogRecord> errors = collectMessages("has not returned");
    lead(ElectionOptions.builder().lockDelay(Duration.ZERO), this::hang);
    node.succeed("elections resign " + name + " --reason test --token " + elected.get().token());
    LogRecord error = errors.take();
    assertEquals(Level.SEVERE, error.getLevel());
    assertTrue(error.getMessage().contains("is not a standby"), error.getMessage());
    assertFalse(elected.get().isHeld());
  }

  @Test
  void invalidHealthOptionsAreRejected() {
    assertCode("INVALID_ARGUMENT", () -> ElectionOptions.builder().healthInterval(Duration.ZERO));
    assertCode("INVALID_ARGUMENT", () -> ElectionOptions.builder().healthTimeout(Duration.ofSeconds(-1)));
    assertCode("INVALID_ARGUMENT", () -> ElectionOptions.builder().healthFailures(0));
    assertCode("INVALID_ARGUMENT", () -> conch.elect(name, "", withCheck(() -> true).build()));
  }
}
