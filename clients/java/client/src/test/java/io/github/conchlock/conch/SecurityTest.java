package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.ZoneOffset;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** TLS, mTLS, credential files and cells, with the files that the conch command writes. */
@Timeout(120)
class SecurityTest {
  @TempDir
  Path directory;

  private static Conch connect(TestNode node, Map<String, String> changes) {
    Map<String, String> environment = new HashMap<>(node.environment);
    environment.putAll(changes);
    return Conch.create(ClientConfig.fromEnvironment(environment).build());
  }

  private static ConchException failure(TestNode node, Map<String, String> changes) {
    try (Conch conch = connect(node, changes)) {
      return assertThrows(ConchException.class, () -> conch.lock("team/a"));
    }
  }

  private String file(String name) {
    return directory.resolve(name).toString();
  }

  private void enableAuthentication(TestNode node) throws Exception {
    node.succeed("auth enable --out admin.token");
    node.environment.put("CONCH_CREDENTIAL_FILE", file("admin.token"));
    node.succeed("auth grant add client ann --under team");
  }

  private static Connection newConnection(String host, TestNode node) {
    Route route = new Route(new Endpoint(host, node.port), new InetSocketAddress("127.0.0.1", node.port));
    return new Connection(route, new Socket(Proxy.NO_PROXY));
  }

  @Test
  void certificateIdentifiesTheClient() throws Exception {
    assertEquals(0, TestNode.run(directory, Map.of(), "certs create --dir . --node n1=127.0.0.1 --client ann").exitCode());
    String flags = "--cert n1.pem --key n1.key --cacert nodes-ca.pem --client-cacert clients-ca.pem";
    try (TestNode node = TestNode.start(directory, Map.of("CONCH_CACERT", file("nodes-ca.pem")), flags)) {
      enableAuthentication(node);
      node.succeed("auth grant add client cert/ann --under team");
      Map<String, String> ann = Map.of("CONCH_CREDENTIAL_FILE", "", "CONCH_CERT", file("ann.pem"), "CONCH_KEY", file("ann.key"));
      try (Conch conch = connect(node, ann)) {
        conch.lock("team/a").close();
        ClusterFixture.assertCode("PERMISSION_DENIED", () -> conch.lock("elsewhere"));
      }
      assertEquals("PERMISSION_DENIED", failure(node, Map.of("CONCH_CREDENTIAL_FILE", "")).code());
      var wrongCa = ClusterFixture.start(() -> failure(node, Map.of("CONCH_CACERT", file("clients-ca.pem"))));
      var plain = ClusterFixture.start(() -> failure(node, Map.of("CONCH_CACERT", "", "CONCH_CREDENTIAL_FILE", "")));
      Connection misnamed = newConnection("impostor", node);
      ClientConfig config = ClientConfig.fromEnvironment(node.environment).build();
      IOException mismatch = assertThrows(IOException.class, () -> misnamed.handshake(config, false, response -> { }));
      assertTrue(mismatch.getMessage().contains("impostor"));
      misnamed.close();
      Connection standby = newConnection("127.0.0.1", node);
      standby.handshake(config, true, response -> { });
      standby.close();
      assertEquals("default", standby.hello.getCell(), "the node accepts the protocol names of a standby");
      assertTrue(wrongCa.get().getMessage().contains("SSLHandshakeException"), wrongCa.get().getMessage());
      assertTrue(plain.get().getMessage().contains("it requires TLS"), plain.get().getMessage());
    }
  }

  @Test
  void clientWithTlsAtAPlainPortSaysSo() throws Exception {
    try (TestNode node = TestNode.start(directory)) {
      Connection connection = newConnection("127.0.0.1", node);
      ClientConfig config = ClientConfig.builder().tls(SSLContext.getDefault()).build();
      String message = assertThrows(IOException.class, () -> connection.handshake(config, false, response -> { })).getMessage();
      connection.close();
      assertTrue(message.contains("check that the node has TLS enabled"), message);
    }
  }

  @Test
  void onceDoesNotWaitWithWrongTlsSettings() throws Exception {
    assertEquals(0, TestNode.run(directory, Map.of(), "certs create --dir . --node n1=127.0.0.1 --client ann").exitCode());
    String flags = "--cert n1.pem --key n1.key --cacert nodes-ca.pem";
    try (TestNode secure = TestNode.start(directory, Map.of("CONCH_CACERT", file("nodes-ca.pem")), flags);
        TestNode plain = TestNode.start(Files.createDirectory(directory.resolve("plain")))) {
      for (TestNode node : List.of(secure, plain)) {
        try (Conch conch = connect(node, Map.of("CONCH_CACERT", file("clients-ca.pem")))) { // A wait would outlast the test's timeout.
          ClusterFixture.assertCode("UNAVAILABLE", () -> conch.once("job", Schedule.cron("@daily", ZoneOffset.UTC), (lease, run) -> { }));
        }
      }
    }
  }

