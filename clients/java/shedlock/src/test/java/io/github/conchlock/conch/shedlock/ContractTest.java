package io.github.conchlock.conch.shedlock;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.conchlock.conch.Conch;
import io.github.conchlock.conch.Lease;
import io.github.conchlock.conch.TestNode;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.test.support.AbstractExtensibleLockProviderIntegrationTest;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** ShedLock's own test suite for providers. */
@Timeout(300)
class ContractTest extends AbstractExtensibleLockProviderIntegrationTest {
  private static TestNode node;
  private static Conch conch;

  @BeforeAll
  static void start(@TempDir Path directory) throws Exception {
    node = TestNode.start(directory);
    conch = node.connect();
  }

  @AfterAll
  static void stop() {
    if (node != null) {
      conch.close();
      node.close();
    }
  }

  @Override
  protected ExtensibleLockProvider getLockProvider() {
    return new ConchLockProvider(conch);
  }

  @Override
  protected void assertUnlocked(String name) {
    assertTrue(isFree(name), name + " is held");
  }

  @Override
  protected void assertLocked(String name) {
    assertFalse(isFree(name), name + " is free");
  }

  /** The suite's default of 50 ms can be over before the grant arrives. */
  @Test
  @Override
  public void shouldTimeout() throws InterruptedException {
    doTestTimeout(Duration.ofSeconds(2));
  }

  /** The lock's own minimum hold time counts from the grant, and not from the call. */
  @Test
  @Override
  public void shouldLockAtLeastFor() throws InterruptedException {
    doTestShouldLockAtLeastFor(2_000);
  }

  private boolean isFree(String name) {
    if (new NotBefore(conch, name).isPending()) {
      return false;
    }
    Optional<Lease> lease = conch.tryLock(name);
    lease.ifPresent(Lease::close);
    return lease.isPresent();
  }
}
