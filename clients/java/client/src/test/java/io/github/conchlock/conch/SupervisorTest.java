package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.internal.api.ByteString;
import java.io.BufferedReader;
import java.io.IOException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.Channels;
import java.nio.channels.ServerSocketChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The client tells conch supervise about its sessions, and no state of the supervisor harms the program. */
class SupervisorTest extends ClusterFixture {
  private static final ByteString NONCE = ByteString.copyFrom(new byte[16]);
  private static final String NONCE_TEXT = " " + "0".repeat(32);

  private String path;
  private ServerSocketChannel listener;

  /** Releases one lock, takes two more, and dies. It prints the sessions of the locks that a supervisor may end. */
  static final class Application {
    public static void main(String[] arguments) throws InterruptedException {
      Conch client = Conch.create(ClientConfig.builder().endpoints(arguments[0]).build());
      try (Lease released = client.lock(arguments[1], LockOptions.builder().ttl(HOUR).build())) {
        System.out.println(released.claim.session.id);
      }
      client.lock(arguments[1] + "/outliving", LockOptions.builder().ttl(HOUR).outliveClient().build());
      System.out.println(client.lock(arguments[1], LockOptions.builder().ttl(HOUR).build()).claim.session.id);
      Runtime.getRuntime().halt(0);
    }
  }

  @BeforeEach
  void listen(@TempDir Path directory) throws IOException {
    path = directory.resolve("s").toString();
    listener = ServerSocketChannel.open(StandardProtocolFamily.UNIX).bind(UnixDomainSocketAddress.of(path));
  }

  @AfterEach
  void stopListening() throws IOException {
    listener.close();
  }

  private BufferedReader accept() throws IOException {
    return new BufferedReader(Channels.newReader(listener.accept(), StandardCharsets.US_ASCII));
  }

  @Test
  void sessionIsListedUntilItsCloseUnlessItOutlivesTheClient() throws Exception {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    ProcessBuilder command = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
        Application.class.getName(), node.endpoint(), name);
    command.environment().put("CONCH_SUPERVISOR", path);
    List<String> sessions = command.start().inputReader().readAllLines();
    try (BufferedReader lines = accept()) {
      assertEquals(List.of("+" + sessions.get(0), "-" + sessions.get(0), "+" + sessions.get(1)),
          lines.lines().map(line -> line.replaceFirst(" [0-9a-f]{32}$", "")).toList());
    }
  }

  @Test
  void interruptedVirtualThreadKeepsTheConnectionAndItsInterrupt() throws Exception {
    Supervisor supervisor = new Supervisor(path);
    boolean[] isInterrupted = new boolean[1];
    Thread.startVirtualThread(() -> {
      Thread.currentThread().interrupt();
      supervisor.connect();
      supervisor.add(1, NONCE);
      isInterrupted[0] = Thread.interrupted();
    }).join();
    assertTrue(isInterrupted[0], "the interrupt was cleared");
    supervisor.add(2, NONCE);
    try (BufferedReader lines = accept()) {
      assertEquals("+1" + NONCE_TEXT, lines.readLine());
      assertEquals("+2" + NONCE_TEXT, lines.readLine());
    }
  }

  @Test
  void linesThatDoNotFitAreSentLaterInOrder() throws Exception {
    int count = 5_000;
    Supervisor supervisor = new Supervisor(path);
    supervisor.connect();
    for (int session = 0; session < count; session++) {
      supervisor.add(session, NONCE);
    }
    try (BufferedReader lines = accept()) {
      for (int session = 0; session < count; session++) {
        supervisor.flush();
        assertEquals("+" + session + NONCE_TEXT, lines.readLine());
      }
    }
  }

  @Test
  void deadOrMissingSupervisorIsIgnored() throws Exception {
    Supervisor dead = new Supervisor(path);
    dead.connect();
    accept().close();
    for (Supervisor supervisor : List.of(dead, new Supervisor(path + "-missing"), new Supervisor("/" + "x".repeat(200)))) {
      supervisor.connect();
      supervisor.add(1, NONCE);
      supervisor.remove(1);
      supervisor.flush();
    }
  }
}
