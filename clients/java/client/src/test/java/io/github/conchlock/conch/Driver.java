package io.github.conchlock.conch;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.ZoneId;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;

/** Plays the client's part in clients/cases.txt, whose header has the rules. */
final class Driver {
  /** The suite expects one line on standard error for each loss, and treats any other output as a failure. */
  private static final java.util.logging.Logger LOGGER = java.util.logging.Logger.getLogger(Conch.class.getPackageName());

  private final Conch conch = Conch.fromEnvironment();
  private final Map<String, Lease> leases = new ConcurrentHashMap<>();
  /** By claim: the message of its last failed request. */
  private final Map<String, String> rejections = new ConcurrentHashMap<>();
  /** By watch: whether it is connected, and then its values. */
  private final Map<String, List<String>> seen = new ConcurrentHashMap<>();

  /** One line of the suite. */
  private record Step(Map<?, ?> fields) {
    String text(String name) {
      return Objects.toString(fields.get(name), "");
    }

    boolean has(String name) {
      return fields.containsKey(name);
    }

    int number(String name) {
      return has(name) ? Integer.parseInt(text(name)) : 0;
    }

    void withDuration(String name, Consumer<Duration> setter) {
      if (has(name)) {
        setter.accept(Duration.ofMillis((Long) fields.get(name)));
      }
    }

    String[] names(String name) {
      return has(name) ? ((List<?>) fields.get(name)).stream().map(String::valueOf).toArray(String[]::new) : new String[0];
    }
  }

