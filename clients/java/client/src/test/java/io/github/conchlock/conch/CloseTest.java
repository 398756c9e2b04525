package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.internal.api.Request;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Closing a client withdraws every request that is not granted yet, or names its lock. The JVM may exit right afterwards. */
class CloseTest extends ClusterFixture {
  /** Requests two locks on daemon threads, and exits when its input ends. A shutdown hook closes the client. */
  static final class Service {
    public static void main(String[] args) throws Exception {
      Conch conch = Conch.create(ClientConfig.builder().endpoints(args[0]).build());
      Runtime.getRuntime().addShutdownHook(new Thread(conch::close));
      Core.LOG.isLoggable(System.Logger.Level.WARNING); // A real service has started its logging.
      start(() -> conch.lock(args[1], LONG_TTL));
      System.in.read();
      start(() -> conch.lock(args[2]));
      System.in.readAllBytes();
    }
  }

  @Test
  void waitIsWithdrawn() throws Exception {
    Lease holder = other.lock(name, LONG_TTL);
    start(() -> conch.lock(name, LONG_TTL));
    awaitWaiters(name, 1);
    conch.close();
    relay.close();
    holder.close();
    assertTrue(isFree(name), "the closed client got the lock");
  }

  @ParameterizedTest
  @CsvSource({"OPEN_SESSION,10,false", "OPEN_SESSION,10,true", "OPEN_SESSION,3600,true", "ACQUIRE,3600,false", "ACQUIRE,3600,true"})
  void acquisitionInFlightIsWithdrawn(Request.OpCase step, int ttlSeconds, boolean reachesNode) throws Exception {
    CompletableFuture<Void> lost = relay.lose(step, reachesNode);
    LockOptions options = LockOptions.builder().ttl(Duration.ofSeconds(ttlSeconds)).lockDelay(HOUR).build();
    Background<Void> call = start(() -> conch.callWithLock(name, options, lease -> null));
    lost.get();
    conch.close();
    relay.close();
    assertTrue(isFree(name), "the closed client holds the lock");
    assertEquals("CLOSED", call.failure(ConchException.class).code());
  }

  @Test
  void shutdownHookNamesTheLocksThatItCannotWithdraw() throws Exception {
    other.lock(name, LONG_TTL);
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    Process service = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
        Service.class.getName(), relay.endpoint(), name, name + "b").redirectErrorStream(true).start();
    try {
      awaitWaiters(name, 1);
      CompletableFuture<Void> inFlight = relay.lose(Request.OpCase.OPEN_SESSION, true);
      service.getOutputStream().write('\n');
      service.getOutputStream().flush();
      inFlight.get();
      relay.close();
      service.getOutputStream().close();
      String output = new String(service.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
      assertTrue(output.contains(name + " may stay held for up to 3606 s"), "the wait is not named in: " + output);
      assertTrue(output.contains(name + "b may stay held for up to 16 s"), "the acquisition in flight is not named in: " + output);
    } finally {
      service.destroyForcibly();
    }
  }
}
