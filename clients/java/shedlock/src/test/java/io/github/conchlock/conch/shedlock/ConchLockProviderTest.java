package io.github.conchlock.conch.shedlock;

import static java.time.Duration.ZERO;
import static java.time.Duration.ofDays;
import static java.time.Duration.ofHours;
import static java.time.Duration.ofSeconds;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.ConchException;
import io.github.conchlock.conch.Lease;
import io.github.conchlock.conch.LockOptions;
import io.github.conchlock.conch.TestNode;
import java.nio.file.Path;
import java.time.Clock;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ScheduledFuture;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.KeepAliveLockProvider;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** What this provider adds to the contract of {@link ContractTest}. */
@Timeout(300)
class ConchLockProviderTest {
  private static final Duration HOUR = ofHours(1);

  @TempDir
  private Path directory;
  private TestNode node;
  private Conch conch;
  private ConchLockProvider provider;

  @BeforeEach
  void start() throws Exception {
    node = TestNode.start(directory);
    conch = node.connect();
    provider = new ConchLockProvider(conch);
  }

  @AfterEach
  void stop() {
    ClockProvider.setClock(Clock.systemUTC());
    if (node != null) {
      conch.close();
      node.close();
    }
  }

  @Test
  void prefixAppliesToTheLockAndItsKey() throws Exception {
    ConchLockProvider prefixed = new ConchLockProvider(conch, "billing/");
    SimpleLock lock = lock(prefixed, "task", HOUR, HOUR).orElseThrow();
    assertEquals("billing/task", prefixed.lease("task").name());
    lock.unlock();
    assertTrue(conch.get("billing/task/shedlock-not-before").isPresent());
    assertTrue(lock(provider, "task", HOUR, ZERO).isPresent());
  }

  @Test
  void lockOutlastsAPausedHolderAndAClosedClient() {
    SimpleLock lock = lock(provider, "task", HOUR, ZERO).orElseThrow();
    assertTrue(provider.lease("task").remaining().compareTo(Duration.ofMinutes(50)) > 0);
    conch.close();
    assertFalse(isFree("task"));
    lock.unlock();
    assertTrue(isFree("task"));
  }

  @Test
  void taskRunsBesideALeaderOfTheSameName() throws Exception {
    Process leader = new ProcessBuilder(System.getenv("CONCH"), "elect", "task", "--ttl", "1h", "--value", "other process",
        "--endpoints", node.endpoint()).start();
    try {
      TestNode.await(() -> node.run("elections show task").output().contains("other process"));
      assertEquals("INVALID_ARGUMENT", assertThrows(ConchException.class, () -> conch.tryLock("task")).code());
      lock(provider, "task", HOUR, ZERO).orElseThrow().unlock();
    } finally {
      leader.destroyForcibly();
    }
  }

  @Test
  void failedExtensionAfterCloseKeepsTheLock() {
    SimpleLock lock = lock(provider, "task", HOUR, ZERO).orElseThrow();
    conch.close();
    assertEquals(Optional.empty(), lock.extend(HOUR, ZERO));
    assertFalse(isFree("task"));
  }

  @Test
  void onlyTheTaskGetsItsToken() {
    SimpleLock lock = lock(provider, "task", HOUR, ZERO).orElseThrow();
    assertTrue(provider.lease("task").token() > 0);
    CompletableFuture.runAsync(() -> assertThrows(IllegalStateException.class, () -> provider.lease("task"))).join();
    lock.unlock();
    assertThrows(IllegalStateException.class, () -> provider.lease("task"));
  }

  @Test
  void dailyTaskRunsAgainAfter23Hours() throws Exception {
    lock(provider, "daily", ofDays(2), ofHours(23)).orElseThrow().unlock();
    TestNode.await(() -> isFree("daily"));
    advanceClock(ofHours(23).minusMinutes(5));
    assertEquals(Optional.empty(), lock(new ConchLockProvider(conch), "daily", ofDays(2), ofHours(23)));
    advanceClock(ofHours(23));
    lock(new ConchLockProvider(conch), "daily", ofDays(2), ofHours(23)).orElseThrow().unlock();
  }

