package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Predicate;
import java.util.logging.Filter;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** Gives each test a client behind a relay, a second client, and a name of its own. The tests of a class share one node. */
@Timeout(120)
abstract class ClusterFixture {
  static final Duration HOUR = Duration.ofHours(1);
  static final LockOptions LONG_TTL = LockOptions.builder().ttl(HOUR).build();
  private static final AtomicInteger LAST_TEST = new AtomicInteger();
  static TestNode node;

  final String name = "test" + LAST_TEST.incrementAndGet();
  Relay relay;
  Conch conch;
  Conch other;
  private final Logger logger = Logger.getLogger(Core.LOG.getName());

  /** A function on a thread of its own. */
  record Background<T>(Thread thread, FutureTask<T> task) {
    T get() throws Exception {
      return task.get();
    }

    <E extends Throwable> E failure(Class<E> type) {
      return assertInstanceOf(type, assertThrows(ExecutionException.class, task::get).getCause());
    }
  }

  @BeforeAll
  static void startNode(@TempDir Path directory) throws Exception {
    node = TestNode.start(directory);
  }

  @AfterAll
  static void stopNode() {
    if (node != null) {
      node.close();
    }
  }

  @BeforeEach
  void connect() throws IOException {
    relay = new Relay(node);
    conch = Conch.create(ClientConfig.builder().endpoints(relay.endpoint()).build());
    other = node.connect();
  }

  @AfterEach
  void disconnect() throws IOException {
    Thread.interrupted();
    logger.setFilter(null);
    synchronized (conch.core) { // Otherwise close would wait out lock delays of up to an hour.
      List.copyOf(conch.core.claims).stream().filter(Claim::awaitsDelayedRelease).forEach(Claim::release);
    }
    conch.close();
    other.close();
    relay.close();
  }

  static <T> Background<T> start(Callable<T> function) {
    FutureTask<T> task = new FutureTask<>(function);
    Thread thread = Workers.newDaemon("test", task);
    thread.start();
    return new Background<>(thread, task);
  }

  static void assertCode(String code, Executable call) {
    ConchException error = assertThrows(ConchException.class, call);
    assertEquals(code, error.code(), error.getMessage());
  }

  /** Calls the action for each log message of the client whose text matches. */
  void onMessage(Predicate<String> matches, Filter action) {
    var formatter = new java.util.logging.SimpleFormatter();
    logger.setFilter(record -> !matches.test(formatter.formatMessage(record)) || action.isLoggable(record));
  }

  boolean isFree(String lock) {
    Optional<Lease> lease = other.tryLock(lock);
    lease.ifPresent(Lease::close);
    return lease.isPresent();
  }

  static void awaitWaiters(String lock, int count) throws Exception {
    TestNode.await(() -> count == countWaiters(lock));
  }

  static long countWaiters(String lock) {
    Map<?, ?> list = callHttp("GET", "/locks?prefix=" + URLEncoder.encode(lock, StandardCharsets.UTF_8));
    List<?> locks = (List<?>) Objects.requireNonNullElse(list.get("locks"), List.of());
    return locks.stream().map(info -> (Map<?, ?>) info).filter(info -> info.get("name").equals(lock))
        .mapToLong(info -> (Long) Objects.requireNonNullElse(info.get("waiterCount"), 0L)).sum();
  }

  static void breakLock(Lease lease) {
    callHttp("POST", "/locks/" + URLEncoder.encode(lease.name(), StandardCharsets.UTF_8) + "/break?reason=test&token=" + lease.token());
  }

  /** Uses the node's HTTP API, for the operations that the client lacks. */
  static Map<?, ?> callHttp(String method, String path) {
    try {
      HttpURLConnection http = (HttpURLConnection) URI.create("http://" + node.endpoint() + path).toURL().openConnection(Proxy.NO_PROXY);
      http.setRequestMethod(method);
      http.setRequestProperty("Accept", "application/json");
      try (InputStream body = http.getInputStream()) {
        return Json.parseObject(new String(body.readAllBytes(), StandardCharsets.UTF_8));
      }
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  /** Waits until the thread is interrupted. */
  static void block() throws InterruptedException {
    new CountDownLatch(1).await();
  }
}
