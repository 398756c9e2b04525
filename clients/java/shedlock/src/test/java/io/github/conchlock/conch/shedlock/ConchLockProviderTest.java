package io.github.conchlock.conch.shedlock;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.TestNode;
import java.nio.file.Path;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.test.support.AbstractLockProviderIntegrationTest;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** ShedLock's contract suite, and what this provider adds. */
@Timeout(300)
class ConchLockProviderTest extends AbstractLockProviderIntegrationTest {
  private static final Duration HOUR = Duration.ofHours(1);

  private TestNode node;
  private Conch conch;
  private ConchLockProvider provider;

  @BeforeEach
  void start(@TempDir Path directory) throws Exception {
    node = TestNode.start(directory);
    conch = node.connect();
    provider = new ConchLockProvider(conch);
  }

  @AfterEach
  void stop() {
    if (node != null) {
      conch.close();
      node.close();
    }
  }

  @Override
  protected LockProvider getLockProvider() {
    return provider;
  }

  @Override
  protected void assertUnlocked(String name) {
    assertTrue(isFree(name));
  }

  @Override
  protected void assertLocked(String name) {
    assertFalse(isFree(name));
  }

  /** The suite's default of 50 ms can be over before the grant arrives. */
  @Test
  @Override
  public void shouldTimeout() throws InterruptedException {
    doTestTimeout(Duration.ofSeconds(2));
  }

  /** The minimum hold time counts from the grant, and not from the call. */
  @Test
  @Override
  public void shouldLockAtLeastFor() throws InterruptedException {
    doTestShouldLockAtLeastFor(2_000);
  }

  @Test
  void lockOutlastsAPausedHolderAndAClosedClient() {
    SimpleLock lock = provider.lock(lockConfig("task", HOUR, Duration.ZERO)).orElseThrow();
    assertTrue(provider.lease("task").remaining().compareTo(Duration.ofMinutes(50)) > 0);
    conch.close();
    assertLocked("task");
    lock.unlock();
    assertUnlocked("task");
  }

  @Test
  void onlyTheTaskGetsItsToken() {
    SimpleLock lock = provider.lock(lockConfig("task")).orElseThrow();
    assertTrue(provider.lease("task").token() > 0);
    CompletableFuture.runAsync(() -> assertThrows(IllegalStateException.class, () -> provider.lease("task"))).join();
    lock.unlock();
    assertThrows(IllegalStateException.class, () -> provider.lease("task"));
  }

  @Test
  void durationsBeyondTheLimitsFailWithARemedy() {
    Duration day = Duration.ofDays(1);
    provider.lock(lockConfig("task", day, HOUR)).orElseThrow().unlock();
    Executable longAtLeast = () -> provider.lock(lockConfig("task", day, HOUR.plusMillis(1)));
    assertTrue(assertThrows(IllegalArgumentException.class, longAtLeast).getMessage().contains("Conch.once"));
    Executable longAtMost = () -> provider.lock(lockConfig("task", day.plusMillis(1), HOUR));
    assertTrue(assertThrows(IllegalArgumentException.class, longAtMost).getMessage().contains("Conch.withLock"));
  }

  private boolean isFree(String name) {
    try (Conch other = node.connect()) {
      return other.tryLock(name).isPresent();
    }
  }
}
