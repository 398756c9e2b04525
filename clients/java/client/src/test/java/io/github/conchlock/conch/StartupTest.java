package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;

/** What a new JVM prints when it uses the client. From version 24 on, a JVM warns about the first use of sun.misc.Unsafe. */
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
  void clientCausesNoWarning() throws Exception {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    ProcessBuilder command = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
        Application.class.getName(), node.endpoint(), name).redirectErrorStream(true);
    command.environment().keySet().removeIf(variable -> variable.matches(".*JAVA.*_OPTIONS")); // The JVM would print their values.
    assertEquals("granted", new String(command.start().getInputStream().readAllBytes(), StandardCharsets.UTF_8));
  }
}
