package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** Settings and options, without a cluster. */
class ConfigTest {
  private static void assertInvalid(String text, Executable call) {
    ConchException error = assertThrows(ConchException.class, call);
    assertEquals("INVALID_ARGUMENT", error.code());
    assertTrue(error.getMessage().contains(text), error.getMessage());
  }

  private static ClientConfig load(String... variables) {
    Map<String, String> environment = new HashMap<>();
    for (int i = 0; i < variables.length; i += 2) {
      environment.put(variables[i], variables[i + 1]);
    }
    return ClientConfig.fromEnvironment(environment).build();
  }

  @Test
  void endpointsHaveTheFormsOfTheCommand() {
    assertEquals("[127.0.0.1:7654]", load("CONCH_ENDPOINTS", "").endpoints.toString());
    assertEquals("[a:1, [::1]:2, c:3, d:4]", load("CONCH_ENDPOINTS", "\"a:1, [::1]:2;http://c:3/ 'd:4',\"").endpoints.toString());
    for (String invalid : List.of("a", "a:0", "a:65536", "a:1,,b:2", "::1:2")) {
      assertInvalid("must be host:port", () -> load("CONCH_ENDPOINTS", invalid));
    }
    assertInvalid("CONCH_CACERT", () -> load("CONCH_ENDPOINTS", "https://a:1"));
  }

  @Test
  void invalidFilesFailAtOnce(@TempDir Path directory) throws IOException {
    String file = Files.writeString(directory.resolve("file"), "conch_token\n").toString();
    assertEquals("conch_token", load("CONCH_CREDENTIAL_FILE", file, "CONCH_KEY", "the key of an event").readCredential());
    assertInvalid("cannot read", () -> load("CONCH_CREDENTIAL_FILE", file + "2"));
    assertInvalid("has no certificate", () -> load("CONCH_CACERT", file));
    assertInvalid("must be set together", () -> load("CONCH_CERT", file));
    Files.writeString(Path.of(file), "token", StandardCharsets.UTF_16);
    assertInvalid("UTF-16", () -> load("CONCH_CREDENTIAL_FILE", file));
    assertInvalid("UTF-16", () -> load("CONCH_CACERT", file));
    Files.writeString(Path.of(file), "password");
    assertInvalid("neither an access token nor a JWT", () -> load("CONCH_CREDENTIAL_FILE", file));
    Files.writeString(Path.of(file), "\r\n");
    assertInvalid("is empty", () -> load("CONCH_CREDENTIAL_FILE", file));
  }

  @Test
  void secretInPlaceOfItsFileStaysOutOfTheError() {
    String secret = "s3cret".repeat(10);
    for (String value : List.of("conch_" + secret, "-----BEGIN EC PRIVATE KEY-----\n" + secret, "eyJ" + secret + "\0 is in no path")) {
      String message = assertThrows(ConchException.class, () -> load("CONCH_CREDENTIAL_FILE", value)).getMessage();
      assertTrue(message.contains("expected a file name") && !message.contains(secret), message);
    }
  }

  @Test
  void tokenIsNotSentWithoutTls() {
    // The wildcard address is no loopback address. The socket is closed, so no attempt connects to it.
    Connection remote = new Connection(new Route(Endpoint.parse("node:1"), new InetSocketAddress(1)), new Socket());
    remote.close();
    ClientConfig.Builder config = ClientConfig.builder().credential(() -> "token");
    assertInvalid("without TLS", () -> remote.handshake(config.build(), false, ignored -> { }));
    assertThrows(java.net.SocketException.class, () -> remote.handshake(config.insecure(true).build(), false, ignored -> { }));
  }

  @Test
  void optionsAreChecked() {
    assertEquals(2, LockOptions.builder().ttl(Duration.ofNanos(1_000_001)).build().toSpec("a").ttlMillis());
    assertEquals(Clock.NEVER, LockOptions.builder().maxWait(Duration.ofSeconds(Long.MAX_VALUE)).build().toSpec("a").waitMillis());
    assertInvalid("must not be negative", () -> LockOptions.builder().maxWait(Duration.ofMillis(-1)));
    assertInvalid("cannot be combined", () -> LockOptions.builder().shared().permits(1, 2).build());
  }

  @Test
  void everyNameIsChecked() {
    String longest = "\uD83D\uDD12".repeat(128);
    assertEquals(List.of("a", longest), LockOptions.builder().and(longest).build().toSpec("a").names());
    assertInvalid("1 to 512 bytes of UTF-8, got 513", () -> LockOptions.DEFAULTS.toSpec(longest + "a"));
    assertInvalid("got 0", () -> LockOptions.DEFAULTS.toSpec(""));
    assertInvalid("surrogate", () -> LockOptions.DEFAULTS.toSpec("a\uD800"));
    assertInvalid("surrogate", () -> LockOptions.builder().or("a\uD800").build().toSpec("a"));
  }

  @Test
  void defaultLabelsYieldToTheUsersLabels() {
    assertEquals("mine", Labels.withDefaults(Map.of("pid", "mine")).get("pid"));
    assertTrue(Labels.withDefaults(Map.of()).containsKey("pid"));
    assertEquals(Set.of("a"), Labels.withDefaults(Map.of("a", "x".repeat(1023))).keySet());
  }
}
