package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.stream.Stream;

/** A process of conch serve, and the conch command for it. Without the binary in the variable CONCH, the test is skipped. */
public final class TestNode implements AutoCloseable {
  private static final Duration TIMEOUT = Duration.ofMinutes(1);
  private static final int MAX_STARTS = 5;

  /** The client port on 127.0.0.1. */
  public final int port;
  /** The variables with which {@link #run} reaches the node. */
  public final Map<String, String> environment;
  private final Path directory;
  private final Process process;

  /** How a command has ended, with its standard output and standard error. */
  public record Outcome(int exitCode, String output) {}

  private TestNode(Path directory, Map<String, String> clientEnvironment, String flags) throws IOException {
    this.directory = directory;
    port = freePort();
    environment = new HashMap<>(clientEnvironment);
    environment.put("CONCH_ENDPOINTS", endpoint());
    String serve = "serve --data-dir data" + port + " --listen-client " + endpoint() + " --listen-peer 127.0.0.1:" + freePort();
    process = command(directory, Map.of(), serve + " " + flags).redirectOutput(directory.resolve("node.log").toFile()).start();
  }

  /** Starts a node with default settings. */
  public static TestNode start(Path directory) throws Exception {
    return start(directory, Map.of(), "");
  }

  /** Starts a node, and waits until it has enabled its features. */
  public static TestNode start(Path directory, Map<String, String> clientEnvironment, String flags) throws Exception {
    String cellAtLevel5 = "(?s).*\"node\":\"[^\"]*\",\"level\":([5-9]|\\d\\d).*"; // Each node has a field "level" too.
    for (int i = 0; i < MAX_STARTS; i++) { // Another process may take a port first.
      TestNode node = new TestNode(directory, clientEnvironment, flags);
      try {
        await(() -> !node.process.isAlive() || node.run("status -o json").output().matches(cellAtLevel5));
      } catch (Exception | AssertionError e) {
        node.close();
        throw e;
      }
      if (node.process.isAlive()) {
        return node;
      }
    }
    throw new AssertionError("the node does not start: " + Files.readString(directory.resolve("node.log")));
  }

  /** Waits for a condition, and fails after a minute. */
  public static void await(Callable<Boolean> condition) throws Exception {
    long deadline = System.nanoTime() + TIMEOUT.toNanos();
    while (!condition.call()) {
      assertTrue(System.nanoTime() - deadline < 0, "the condition is still false after " + TIMEOUT);
      Thread.sleep(10);
    }
  }

  /** Runs the conch command, whose arguments are separated by spaces. */
  public static Outcome run(Path directory, Map<String, String> environment, String arguments) throws Exception {
    Process command = command(directory, environment, arguments).start();
    String output = new String(command.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
    return new Outcome(command.waitFor(), output);
  }

  /** Runs the conch command against this node. */
  public Outcome run(String arguments) throws Exception {
    return run(directory, environment, arguments);
  }

  /** Runs a conch command that must succeed, and returns its output. */
  public String succeed(String arguments) throws Exception {
    Outcome outcome = run(arguments);
    assertEquals(0, outcome.exitCode(), outcome.output());
    return outcome.output();
  }

  /** Returns the client address. */
  public String endpoint() {
    return "127.0.0.1:" + port;
  }

  /** Returns a new client. */
  public Conch connect() {
    return Conch.create(ClientConfig.fromEnvironment(environment).build());
  }

  @Override
  public void close() {
    process.destroyForcibly().onExit().join();
  }

  static int freePort() throws IOException {
    try (ServerSocket socket = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
      return socket.getLocalPort();
    }
  }

  private static ProcessBuilder command(Path directory, Map<String, String> environment, String arguments) {
    String binary = System.getenv("CONCH");
    org.junit.jupiter.api.Assumptions.assumeTrue(binary != null, "set CONCH to the absolute path of the conch binary");
    ProcessBuilder builder = new ProcessBuilder(Stream.concat(Stream.of(binary), Stream.of(arguments.split(" "))).toList());
    builder.environment().keySet().removeIf(name -> name.startsWith("CONCH"));
    builder.environment().putAll(environment);
    return builder.directory(directory.toFile()).redirectErrorStream(true);
  }
}
