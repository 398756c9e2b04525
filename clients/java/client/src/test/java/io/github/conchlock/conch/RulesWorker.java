package io.github.conchlock.conch;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;

/** A user's program with default settings, for chaos/rules. The file testdata/worker.go there describes its arguments. */
final class RulesWorker {
  private final Conch conch;
  private final String kind;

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
          new Thread(() -> worker.lock(0)).start();
          if ("fail".equals(input.readLine())) {
            throw new IOException("the main code fails");
          }
          return;
        }
        case "lead" -> report(() -> conch.lead("billing/outbox", "", worker::work));
        default -> worker.lock(Long.parseLong(args[2]));
      }
      while (input.readLine() != null) {
        worker.lock(2);
      }
    }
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
    switch (kind) {
      case "fail" -> throw new IOException("the work fails");
      case "exit" -> System.exit(3);
      case "hang" -> Thread.sleep(Long.MAX_VALUE);
      default -> { }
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
