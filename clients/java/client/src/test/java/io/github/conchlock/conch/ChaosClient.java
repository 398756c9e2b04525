package io.github.conchlock.conch;

import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;

/** A client of chaos procs: three threads that share one client. chaos/procs/client.py says what its messages mean. */
final class ChaosClient {
  private static final java.util.logging.Logger LOGGER = java.util.logging.Logger.getLogger(Conch.class.getPackageName());
  private static final Map<?, ?> SPEC = Json.parseObject(System.getenv("CONCH_CHAOS_CLIENT"));
  private static final String WHO = "\"Client\":\"" + SPEC.get("Name") + "\"";
  private static final long TTL_NANOS = (Long) SPEC.get("TTL");
  private static final int PACE_MILLIS = 30;
  private static final int MAX_STOP_MILLIS = 300;
  private static final long PROMISED_STOP_NANOS = TimeUnit.SECONDS.toNanos(5);
  private static final Map<String, String> ENDED =
      Map.of("CLAIM_BROKEN", "broken", "CLAIM_TRANSFERRED", "transferred", "CLAIM_CANCELLED", "released");
  private static final List<Thing> THINGS = List.of(
      new Thing("slow/0", 1000, false), new Thing("slow/1", 1000, false), new Thing("slow/2", 1000, false),
      new Thing("slow/3", 1000, false), new Thing("hot/0", PACE_MILLIS, false), new Thing("hot/1", PACE_MILLIS, false),
      new Thing("boss", PACE_MILLIS, true), new Thing("brittle", 1000, false), new Thing("contested", 1000, true));
  private static final AtomicInteger USES = new AtomicInteger();

  // An object is one use of a lock or an election, from the request to the end.
  private final int id = USES.incrementAndGet();
  private final Thing thing = THINGS.get(random(THINGS.size()));
  private final String operation = describeRequest(thing);
  private Lease held;
  /** Until when the client has said that it holds the lock. */
  private long safe;
  /** Until when no other holder may start if the lock is lost. */
  private long promised;

  private record Thing(String name, int maxHoldMillis, boolean isElection) {}