  @Test
  void operatorEndsLockAtLeastForByDeletingTheKey() throws Exception {
    lock(provider, "task", HOUR, ZERO).orElseThrow().extend(HOUR, HOUR).orElseThrow().unlock();
    assertEquals(Optional.empty(), lock(provider, "task", HOUR, ZERO));
    node.succeed("kv del task/shedlock-not-before");
    lock(provider, "task", HOUR, ZERO).orElseThrow().unlock();
  }

  @Test
  void extensionReplacesLockAtLeastFor() {
    lock(provider, "task", HOUR, ZERO).orElseThrow().extend(HOUR, HOUR).orElseThrow().extend(HOUR, ZERO).orElseThrow().unlock();
    lock(provider, "task", HOUR, ZERO).orElseThrow().unlock();
  }

  /** The options are those of a holder that ignores the provider's key. */
  @Test
  void providersOfBothVersionsExcludeEachOther() {
    LockOptions released = LockOptions.builder().ttl(HOUR).atMost(HOUR).atLeast(HOUR).outliveClient().build();
    Lease old = conch.tryLock("old", released).orElseThrow();
    assertEquals(Optional.empty(), lock(provider, "old", HOUR, ZERO), "while the old provider's task runs");
    old.close();
    assertEquals(Optional.empty(), lock(provider, "old", HOUR, ZERO), "during the old provider's lockAtLeastFor");
    SimpleLock lock = lock(provider, "new", HOUR, HOUR).orElseThrow();
    assertEquals(Optional.empty(), conch.tryLock("new", released), "while the new provider's task runs");
    lock.unlock();
    assertEquals(Optional.empty(), conch.tryLock("new", released), "right after the new provider's task");
  }

  @Test
  void keepAliveProviderExtendsTheSameLease() throws Exception {
    ScheduledThreadPoolExecutor hurried = new ScheduledThreadPoolExecutor(1) {
      @Override
      public ScheduledFuture<?> scheduleAtFixedRate(Runnable extension, long delay, long period, TimeUnit unit) {
        return super.scheduleAtFixedRate(extension, delay / 100, period / 100, unit);
      }
    };
    SimpleLock lock = lock(new KeepAliveLockProvider(provider, hurried), "task", ofSeconds(30), ZERO).orElseThrow();
    Lease lease = provider.lease("task");
    long firstEnd = System.nanoTime() + ofSeconds(30).toNanos();
    TestNode.await(() -> System.nanoTime() + lease.remaining().toNanos() - firstEnd > ofSeconds(1).toNanos());
    assertSame(lease, provider.lease("task"));
    lock.unlock();
    hurried.shutdown();
    assertTrue(isFree("task"));
  }

  @Test
  void brokenLockCannotBeExtended() throws Exception {
    SimpleLock lock = lock(provider, "task", HOUR, ZERO).orElseThrow();
    Lease lease = provider.lease("task");
    node.succeed("locks break task --reason test --token " + lease.token());
    lease.onLost().get();
    assertEquals(Optional.empty(), lock.extend(HOUR, ZERO));
    assertFalse(isFree("task"), "the lock has passed on, although its task may still be running");
  }

  @Test
  void killedHolderIsReplacedWithinItsTtl() throws Exception {
    Process holder = HolderProcess.start(node, "task", HOUR, ofSeconds(10));
    assertEquals(Optional.empty(), lock(provider, "task", HOUR, ZERO));
    holder.destroyForcibly().waitFor();
    Duration waited = timeUntilAcquired("task");
    System.out.println("the killed holder was replaced after " + waited);
    assertTrue(waited.compareTo(ofSeconds(20)) < 0, "replaced after " + waited + ", want less than 20 s");
  }

  /** If the client renewed its session as usual, the lock would last for 9 s after the renewal at 6 s. */
  @Test
  void holderThatIsKilledLateKeepsItsLockUntilLockAtMostFor() throws Exception {
    Process holder = HolderProcess.start(node, "task", ofSeconds(9), ofHours(24));
    CompletableFuture.delayedExecutor(7, TimeUnit.SECONDS).execute(holder::destroyForcibly);
    Duration waited = timeUntilAcquired("task");
    assertTrue(waited.compareTo(ofSeconds(8)) > 0, "replaced after " + waited + ", want 9 s");
    assertTrue(waited.compareTo(ofSeconds(14)) < 0, "replaced after " + waited + ", want 9 s");
  }