  public static void main(String[] arguments) throws IOException {
    if (System.getenv("DRIVER_WARNINGS") == null) {
      System.setProperty("java.util.logging.SimpleFormatter.format", "%5$s%n");
      LOGGER.setFilter(record -> record.getMessage().startsWith("lost "));
    }
    Driver driver = new Driver();
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      Step step = new Step(Json.parseObject(line));
      Workers.newDaemon("step", () -> driver.serve(step)).start();
    }
  }

  private void serve(Step step) {
    String answer;
    try {
      answer = perform(step);
    } catch (NotGrantedException e) {
      rejections.put(step.text("claim"), e.getMessage());
      answer = "NotGranted " + e.code();
    } catch (LockLostException e) {
      answer = "Lost " + e.code();
    } catch (ConchException e) {
      rejections.put(step.text("claim"), e.getMessage());
      answer = "ConchError " + e.code();
    } catch (InterruptedException e) {
      throw new AssertionError(e);
    }
    System.out.writeBytes((step.text("claim") + " " + answer + "\n").getBytes(StandardCharsets.UTF_8));
    System.out.flush();
  }

  private String perform(Step step) throws InterruptedException {
    Lease lease = leases.get(step.text("claim"));
    return switch (step.text("do")) {
      case "ready" -> "ready";
      case "lock" -> granted(step, conch.lock(step.text("name"), lockOptions(step)));
      case "elect" -> granted(step, conch.elect(step.text("name"), step.text("value"), electionOptions(step)));
      case "remaining" -> Long.toString(lease.remaining().toMillis());
      case "names" -> String.join(" ", lease.names());
      case "predecessor" -> lease.predecessor().map(last -> last.ended() + ":" + last.value()).orElse("none");
      case "get" -> conch.get(step.text("key")).orElse("none");
      case "once" -> once(step);
      case "watch", "observe" -> watch(step);
      case "seen" -> String.join(" ", seen.get(step.text("claim")));
      case "rejection" -> rejections.get(step.text("claim"));
      case "reason" -> describeLoss(lease);
      case "check" -> {
        lease.check();
        yield "held";
      }
      case "release" -> {
        try (lease) {
          lease.check();
        }
        yield "released";
      }
      default -> {
        change(step, lease);
        yield "done";
      }
    };
  }

  private static String describeLoss(Lease lease) {
    try {
      lease.check();
      return "held";
    } catch (LockLostException e) {
      return e.getMessage();
    }
  }

  private void change(Step step, Lease lease) throws InterruptedException {
    String value = step.text("value");
    switch (step.text("do")) {
      case "put" -> {
        if (step.has("temporary")) {
          lease.putTemporary(step.text("key"), value);
        } else {
          lease.put(step.text("key"), value);
        }
      }
      case "setValue" -> lease.setValue(value);
      case "resize" -> conch.resize(step.text("name"), step.number("capacity"));
      case "transfer" -> {
        Leadership leader = (Leadership) lease;
        Candidate nobody = new Candidate(lease.session(), "", 0, Map.of());
        leader.transfer(leader.candidates().stream().filter(candidate -> candidate.value().equals(value)).findFirst().orElse(nobody));
      }
      default -> throw new IllegalArgumentException("unknown step " + step);
    }
  }

  private String granted(Step step, Lease lease) {
    leases.put(step.text("claim"), lease);
    return "granted " + lease.token();
  }

  private static <B extends ClaimBuilder<B>> B commonOptions(Step step, B builder) {
    step.withDuration("waitMs", builder::maxWait);
    step.withDuration("ttlMs", builder::ttl);
    step.withDuration("lockDelayMs", builder::lockDelay);
    step.withDuration("atLeastMs", builder::atLeast);
    step.withDuration("atMostMs", builder::atMost);
    if (step.fields().get("labels") instanceof Map<?, ?> labels) {
      labels.forEach((key, value) -> builder.label((String) key, (String) value));
    }
    return builder;
  }

  private static LockOptions lockOptions(Step step) {
    LockOptions.Builder builder = commonOptions(step, LockOptions.builder()).and(step.names("and")).or(step.names("or"));
    if (step.has("shared")) {
      builder.shared();
    }
    if (step.has("capacity")) {
      builder.permits(step.number("permits"), step.number("capacity"));
    }
    return builder.build();
  }

  private static ElectionOptions electionOptions(Step step) {
    ElectionOptions.Builder builder = commonOptions(step, ElectionOptions.builder()).priority(step.number("priority"));
    step.withDuration("tenureMs", builder::tenure);
    step.withDuration("agingMs", builder::aging);
    return (step.has("preempt") ? builder.preempt() : builder).build();
  }

  private String once(Step step) throws InterruptedException {
    Schedule schedule = step.has("cron")
        ? Schedule.cron(step.text("cron"), ZoneId.of(step.text("timeZone")))
        : Schedule.every(Duration.ofMillis(Long.parseLong(step.text("everyMs"))));
    JobOptions.Builder options = JobOptions.builder();
    step.withDuration("ttlMs", options::ttl);
    if (step.has("retry")) {
      options.retry();
    }
    if (step.has("attempts")) {
      options.attempts(Integer.parseInt(step.text("attempts")));
    }
    if (step.has("graceMs")) {
      options.grace(Duration.ofMillis(Long.parseLong(step.text("graceMs"))));
    }
    try {
      JobResult result = conch.once(step.text("name"), schedule, options.build(), (lease, run) -> {
        if (step.has("fail")) {
          throw new IOException("the job fails");
        }
      });
      return result.ran() ? "ran" : "skipped";
    } catch (IOException e) {
      return "failed";
    }
  }

  private String watch(Step step) throws InterruptedException {
    List<String> report = new CopyOnWriteArrayList<>(List.of("connected"));
    seen.put(step.text("claim"), report);
    WatchListener listener = new WatchListener() {
      @Override
      public void onValue(Optional<String> value) {
        value.filter(text -> !text.isEmpty()).ifPresent(report::add);
      }

      @Override
      public void onConnection(boolean connected) {
        report.set(0, connected ? "connected" : "disconnected");
      }

      @Override
      public void onError(ConchException error) {
        report.set(0, error.getMessage());
      }
    };
    if (step.has("key")) {
      conch.watch(step.text("key"), listener);
    } else {
      conch.watchLeader(step.text("name"), listener);
    }
    return "started";
  }
}
