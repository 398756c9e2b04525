package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.logging.Level;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** A leader tells the cluster that its work has failed, and no retried error stays hidden. */
class FailingWorkTest extends ClusterFixture {
  /** Collects the errors of the warnings that contain this test's name. */
  private BlockingQueue<Throwable> collectWarnings() {
    BlockingQueue<Throwable> errors = new LinkedBlockingQueue<>();
    onMessage(message -> message.contains(name), record -> record.getLevel() != Level.WARNING || !errors.add(record.getThrown()));
    return errors;
  }

  @Test
  void leaderReportsEachFailureToTheClusterAndEachCauseToTheLog() throws Exception {
    BlockingQueue<Throwable> warnings = collectWarnings();
    var errors = List.of(new IOException("first"), new IOException("first"), new IOException("second"), new InterruptedException());
    assertThrows(InterruptedException.class, () -> conch.lead(name, "", leader -> {
      throw errors.get((int) leader.term() - 1);
    }));
    conch.lead(name, "", leader -> { });
    conch.lead(name, "", leader -> { });
    String failed = "failed: the function threw IOException";
    assertEquals(List.of(failed, failed, failed, "stopped", ""),
        relay.requests.stream().filter(request -> request.hasResign()).map(request -> request.getResign().getReason()).toList());
    assertEquals(List.of(errors.get(0), errors.get(2)), List.of(warnings.take(), warnings.take()));
  }

  @Test
  void blockedLoggerDoesNotStopTheNextCampaign() throws Exception {
    CompletableFuture<Boolean> unblocked = new CompletableFuture<>();
    onMessage(message -> message.contains(name), record -> unblocked.join());
    try {
      start(() -> {
        conch.lead(name, "", leader -> {
          if (leader.term() == 1) {
            throw new IOException("no disk");
          }
        });
        return null;
      }).get();
    } finally {
      unblocked.complete(false);
    }
  }

  @Test
  void blockedLoggerDoesNotKeepAWaiterFromQueueingAgain() throws Exception {
    CompletableFuture<Boolean> blocked = new CompletableFuture<>();
    CompletableFuture<Boolean> unblocked = new CompletableFuture<>();
    onMessage(message -> message.contains("when the cluster is back"), record -> blocked.complete(true) && unblocked.join());
    try {
      Lease held = other.lock(name, LONG_TTL);
      Background<Lease> waiter = start(() -> conch.lock(name, LockOptions.builder().ttl(Duration.ofSeconds(2)).build()));
      awaitWaiters(name, 1);
      TestNode.await(() -> relay.requests.stream().anyMatch(request -> request.hasKeepAlive()));
      relay.hidden = response -> response.hasAlive() && !blocked.isDone();
      blocked.get();
      held.close();
      assertEquals(name, waiter.get().name());
    } finally {
      unblocked.complete(false);
    }
  }

  @Test
  void standbyReportsAnUnreachableCluster() throws Exception {
    BlockingQueue<Throwable> warnings = collectWarnings();
    try (Leadership leader = other.elect(name, "")) {
      Background<Void> standby = start(() -> {
        conch.lead(leader.name(), "", ElectionOptions.builder().ttl(Duration.ofSeconds(2)).build(), elected -> { });
        return null;
      });
      TestNode.await(() -> relay.requests.stream().anyMatch(request -> request.hasKeepAlive()));
      relay.close();
      assertEquals("UNAVAILABLE", ((ConchException) warnings.take()).code());
      standby.thread().interrupt();
    }
  }

  @Test
  void retriedErrorOfAJobIsLogged() throws Exception {
    BlockingQueue<Throwable> warnings = collectWarnings();
    conch.once(name, Schedule.every(Duration.ofDays(366)), JobOptions.builder().retry().build(), (lease, run) -> {
      if (run.attempt() == 1) {
        throw new IOException("no disk");
      }
    });
    assertEquals("no disk", warnings.take().getMessage());
  }

  @Test
  void watchReportsARejectedCredential(@TempDir Path directory) throws Exception {
    BlockingQueue<Throwable> warnings = collectWarnings();
    try (TestNode secured = TestNode.start(directory)) {
      secured.succeed("auth enable --out admin.token");
      secured.environment.put("CONCH_CREDENTIAL_FILE", directory.resolve("admin.token").toString());
      secured.succeed("auth grant add client ann");
      String created = secured.succeed("auth credential create ann --out ann.token -o json");
      String token = Files.readString(directory.resolve("ann.token")).strip();
      try (Conch ann = Conch.create(ClientConfig.builder().endpoints(secured.endpoint()).credential(() -> token).build())) {
        ann.watchLeader(name, value -> { });
        secured.succeed("auth credential revoke " + Json.parseObject(created.substring(created.indexOf('{'))).get("id"));
        assertEquals("UNAUTHENTICATED", ((ConchException) warnings.take()).code());
      }
    }
  }
}
