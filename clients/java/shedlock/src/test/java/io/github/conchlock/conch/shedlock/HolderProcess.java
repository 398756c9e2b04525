package io.github.conchlock.conch.shedlock;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.TestNode;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import net.javacrumbs.shedlock.core.LockConfiguration;

/** A JVM that holds a lock until it is killed. */
final class HolderProcess {
  private HolderProcess() {}

  /** Returns the process once it holds the lock. */
  static Process start(TestNode node, String name, Duration atMost, Duration ttl) throws IOException {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    ProcessBuilder builder = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
        HolderProcess.class.getName(), name, atMost.toString(), ttl.toString());
    builder.environment().putAll(node.environment);
    Process process = builder.redirectError(ProcessBuilder.Redirect.INHERIT).start();
    assertEquals("held", process.inputReader().readLine());
    return process;
  }

  public static void main(String[] arguments) throws IOException {
    ConchLockProvider provider = new ConchLockProvider(Conch.fromEnvironment(), Duration.parse(arguments[2]));
    provider.lock(new LockConfiguration(Instant.now(), arguments[0], Duration.parse(arguments[1]), Duration.ZERO)).orElseThrow();
    System.out.println("held");
    System.in.read(); // The input ends with the test's JVM.
  }
}