  @Test
  void credentialFileIsReadAgain() throws Exception {
    try (TestNode node = TestNode.start(directory)) {
      enableAuthentication(node);
      String created = node.succeed("auth credential create ann --out ann.token -o json");
      node.succeed("auth credential create ann --out next.token");
      Map<String, String> ann = Map.of("CONCH_CREDENTIAL_FILE", file("ann.token"));
      try (Conch conch = connect(node, ann); Lease lease = conch.lock("team/a", ClusterFixture.LONG_TTL)) {
        Files.copy(directory.resolve("ann.token"), directory.resolve("old.token"));
        Files.writeString(directory.resolve("ann.token"), "\uFEFF" + Files.readString(directory.resolve("next.token")) + "\r\n");
        node.succeed("auth credential revoke " + Json.parseObject(created.substring(created.indexOf('{'))).get("id"));
        lease.put("team/key", "written with the new token");
      }
      assertEquals("UNAUTHENTICATED", failure(node, Map.of("CONCH_CREDENTIAL_FILE", file("old.token"))).code());
    }
  }

  @Test
  void expiringCredentialIsSentAgainBeforeItExpires() throws Exception {
    try (TestNode node = TestNode.start(directory); Relay relay = new Relay(node)) {
      enableAuthentication(node);
      node.succeed("auth credential create ann --out ann.token");
      relay.expiresInMillis = 100;
      AtomicReference<String> token = new AtomicReference<>(Files.readString(directory.resolve("ann.token")).strip());
      node.succeed("auth credential create ann --out next.token");
      try (Conch conch = Conch.create(ClientConfig.builder().endpoints(relay.endpoint()).credential(token::get).build())) {
        conch.lock("team/a", ClusterFixture.LONG_TTL);
        token.set(Files.readString(directory.resolve("next.token")).strip());
        relay.cut();
        TestNode.await(() -> relay.requests.stream().anyMatch(request -> request.getAuthenticate().getCredential().equals(token.get())));
      }
    }
  }

  @Test
  void tryLockAtAFullQuotaEndsDuringAnOutage() throws Exception {
    try (TestNode node = TestNode.start(directory); Relay relay = new Relay(node)) {
      enableAuthentication(node);
      node.succeed("auth credential create ann --out ann.token");
      node.succeed("auth quota set ann --sessions 1");
      try (Conch conch = connect(node, Map.of("CONCH_CREDENTIAL_FILE", file("ann.token"), "CONCH_ENDPOINTS", relay.endpoint()))) {
        Lease lease = conch.lock("team/a", LockOptions.builder().ttl(ClusterFixture.HOUR).lockDelay(ClusterFixture.HOUR).build());
        ClusterFixture.assertCode("LIMIT_REACHED", () -> conch.tryLock("team/b"));
        relay.rewrite = request -> request.hasCloseSession() ? Connection.probe().setId(Long.MAX_VALUE).build() : request;
        lease.close();
        var call = ClusterFixture.start(() -> conch.tryLock("team/b")); // waits for the session to close
        Core core = lease.claim.core;
        TestNode.await(() -> {
          synchronized (core) {
            return core.claims.stream().anyMatch(claim -> claim.session == null && !claim.opener.isSending());
          }
        });
        relay.refusing = true;
        relay.cut();
        assertEquals("UNAVAILABLE", call.failure(ConchException.class).code());
        relay.rewrite = request -> request;
        relay.refusing = false;
      }
      try (Conch conch = connect(node, Map.of("CONCH_CREDENTIAL_FILE", file("ann.token")))) {
        assertTrue(conch.tryLock("team/b").isPresent(), "closing the first client completes the release that the outage delayed");
      }
    }
  }

  @Test
  void cellsAreSeparate() throws Exception {
    try (TestNode node = TestNode.start(directory); Conch first = node.connect();
        Conch second = connect(node, Map.of("CONCH_CELL", "team"))) {
      node.succeed("cells create team --quota 16MiB");
      first.lock("team/a");
      second.withLock("team/a", lease -> lease.put("key", "value"));
      assertEquals(Optional.empty(), first.get("key"));
      assertEquals("value", node.succeed("kv get key --cell team").strip());
      assertEquals("CELL_NOT_FOUND", failure(node, Map.of("CONCH_CELL", "missing")).code());
    }
  }
}
