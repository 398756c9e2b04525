package io.github.conchlock.conch;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.ZoneOffset;
import java.util.concurrent.CompletableFuture;

/** A user's program with default settings, for chaos/rules. The file testdata/worker.go there describes its arguments. */
final class RulesWorker {
  private final Conch conch;
  private final String kind;
  private volatile boolean hasWorked;

  private interface Invocation {
    void run() throws Exception;
  }

  private RulesWorker(Conch conch, String kind) {
    this.conch = conch;
    this.kind = kind;
  }

  public static void main(String[] args) throws IOException {
    System.setProperty("java.util.logging.SimpleFormatter.format", "%4$s %5$s%n");
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    try (Conch conch = Conch.fromEnvironment()) {
      RulesWorker worker = new RulesWorker(conch, args[1]);
      switch (args[0]) {
        case "background" -> {
          Thread caller = new Thread(() -> worker.lock(0));
          caller.start();
          String line = input.readLine();
          for (; "cancel".equals(line); line = input.readLine()) {
            caller.interrupt();
          }
          if ("fail".equals(line)) {
            throw new IOException("the main code fails");
          }
          return;
        }
        case "lead" -> report(() -> conch.lead("billing/outbox", "", worker.electionOptions(), worker::work));
        case "once" -> report(() -> conch.once("billing/outbox", Schedule.cron("@yearly", ZoneOffset.UTC),
            JobOptions.builder().attempts(2).build(), (lease, run) -> worker.work(lease)));
        default -> worker.lock(Long.parseLong(args[2]));
      }
      while (input.readLine() != null) {
        worker.lock(2);
      }
    }
  }

  private ElectionOptions electionOptions() {
    return kind.equals("unhealthy") ? ElectionOptions.builder().healthCheck(() -> !hasWorked).build() : ElectionOptions.DEFAULTS;
  }

  private void lock(long waitSeconds) {
    LockOptions options = waitSeconds == 0 ? LockOptions.DEFAULTS : LockOptions.builder().maxWait(Duration.ofSeconds(waitSeconds)).build();
    report(() -> conch.withLock("billing/outbox", options, this::work));
  }

  private void work(Lease lease) throws IOException, InterruptedException {
    if (kind.equals("nested")) {
      System.out.println("outer");
      conch.withLock("inner", inner -> System.out.println("working"));
      return;
    }
    if (kind.equals("child")) {
      Process child = new ProcessBuilder(System.getenv("CHILD")).inheritIO().start();
      try {
        child.waitFor();
      } finally {
        child.destroy();
      }
      return;
    }
    System.out.println("working");
    hasWorked = true;
    switch (kind) {
      case "fail" -> throw new IOException("the work fails");
      case "exit" -> System.exit(3);
      case "hang" -> Thread.sleep(Long.MAX_VALUE);
      case "unhealthy" -> new CompletableFuture<Void>().join(); // The wait ignores interrupts.
      default -> { }
    }
    while (kind.equals("gated") && !Files.exists(Path.of(System.getenv("GATE")))) {
      Thread.sleep(100);
    }
    while (kind.equals("steps")) {
      Thread.sleep(100);
      System.out.println("working");
    }
  }

  private static void report(Invocation call) {
    try {
      call.run();
      System.out.println("ended done");
    } catch (LockLostException e) {
      System.out.println("ended lost " + e);
    } catch (NotGrantedException e) {
      System.out.println("ended not-granted " + e);
    } catch (Exception e) {
      System.out.println("ended error " + e);
    }
  }
}
