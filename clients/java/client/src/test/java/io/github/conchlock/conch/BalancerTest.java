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
  void clientOfCrowdedNodeOpensFewConnectionsToSlowNode() throws Exception {
    try (Relay balancer = new Relay(node);
        Conch caller = Conch.create(ClientConfig.builder().endpoints(balancer.endpoint()).build())) {
      balancer.reconnectSpreadMillis = 500;
      caller.withLock(name, lease -> balancer.spreadStated.get());
      balancer.silentConnections.set(100);
      balancer.cut();
      assertThrows(ConchException.class, () -> caller.get(name));
      int connections = 100 - balancer.silentConnections.getAndSet(0);
      assertTrue(connections <= 8, "the client opened " + connections + " connections in 5 s, want at most 8");
    }
  }
}
