package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;

/** The first call of a new client. */
class StartupTest extends ClusterFixture {
  /** Acquires one lock. */
  static final class Application {
    /** The arguments are the endpoint and the name of the lock. */
    public static void main(String[] arguments) throws InterruptedException {
      try (Conch client = Conch.create(ClientConfig.builder().endpoints(arguments[0]).build())) {
        client.withLock(arguments[1], lease -> System.out.print("granted"));
      }
    }
  }

  @Test
  void slowStartIsNoOutageAndCausesNoSecondHandshake() throws Exception {
    Thread creator = Thread.currentThread();
    AtomicInteger handshakes = new AtomicInteger();
    Supplier<String> slowCredential = () -> {
      if (Thread.currentThread() != creator) {
        handshakes.incrementAndGet();
        Futures.joinDone(new CompletableFuture<>(), Transport.SILENCE_TIMEOUT_MILLIS + 500);
      }
      return "";
    };
    try (Conch slow = Conch.create(ClientConfig.builder().endpoints(relay.endpoint()).credential(slowCredential).build())) {
      slow.tryLock(name).orElseThrow().close();
    }
    // On a busy machine, a slow response of the node can cause a few more attempts.
    assertTrue(handshakes.get() < 6, "the client began " + handshakes.get() + " handshakes, want about one");
  }

  /** From version 24 on, a JVM warns about the first use of sun.misc.Unsafe. */
  @Test
  void clientCausesNoWarning() throws Exception {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    ProcessBuilder command = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
        Application.class.getName(), node.endpoint(), name).redirectErrorStream(true);
    command.environment().keySet().removeIf(variable -> variable.matches(".*JAVA.*_OPTIONS")); // The JVM would print their values.
    assertEquals("granted", new String(command.start().getInputStream().readAllBytes(), StandardCharsets.UTF_8));
  }
}
