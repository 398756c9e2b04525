package io.github.conchlock.conch;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.logging.Level;
import java.util.logging.Logger;

/** A user's service with the default settings of Conch, for chaos/outcomes. The file testdata/worker.go there describes its variables. */
final class OutcomesWorker {
  private static final Logger LOGGER = Logger.getLogger(Conch.class.getPackageName());

  private OutcomesWorker() {}

  public static void main(String[] args) throws InterruptedException {
    LOGGER.setLevel(Level.WARNING); // The checker takes every line for a warning, as in the other languages.
    String name = System.getenv("WORK_NAME");
    Duration period = Duration.ofSeconds(Long.parseLong(System.getenv("WORK_PERIOD")));
    try (Conch conch = Conch.fromEnvironment()) {
      if (period.isZero()) {
        conch.lead(name, "", electionOptions(), OutcomesWorker::work);
      } else {
        schedule(conch, name, period);
      }
    }
  }

  private static ElectionOptions electionOptions() {
    if (System.getenv("WORK_GUARD") == null) {
      return ElectionOptions.DEFAULTS;
    }
    return ElectionOptions.builder().healthCheck(() -> {
      useResource("check", () -> { });
      return true;
    }).build();
  }

  private static void schedule(Conch conch, String name, Duration period) throws InterruptedException {
    JobOptions.Builder options = JobOptions.builder().attempts(Integer.parseInt(System.getenv("WORK_ATTEMPTS")));
    if (System.getenv("WORK_GUARD") != null) {
      options.atMost(Duration.ofSeconds(Long.parseLong(System.getenv("WORK_GUARD"))));
    }
    while (true) {
      Thread.sleep(period.toMillis() - System.currentTimeMillis() % period.toMillis() + 100);
      try {
        conch.once(name, Schedule.every(period), options.build(), (lease, run) -> work(lease));
      } catch (Exception e) {
        System.err.println(name + ": " + e);
      }
    }
  }

  private static void work(Lease lease) throws IOException, InterruptedException {
    useResource("work", lease::check);
  }

  private static void useResource(String verb, Runnable beforeRequest) throws IOException, InterruptedException {
    String[] address = System.getenv("WORK_RESOURCE").split(":");
    try (Socket resource = new Socket(address[0], Integer.parseInt(address[1]))) {
      BufferedReader responses = new BufferedReader(new InputStreamReader(resource.getInputStream(), StandardCharsets.UTF_8));
      for (String response = "more"; !"done".equals(response); response = responses.readLine()) {
        if ("hang".equals(response)) {
          Thread.sleep(Long.MAX_VALUE);
        } else if (!"more".equals(response)) {
          throw new IOException(response);
        }
        beforeRequest.run();
        resource.getOutputStream().write((verb + " " + System.getenv("WORK_MACHINE") + " 0\n").getBytes(StandardCharsets.UTF_8));
      }
    }
  }
}
