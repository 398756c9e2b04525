package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.EOFException;
import java.io.IOException;
import java.time.LocalTime;
import java.time.Duration;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

/** The loop around PlanRun. The server's tests cover the rules of the schedule. */
class OnceTest extends ClusterFixture {
  private static final Schedule YEARLY = Schedule.cron("0 0 1 1 *", ZoneOffset.UTC);
  private static final Conch.Job<RuntimeException> NEVER_RUNS = (lease, run) -> {
    throw new AssertionError("the job ran");
  };

  @Test
  void periodBeginsAtTheTimeOfDayOfAnOffset() throws Exception {
    for (String id : new String[] {"+05:30", "-03:30"}) {
      for (LocalTime at : new LocalTime[] {LocalTime.MIDNIGHT, LocalTime.of(23, 45)}) {
        Schedule daily = Schedule.every(Duration.ofDays(1), at, ZoneOffset.of(id));
        conch.once(name + id + at, daily, (lease, run) -> assertEquals(at, LocalTime.ofInstant(run.begin(), ZoneOffset.of(id))));
      }
    }
  }

  @Test
  void callWaitsForTheClusterDuringTheGraceTime() throws Exception {
    relay.refusing = true;
    relay.cut();
    assertCode("UNAVAILABLE", () -> conch.once(name, YEARLY, JobOptions.builder().grace(Duration.ofSeconds(1)).build(), NEVER_RUNS));
    onMessage(message -> message.endsWith("waiting for the cluster"), record -> {
      relay.refusing = false;
      return false;
    });
    assertTrue(conch.once(name, YEARLY, (lease, run) -> lease.check()).ran());
  }

  /** Starts a job that succeeds as an outage begins, and returns when the call has outlasted its session. */
  private Background<JobResult> finishJobInOutage() throws Exception {
    CompletableFuture<Boolean> waiting = new CompletableFuture<>();
    onMessage(message -> message.contains("to record its result"), record -> waiting.complete(true));
    JobOptions options = JobOptions.builder().attempts(2).ttl(Duration.ofSeconds(2)).lockDelay(Duration.ZERO).build();
    Background<JobResult> call = start(() -> conch.once(name, YEARLY, options, (lease, run) -> beginOutage()));
    TestNode.await(() -> waiting.isDone() || call.task().isDone());
    return call;
  }

  private void beginOutage() throws IOException {
    relay.refusing = true;
    relay.cut();
  }

  @Test
  void resultIsRecordedAfterAnOutageAndBeforeTheRelease() throws Exception {
    Background<JobResult> call = finishJobInOutage();
    relay.takeOperations();
    relay.refusing = false;
    assertTrue(call.get().ran());
    assertEquals(Optional.empty(), call.get().recordError());
    String operations = relay.takeOperations();
    assertTrue(operations.matches("(ATTACH_SESSION )?PLAN_RUN TXN.*"), operations);
    assertFalse(other.once(name, YEARLY, JobOptions.builder().attempts(2).build(), NEVER_RUNS).ran());
  }

  @Test
  void jobThatEndedUnderItsLockCausesNoWarningOfALoss() throws Exception {
    List<String> losses = new CopyOnWriteArrayList<>();
    onMessage(message -> message.startsWith("lost " + name), record -> losses.add(record.getMessage()));
    CompletableFuture<Lease> held = new CompletableFuture<>();
    JobOptions options = JobOptions.builder().ttl(Duration.ofSeconds(2)).build();
    Background<JobResult> call = start(() -> conch.once(name, YEARLY, options, (lease, run) -> {
      held.complete(lease);
      beginOutage();
    }));
    held.get().onLost().get();
    relay.refusing = false;
    assertTrue(call.get().ran()); // The call waits until a warning of the loss is logged.
    assertEquals(List.of(), losses);
  }

  @Test
  void lateResultChangesNoLaterAttempt() throws Exception {
    Background<JobResult> call = finishJobInOutage();
    assertThrows(EOFException.class, () -> other.once(name, YEARLY, JobOptions.builder().attempts(2).build(), (lease, run) -> {
      throw new EOFException();
    }));
    Optional<String> record = other.get("once/" + name);
    relay.refusing = false;
    assertTrue(call.get().ran());
    assertEquals(record, other.get("once/" + name));
  }

  @Test
  void interruptEndsTheWaitToRecordAResult() throws Exception {
    Background<JobResult> call = finishJobInOutage();
    call.thread().interrupt();
    assertTrue(call.get().ran());
    assertEquals("UNAVAILABLE", call.get().recordError().orElseThrow().code());
  }