  @Test
  void liveHolderOutlastsItsTtlButNotLockAtMostFor() throws Exception {
    lock(new ConchLockProvider(conch, ofSeconds(2)), "task", ofSeconds(5), ZERO).orElseThrow();
    Duration waited = timeUntilAcquired("task");
    assertTrue(waited.compareTo(ofSeconds(4)) > 0, "replaced after " + waited + ", want 5 s");
  }

  @Test
  void interruptedThreadLocksAndKeepsItsFlag() {
    Thread.currentThread().interrupt();
    lock(provider, "task", HOUR, HOUR).orElseThrow().unlock();
    assertTrue(Thread.interrupted());
  }

  @Test
  void outageIsALockException() {
    SimpleLock lock = lock(provider, "task", HOUR, ZERO).orElseThrow();
    node.close();
    assertEquals("UNAVAILABLE", codeOf(assertThrows(LockException.class, () -> lock.extend(ofHours(2), ZERO))));
    assertEquals("UNAVAILABLE", codeOf(assertThrows(LockException.class, () -> lock(provider, "other", HOUR, ZERO))));
  }

  @Test
  void invalidSettingsFailWithARemedy() throws Exception {
    Exception shortTtl = assertThrows(IllegalArgumentException.class, () -> new ConchLockProvider(conch, Duration.ofMillis(499)));
    assertEquals("the TTL must be between 500 ms and 24 hours, got PT0.499S", shortTtl.getMessage());
    node.succeed("kv put task/shedlock-not-before tomorrow");
    String message = assertThrows(LockException.class, () -> lock(provider, "task", HOUR, ZERO)).getMessage();
    assertTrue(message.contains("task/shedlock-not-before must contain a time"), message);
  }

  @Test
  void clientRoleUnderAPrefixNeedsNoOtherGrant() throws Exception {
    enableAuthentication();
    node.succeed("auth grant add client ann --under team");
    try (Conch ann = connectAsAnn()) {
      ConchLockProvider own = new ConchLockProvider(ann);
      lock(own, "team/daily", ofDays(1), ofHours(23)).orElseThrow().unlock();
      assertTrue(ann.get("team/daily/shedlock-not-before").isPresent());
      assertEquals("PERMISSION_DENIED", codeOf(assertThrows(LockException.class, () -> lock(own, "other/daily", HOUR, ZERO))));
    }
  }

  @Test
  void roleWithoutKeysUsesTheMinimumHoldTimeOfTheLock() throws Exception {
    grantCustomRole("acquire locks under team");
    assertUsesMinimumHoldTime("PERMISSION_DENIED");
  }

  @Test
  void roleThatOnlyReadsKeysUsesTheMinimumHoldTimeOfTheLock() throws Exception {
    grantCustomRole("acquire locks under team", "observe elections under team", "read keys under team");
    assertUsesMinimumHoldTime("PERMISSION_DENIED");
  }

  @Test
  void customRoleOfTheReadmeStoresTheKey() throws Exception {
    grantCustomRole("acquire locks under team", "observe elections under team", "read keys under team", "write keys under team");
    try (Conch ann = connectAsAnn()) {
      lock(new ConchLockProvider(ann), "team/daily", ofDays(1), ofHours(23)).orElseThrow().unlock();
      assertTrue(ann.get("team/daily/shedlock-not-before").isPresent());
    }
  }

  @Test
  void fullKeyQuotaUsesTheMinimumHoldTimeOfTheLock() throws Exception {
    enableAuthentication();
    node.succeed("auth grant add client ann --under team");
    node.succeed("auth quota set team/ --keys 1");
    node.succeed("kv put team/first value");
    assertUsesMinimumHoldTime("LIMIT_REACHED");
  }

