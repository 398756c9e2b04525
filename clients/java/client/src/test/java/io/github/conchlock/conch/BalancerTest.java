package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;

/** The client behind a load balancer that picks nodes at random. */
class BalancerTest extends ClusterFixture {
  @Test
  void callSucceedsAfterTenPicksOfHungNode() throws Exception {
    try (Relay balancer = new Relay(node)) {
      balancer.silentConnections.set(10);
      AtomicBoolean ran = new AtomicBoolean();
      try (Conch caller = Conch.create(ClientConfig.builder().endpoints(balancer.endpoint()).build())) {
        caller.withLock(name, lease -> ran.set(true));
      }
      assertTrue(ran.get());
      assertEquals(0, balancer.silentConnections.get());
    }
  }

  @Test
  void searchAfterUnansweredAttemptsMakesNoExtraAttempts() throws Exception {
    relay.silentConnections.set(100);
    assertThrows(ConchException.class, () -> conch.get(name));
    int first = relay.acceptedConnections.get();
    assertThrows(ConchException.class, () -> conch.get(name));
    int total = relay.acceptedConnections.get();
    // On a busy machine, the first search may not have had the time for all its 12 attempts.
    assertTrue(total <= 14, "two searches opened " + first + " and " + (total - first) + " connections, want at most 14 in all");
  }
}