  public static void main(String[] arguments) {
    LOGGER.setFilter(ChaosClient::recordRepeat);
    Conch conch = Conch.fromEnvironment();
    for (int i = 0; i < 3; i++) {
      new Thread(() -> {
        while (true) {
          new ChaosClient().runOnNewThread(conch);
          LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(random(PACE_MILLIS)));
        }
      }).start();
    }
  }

  /** Returns the JSON fields of a request that is made now. */
  private static String describeRequest(Thing thing) {
    return WHO + ",\"Kind\":\"" + (thing.isElection() ? "campaign" : "acquire") + "\",\"Claim\":[{\"Name\":\"" + thing.name()
        + "\"}],\"Invoke\":" + now();
  }

  /**
   * Records the request that the client abandons when it retries with a new session. The cluster may have granted it. Only severe
   * messages are logged, because any output on standard error is a violation.
   */
  private static boolean recordRepeat(java.util.logging.LogRecord entry) {
    for (Thing thing : THINGS) {
      if (entry.getMessage().contains("requesting \"" + thing.name() + "\" again")) {
        say("\"Begin\":{%s}", describeRequest(thing));
        say("\"Count\":\"requests that the client for Java repeated with a new session\"");
      }
    }
    return entry.getLevel().intValue() >= java.util.logging.Level.SEVERE.intValue();
  }

  /** Reads the clock of the run, which includes the time for which the machine was suspended. */
  private static long now() {
    return System.nanoTime() + (Long) SPEC.get("Suspended");
  }

  private static int random(int bound) {
    return ThreadLocalRandom.current().nextInt(bound);
  }

  private static void say(String format, Object... values) {
    System.out.println("{" + String.format(Locale.ROOT, format, values) + "}");
  }

  /** Interrupts every fifth use at a random step. */
  private void runOnNewThread(Conch conch) {
    Thread thread = new Thread(() -> run(conch));
    thread.start();
    try {
      thread.join(random(5) == 0 ? 1 + random(random(2) == 0 ? 5 : 1000) : 0);
      thread.interrupt();
      thread.join();
    } catch (InterruptedException e) {
      throw new AssertionError(e);
    }
  }

  private <B extends ClaimBuilder<B>> B withOptions(B builder) {
    int wait = random(4);
    builder.ttl(Duration.ofNanos(TTL_NANOS));
    return wait < 2 ? builder.maxWait(Duration.ofMillis(wait * random(1000))) : builder;
  }

  private void run(Conch conch) {
    say("\"Begin\":{%s},\"ID\":%d", operation, id);
    try {
      if (thing.isElection()) {
        try (Lease lease = conch.elect(thing.name(), "", withOptions(ElectionOptions.builder()).build())) {
          hold(lease);
        }
      } else if (random(2) == 0) {
        conch.withLock(thing.name(), withOptions(LockOptions.builder()).build(), this::hold);
      } else {
        try (Lease lease = conch.lock(thing.name(), withOptions(LockOptions.builder()).build())) {
          hold(lease);
        }
      }
    } catch (ConchException | InterruptedException e) {
      if (e instanceof NotGrantedException refusal && refusal.details != null) {
        say("\"End\":{%s,\"Return\":%d,\"Outcome\":\"refused\",\"Code\":\"%s\",\"Token\":%d},\"ID\":%d", operation, now(), refusal.code(),
            refusal.details.getToken(), id);
      } else if (e instanceof LockLostException loss && safe != 0) {
        reportLoss(loss);
      } else {
        say("\"Count\":\"errors of the client for Java, and waits that it gave up\"");
      }
    }
  }

  private void hold(Lease lease) {
    held = lease;
    long at = now();
    say("\"End\":{%s,\"Return\":%d,\"Until\":%d,\"Outcome\":\"done\",\"Session\":%d,\"Token\":%d},\"ID\":%d", operation, at, at,
        lease.session(), lease.token(), id);
    write();
    long end = at + TimeUnit.MILLISECONDS.toNanos(random(thing.maxHoldMillis()));
    while (believes() && now() < end && !Thread.currentThread().isInterrupted()) {
      LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(PACE_MILLIS / 3));
    }
    if (believes()) {
      long given = now();
      say("\"Until\":%d,\"ID\":%d", Math.min(given, safe), id);
      say("\"Session\":{%s,\"Closed\":%d}", session(), given);
    } else {
      stopSlowly();
    }
  }

  /** Works on for a while after a loss, even if the thread is interrupted. */
  private void stopSlowly() {
    long end = now() + TimeUnit.MILLISECONDS.toNanos(random(MAX_STOP_MILLIS));
    boolean isInterrupted = false;
    while (now() < end) {
      isInterrupted |= Thread.interrupted();
      LockSupport.parkNanos(end - now());
    }
    say("\"Until\":%d,\"ID\":%d", Math.min(now(), promised), id);
    if (isInterrupted) {
      Thread.currentThread().interrupt();
    }
  }

  private boolean believes() {
    long at = now();
    Duration left = held.remaining();
    if (!left.isZero()) {
      safe = at + left.toNanos();
      promised = Math.max(safe, at + PROMISED_STOP_NANOS);
      say("\"Until\":%d,\"ID\":%d", safe, id);
    }
    return !left.isZero();
  }

  private String session() {
    return WHO + ",\"ID\":" + held.session() + ",\"TTL\":" + TTL_NANOS + ",\"Safe\":" + safe;
  }

  private void write() {
    say("\"Write\":\"%s\",\"Token\":%d", thing.name(), held.token());
  }

  private void reportLoss(LockLostException loss) {
    if (ENDED.containsKey(loss.code())) {
      say("\"Notice\":{%s,\"Session\":%d,\"Name\":\"%s\",\"Token\":%d,\"Ended\":\"%s\",\"At\":%d}", WHO, held.session(), thing.name(),
          held.token(), ENDED.get(loss.code()), now());
    } else {
      say("\"Session\":{%s}", session());
      say("\"Lost\":{%s,\"Session\":%d,\"TTL\":%d,\"At\":%d,\"Reason\":\"%s\"}", WHO, held.session(), TTL_NANOS, Math.min(now(), safe),
          loss.getMessage().replaceAll("[\"\\\\\\n]", "'"));
    }
    write(); // like a process that was paused and does not know
  }
}
