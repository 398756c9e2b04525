package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.Optional;
import org.junit.jupiter.api.Test;

/** The ends of a lease other than close: {@link Lease#expireAfter} and {@link Lease#cancel}. */
class ExpiryTest extends ClusterFixture {
  @Test
  void expiryFreesTheLockAfterTheLockDelayAndBeforeItsTtl() throws Exception {
    Lease lease = conch.lock(name, LONG_TTL);
    long startedAt = Clock.now();
    lease.expireAfter(Duration.ofMillis(1));
    other.lock(name).close();
    long waitedMillis = Clock.now() - startedAt;
    assertTrue(waitedMillis >= ClaimSpec.DEFAULT_LOCK_DELAY_MILLIS, "the holder had " + waitedMillis + " ms to stop");
    assertEquals("CLAIM_EXPIRED", assertThrows(LockLostException.class, () -> lease.expireAfter(HOUR)).code());
  }

  @Test
  void leaseIsSafeUntilItsExpiry() throws Exception {
    try (Lease lease = conch.lock(name, LONG_TTL)) {
      lease.expireAfter(Duration.ofMinutes(1));
      assertTrue(lease.remaining().toSeconds() <= 60, "remaining: " + lease.remaining());
      lease.expireAfter(Duration.ofMinutes(59));
      assertTrue(lease.remaining().toMinutes() >= 57, "remaining: " + lease.remaining());
    }
  }

  @Test
  void cancelEndsTheMinimumHoldTime() throws Exception {
    Lease lease = conch.lock(name, LockOptions.builder().ttl(HOUR).atLeast(HOUR).build());
    lease.cancel();
    assertThrows(LockLostException.class, lease::check);
    other.tryLock(name).orElseThrow().close();
  }

  @Test
  void expiryStartsTheLockDelay() throws Exception {
    Lease lease = conch.lock(name, LockOptions.builder().ttl(HOUR).lockDelay(HOUR).build());
    lease.expireAfter(Duration.ZERO);
    lease.claim.finished.get();
    assertEquals(Optional.empty(), other.tryLock(name));
  }
}
