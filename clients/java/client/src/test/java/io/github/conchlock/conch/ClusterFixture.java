package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.conchlock.conch.internal.api.BreakLockRequest;
import io.github.conchlock.conch.internal.api.ListLocksRequest;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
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

  static Response ask(Request.Builder request) throws InterruptedException {
    Core core = Core.start(ClientConfig.builder().endpoints(node.endpoint()).build());
    try {
      return core.read(request);
    } finally {
      core.close();
    }
  }

  static void awaitWaiters(String lock, int count) throws Exception {
    TestNode.await(() -> count == countWaiters(lock));
  }

  static int countWaiters(String lock) throws InterruptedException {
    Request.Builder list = Request.newBuilder().setListLocks(ListLocksRequest.newBuilder().setPrefix(lock));
    return ask(list).getListLocks().getLocksList().stream().filter(info -> info.getName().equals(lock))
        .mapToInt(info -> info.getWaiterCount()).sum();
  }

  static void breakLock(Lease lease) throws InterruptedException {
    ask(Request.newBuilder().setBreakLock(BreakLockRequest.newBuilder().setName(lease.name()).setToken(lease.token()).setReason("test")));
  }

  /** Waits until the thread is interrupted. */
  static void block() throws InterruptedException {
    new CountDownLatch(1).await();
  }
}
