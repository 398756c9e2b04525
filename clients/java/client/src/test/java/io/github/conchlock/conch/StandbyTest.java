package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.internal.api.Code;
import io.github.conchlock.conch.internal.api.Request;
import java.io.IOException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** The connections that a holder opens before and during a failover. Two relays make one node look like two. */
class StandbyTest extends ClusterFixture {
  private final AtomicReference<String> token = new AtomicReference<>("");
  private Relay second;
  private Conch holder;
  private Lease lease;
  private Core core;

  @BeforeEach
  void createHolder() throws IOException {
    second = new Relay(node);
    second.nodeName = "second";
    holder = Conch.create(ClientConfig.builder().endpoints(relay.endpoint(), second.endpoint()).credential(token::get).build());
  }

  @AfterEach
  void closeHolder() throws IOException {
    holder.close();
    second.close();
  }

  /** Takes a lock through the first relay, however slow the machine is. */
  private void lock() throws Exception {
    second.refusing = true;
    lease = holder.lock(name, LONG_TTL);
    core = lease.claim.core;
    TestNode.await(() -> second.openConnections.get() == 0);
    second.refusing = false;
    second.acceptedConnections.set(0);
  }

  private void renew() throws Exception {
    CompletableFuture<Void> renewed;
    synchronized (core) {
      renewed = lease.claim.session.renewNow();
    }
    renewed.get();
  }

  /** Runs the standby's next step without its delay. */
  private void skipDelay() {
    synchronized (core) {
      core.transport.standby.tick(Clock.now() + HOUR.toMillis());
    }
  }

  private boolean hasStandby() {
    synchronized (core) {
      return core.transport.standby.isOpen();
    }
  }

  private void lockWithStandby() throws Exception {
    lock();
    renew();
    skipDelay();
    TestNode.await(this::hasStandby);
  }

  private void awaitKeepAlive(Relay at) throws Exception {
    TestNode.await(() -> at.requests.stream().anyMatch(Request::hasKeepAlive));
    lease.check();
  }

  @Test
  void standbyOpensOnlyAfterAKeepAlive() throws Exception {
    lock();
    skipDelay();
    lease.put(name, "a round trip later");
    assertFalse(hasStandby());
    renew();
    TestNode.await(this::hasStandby);
    assertEquals("", second.takeOperations());
  }

  @Test
  void namesAtTheAddressOfOneRouterAreDifferentNodes() throws Exception {
    holder.close();
    String secondName = relay.endpoint().replace("127.0.0.1", "[::ffff:127.0.0.1]");
    holder = Conch.create(ClientConfig.builder().endpoints(relay.endpoint(), secondName).build());
    lock();
    relay.nodeName = "second";
    renew();
    skipDelay();
    TestNode.await(this::hasStandby);
  }

  @Test
  void brokenConnectionIsReplacedWithoutAHandshake() throws Exception {
    lockWithStandby();
    second.refusing = true;
    relay.close();
    awaitKeepAlive(second);
  }

  @Test
  void hungNodeIsLeftWithoutAHandshake() throws Exception {
    lockWithStandby();
    second.refusing = true;
    relay.hidden = response -> true;
    lease.put(name, "written through the standby");
    awaitKeepAlive(second);
  }

  @Test
  void overloadedProbeIsNoAnswer() throws Exception {
    lockWithStandby();
    var overloaded = io.github.conchlock.conch.internal.api.Error.newBuilder().setCode(Code.OVERLOADED).build();
    AtomicInteger standbyRejections = new AtomicInteger(1);
    second.refusing = true;
    second.rewriteResponse = response -> standbyRejections.getAndDecrement() > 0
        ? response.toBuilder().setError(overloaded).build() : response;
    relay.rewriteResponse = response -> response.getId() != 0 ? response.toBuilder().setError(overloaded).build() : response;
    renew();
    awaitKeepAlive(second);
  }

  @Test
  void silentStandbyDoesNotPreventAReconnect() throws Exception {
    lockWithStandby();
    second.hidden = response -> true;
    relay.takeOperations();
    relay.cut();
    awaitKeepAlive(relay);
  }

  @Test
  void secondConnectionToTheSameNodeIsClosed() throws Exception {
    second.nodeName = null;
    lock();
    renew();
    skipDelay();
    TestNode.await(() -> second.acceptedConnections.get() > 0 && second.openConnections.get() == 0);
    assertFalse(hasStandby());
  }

  @Test
  void closedStandbyIsReplaced() throws Exception {
    lockWithStandby();
    second.cut();
    TestNode.await(() -> {
      skipDelay();
      return second.acceptedConnections.get() > 1 && hasStandby();
    });
  }

  @Test
  void standbyFollowsANewAccessToken() throws Exception {
    lockWithStandby();
    token.set("renewed");
    skipDelay();
    TestNode.await(() -> !hasStandby() || second.acceptedConnections.get() > 1);
    skipDelay();
    TestNode.await(() -> second.requests.stream().anyMatch(request -> request.getHello().getCredential().equals("renewed")));
  }

  @Test
  void clientWithoutSessionsClosesItsStandby() throws Exception {
    lockWithStandby();
    lease.close();
    lease.claim.finished.get();
    TestNode.await(() -> {
      synchronized (core) {
        return core.sessions.isEmpty();
      }
    });
    skipDelay();
    assertFalse(hasStandby());
    TestNode.await(() -> second.openConnections.get() == 0);
  }

  @Test
  void closingTheClientClosesItsStandby() throws Exception {
    lockWithStandby();
    lease.close();
    holder.close();
    TestNode.await(() -> second.openConnections.get() == 0);
  }

  @Test
  void slowHandshakeIsNotRepeatedAndBecomesTheStandby() throws Exception {
    lock();
    second.admission = new CompletableFuture<>();
    relay.refusing = true;
    long cutAt = Clock.now();
    int before = relay.acceptedConnections.get();
    relay.cut();
    TestNode.await(() -> relay.acceptedConnections.get() >= before + 2); // The dialer has come to each address twice.
    relay.requests.clear();
    relay.refusing = false;
    awaitKeepAlive(relay);
    second.admission.complete(null);
    TestNode.await(this::hasStandby);
    long timeouts = (Clock.now() - cutAt) / Connection.TIMEOUT_MILLIS;
    assertTrue(second.acceptedConnections.get() <= 1 + timeouts, "the slow node got " + second.acceptedConnections + " connections");
  }

  @Test
  void nodeWithoutALeaderIsAskedAgainOnTheSameConnection() throws Exception {
    lock();
    AtomicInteger rejections = new AtomicInteger(1);
    var noLeader = io.github.conchlock.conch.internal.api.Error.newBuilder().setCode(Code.NO_LEADER).build();
    second.rewriteResponse = response -> response.getId() != 0 && rejections.getAndDecrement() > 0
        ? response.toBuilder().setError(noLeader).build() : response;
    long cutAt = Clock.now();
    relay.close();
    awaitKeepAlive(second);
    long timeouts = (Clock.now() - cutAt) / Connection.TIMEOUT_MILLIS;
    assertTrue(second.acceptedConnections.get() <= 1 + timeouts, "the node got " + second.acceptedConnections + " connections");
  }
}
