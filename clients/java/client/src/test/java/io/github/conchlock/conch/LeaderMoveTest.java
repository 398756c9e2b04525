package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.internal.api.LeaderHint;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import java.io.IOException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Two relays make one node look like a follower and a leader. */
class LeaderMoveTest extends ClusterFixture {
  private Relay second;
  private Conch client;
  private Core core;

  @BeforeEach
  void createClient() throws IOException {
    second = new Relay(node);
    relay.nodeName = "first";
    second.nodeName = "second";
    client = Conch.create(ClientConfig.builder().endpoints(relay.endpoint(), second.endpoint()).build());
  }

  @AfterEach
  void closeClient() throws IOException {
    client.close();
    second.close();
  }

  private static LeaderHint hint(String node, String endpoint) {
    return LeaderHint.newBuilder().setNode(node).setEndpoint(endpoint).build();
  }

  /** Takes a lock through the first relay, however slow the machine is. */
  private Lease lock() throws Exception {
    second.refusing = true;
    Lease lease = client.lock(name, LONG_TTL);
    core = lease.claim.core;
    TestNode.await(() -> second.openConnections.get() == 0);
    second.refusing = false;
    second.acceptedConnections.set(0);
    return lease;
  }

  /** Has the first relay name a leader, in place of the next response to a probe. */
  private void announce(LeaderHint leader) throws Exception {
    var sent = new java.util.concurrent.CompletableFuture<Void>();
    relay.rewriteResponse = response -> response.getId() == Long.MAX_VALUE && sent.complete(null)
        ? Response.newBuilder().setLeader(leader).build() : response;
    synchronized (core) {
      core.transport.post(Connection.probe().setId(Long.MAX_VALUE));
    }
    sent.get();
    client.get(name); // The response follows the hint.
  }

  /** Starts the attempt that is due within the given time. */
  private void skip(long millis) {
    synchronized (core) {
      core.transport.move.tick(Clock.now() + millis);
    }
  }

  @Test
  void moveKeepsTheLockAndThePlaceInTheQueue() throws Exception {
    Lease lease = lock();
    Lease blocker = conch.lock(name + "/queue", LONG_TTL);
    Background<Lease> waiter = start(() -> client.lock(name + "/queue", LONG_TTL));
    awaitWaiters(name + "/queue", 1);
    announce(hint("second", second.endpoint()));
    skip(5_000);
    TestNode.await(() -> second.requests.stream().filter(Request::hasAttachSession).count() == 2);
    lease.put(name, "written through the leader");
    assertTrue(second.requests.stream().anyMatch(Request::hasTxn));
    assertEquals(1, countWaiters(name + "/queue"));
    blocker.close();
    waiter.task().get().close();
  }

  @Test
  void clientFollowsTheLeaderInHello() throws Exception {
    relay.leader = hint("second", second.endpoint());
    TestNode.await(() -> {
      client.get(name);
      return second.requests.stream().anyMatch(Request::hasRange);
    });
  }

  @Test
  void noMoveFollowsAFailoverAtOnce() throws Exception {
    Lease lease = lock();
    second.refusing = true;
    relay.leader = hint("second", second.endpoint());
    relay.cut();
    lease.put(name, "written through a new connection");
    synchronized (core) {
      core.transport.move.tick(Clock.now() + 5_000);
      assertFalse(core.transport.move.wants(new Connection(new Route(Endpoint.parse(second.endpoint()), null), null)));
    }
    second.refusing = false;
    skip(35_000);
    TestNode.await(() -> second.requests.stream().anyMatch(Request::hasAttachSession));
  }

  @Test
  void unlistedLeaderIsNotDialed() throws Exception {
    try (Relay unlisted = new Relay(node)) {
      Lease lease = lock();
      announce(hint("third", unlisted.endpoint()));
      skip(HOUR.toMillis());
      lease.put(name, "a round trip later");
      assertEquals(0, unlisted.acceptedConnections.get() + second.acceptedConnections.get());
    }
  }

  @Test
  void flappingLeaderCostsOneHandshake() throws Exception {
    lock();
    second.refusing = true;
    for (int i = 0; i < 10; i++) {
      announce(hint("second", second.endpoint()));
      skip(5_000);
      TestNode.await(() -> second.acceptedConnections.get() > 0 && second.openConnections.get() == 0);
      announce(hint("first", relay.endpoint()));
    }
    assertEquals(1, second.acceptedConnections.get());
  }

  @Test
  void moveWaitsForARequestThatMustNotBeRepeated() throws Exception {
    lock();
    announce(hint("second", second.endpoint()));
    Call call = new Call(Connection.probe(), response -> { }, error -> { });
    call.atMostOnce = true;
    synchronized (core) {
      relay.hidden = response -> response.getId() != 0 && response.getId() == call.id;
      core.transport.send(call);
    }
    skip(5_000);
    TestNode.await(() -> second.requests.stream().filter(Request::hasWhoAmI).count() >= 3);
    assertFalse(second.requests.stream().anyMatch(Request::hasAttachSession));
    synchronized (core) {
      core.transport.cancel(call);
    }
    TestNode.await(() -> second.requests.stream().anyMatch(Request::hasAttachSession));
  }

  @Test
  void keepAlivesOfDifferentClientsFallOnOneGrid() {
    long stepNanos = 104_166_666; // for a TTL of 10 s
    for (long now = 1_800_000_000_000L; now < 1_800_000_001_000L; now += 7) {
      long delay = Session.millisToNextKeepAlive(10_000, now);
      assertTrue(delay <= 3_334 && delay >= 3_229, "the delay is " + delay + " ms");
      assertTrue((now + delay) * 1_000_000 % stepNanos < 1_000_000, "the keep-alive after " + now + " misses the grid");
    }
  }
}