  @Test
  void keyIsDeletedWhenLockAtLeastForIsOver() throws Exception {
    SimpleLock lock = lock(provider, "task", HOUR, Duration.ofMillis(100)).orElseThrow();
    assertTrue(conch.get("task/shedlock-not-before").isPresent(), "whether the key exists while the task runs");
    lock.unlock();
    TestNode.await(() -> conch.get("task/shedlock-not-before").isEmpty());
  }

  @Test
  void cellsHaveSeparateLocks() throws Exception {
    TestNode.await(() -> node.run("cells create second --quota 16MiB").exitCode() == 0);
    lock(provider, "daily", ofDays(1), ofHours(23)).orElseThrow();
    try (Conch second = connect("CONCH_CELL", "second")) {
      lock(new ConchLockProvider(second), "daily", ofDays(1), ofHours(23)).orElseThrow().unlock();
    }
    node.succeed("kv get daily/shedlock-not-before --cell second");
  }

  @Test
  void thousandNamesRunOnceEach() {
    List<SimpleLock> locks = IntStream.range(0, 1000).parallel()
        .mapToObj(i -> lock(provider, "task" + i, ofDays(1), ofHours(23)).orElseThrow()).toList();
    locks.parallelStream().forEach(SimpleLock::unlock);
    assertEquals(0, IntStream.range(0, 1000).filter(i -> lock(provider, "task" + i, ofDays(1), ofHours(23)).isPresent()).count());
  }

  private static Optional<SimpleLock> lock(LockProvider provider, String name, Duration atMost, Duration atLeast) {
    return provider.lock(new LockConfiguration(ClockProvider.now(), name, atMost, atLeast));
  }

  private static void advanceClock(Duration offset) {
    ClockProvider.setClock(Clock.offset(Clock.systemUTC(), offset));
  }

  private static String codeOf(LockException error) {
    return ((ConchException) error.getCause()).code();
  }

  private Duration timeUntilAcquired(String name) throws Exception {
    long start = System.nanoTime();
    TestNode.await(() -> lock(provider, name, HOUR, ZERO).isPresent());
    return Duration.ofNanos(System.nanoTime() - start);
  }

  private boolean isFree(String name) {
    try (Conch other = node.connect()) {
      return other.tryLock(name).isPresent();
    }
  }

  private void enableAuthentication() throws Exception {
    node.succeed("auth enable --out admin.token");
    node.environment.put("CONCH_CREDENTIAL_FILE", directory.resolve("admin.token").toString());
  }

  private void grantCustomRole(String... rules) throws Exception {
    enableAuthentication();
    ProcessBuilder createRole = new ProcessBuilder(System.getenv("CONCH"), "auth", "role", "set", "locker");
    createRole.command().addAll(List.of(rules));
    createRole.environment().putAll(node.environment);
    assertEquals(0, createRole.start().waitFor(), "exit code of auth role set");
    node.succeed("auth grant add locker ann");
  }

  /** Checks the provider of the identity ann, whose key the cluster rejects with the code. */
  private void assertUsesMinimumHoldTime(String code) throws Exception {
    try (Conch ann = connectAsAnn()) {
      ConchLockProvider own = new ConchLockProvider(ann);
      lock(own, "team/hourly", HOUR, HOUR).orElseThrow().extend(HOUR, HOUR).orElseThrow().unlock();
      assertEquals(code, codeOf(assertThrows(LockException.class, () -> lock(own, "team/daily", ofDays(1), ofHours(23)))));
      lock(own, "team/daily", HOUR, ofSeconds(6)).orElseThrow().unlock(); // The rejected attempt has left the lock free.
      TestNode.await(() -> lock(own, "team/daily", HOUR, ZERO).isPresent());
      assertEquals(Optional.empty(), lock(own, "team/hourly", HOUR, HOUR), "the hourly task after more than 5 s");
    }
  }

  private Conch connectAsAnn() throws Exception {
    node.succeed("auth credential create ann --out ann.token");
    return connect("CONCH_CREDENTIAL_FILE", directory.resolve("ann.token").toString());
  }

  private Conch connect(String variable, String value) {
    node.environment.put(variable, value);
    return node.connect();
  }
}