  @Test
  void graceTimeEndsTheWaitToRecordAResult() throws Exception {
    JobOptions options = JobOptions.builder().grace(Duration.ofSeconds(2)).ttl(Duration.ofSeconds(2)).build();
    JobResult result = conch.once(name, YEARLY, options, (lease, run) -> beginOutage());
    assertTrue(result.ran());
    assertEquals("UNAVAILABLE", result.recordError().orElseThrow().code());
  }

  @Test
  void secondCallIsSkipped() throws Exception {
    JobResult first = conch.once(name, YEARLY, (lease, run) -> assertEquals(1, run.begin().atZone(ZoneOffset.UTC).getDayOfYear()));
    assertTrue(first.ran());
    assertEquals(new JobResult(false, false, first.run(), Optional.empty()), other.once(name, YEARLY, NEVER_RUNS));
    assertTrue(node.succeed("once " + name + " --cron @yearly --tz UTC -- false").contains("skipped"));
  }

  @Test
  void queuedCallReturnsWhenAnotherCallStartsTheRun() throws Exception {
    CountDownLatch finish = new CountDownLatch(1);
    Lease blocker = other.tryLock(name).orElseThrow();
    Background<JobResult> winner = start(() -> other.once(name, YEARLY, (lease, run) -> finish.await()));
    awaitWaiters(name, 1);
    Background<JobResult> loser = start(() -> conch.once(name, YEARLY, NEVER_RUNS));
    awaitWaiters(name, 2);
    blocker.close();
    assertFalse(loser.task().get(20, TimeUnit.SECONDS).ran());
    awaitWaiters(name, 0);
    finish.countDown();
    assertTrue(winner.get().ran());
  }

  @Test
  void zoneMayBeAnOffsetOfWholeHours() throws Exception {
    for (String id : List.of("GMT+8", "-05:00")) {
      ZoneId zone = ZoneId.of(id);
      JobRun run = conch.once(name + id, Schedule.cron("0 0 1 1 *", zone), (lease, ignored) -> lease.check()).run().orElseThrow();
      assertEquals(LocalTime.MIDNIGHT, LocalTime.ofInstant(run.begin(), zone));
    }
  }

  @Test
  void failureIsRetriedUpToTheLimit() {
    List<Integer> attempts = new ArrayList<>();
    assertThrows(EOFException.class, () -> conch.once(name, YEARLY, JobOptions.builder().attempts(2).build(), (lease, run) -> {
      attempts.add(run.attempt());
      throw new EOFException();
    }));
    assertEquals(List.of(1, 2), attempts);
  }

  @Test
  void lossInterruptsTheJobAndIsRetriedOnRequest() throws Exception {
    Conch.Job<InterruptedException> job = (lease, run) -> {
      if (run.attempt() == 1) {
        breakLock(lease);
        block();
      }
    };
    assertCode("CLAIM_BROKEN", () -> conch.once(name, YEARLY, job));
    assertEquals(2, conch.once(name + "b", YEARLY, JobOptions.builder().retry().build(), job).run().orElseThrow().attempt());
  }

  @Test
  void interruptedJobIsRecordedAndNotRetried() throws Exception {
    assertThrows(InterruptedException.class, () -> conch.once(name, YEARLY, JobOptions.builder().retry().build(), (lease, run) -> {
      throw new InterruptedException();
    }));
    assertTrue(conch.get("once/" + name).orElseThrow().contains("\"exit\":1"));
  }

  @Test
  void pausedJobIsSkipped() throws Exception {
    assertThrows(EOFException.class, () -> conch.once(name, YEARLY, (lease, run) -> {
      throw new EOFException();
    }));
    node.succeed("jobs pause " + name + " --reason test");
    assertTrue(conch.once(name, YEARLY, JobOptions.builder().retry().build(), NEVER_RUNS).paused());
  }

  @Test
  void wrongClockIsReported() {
    relay.rewrite = request -> !request.hasPlanRun() ? request
        : request.toBuilder().setPlanRun(request.getPlanRun().toBuilder().setCalledUnixMs(1_000_000_000_000L)).build();
    assertCode("CLOCK_SKEW", () -> conch.once(name, YEARLY, (lease, run) -> lease.check()));
  }

  @Test
  void invalidScheduleLeavesNoLock() throws Exception {
    assertCode("INVALID_ARGUMENT", () -> conch.once(name, Schedule.cron("61 * * * *", ZoneOffset.UTC), NEVER_RUNS));
    TestNode.await(() -> isFree(name));
  }
}
