package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Optional;
import org.junit.jupiter.api.Test;

/** The conditional deletion of a key. */
class KeyDeletionTest extends ClusterFixture {
  @Test
  void keyIsDeletedOnlyIfItHasTheExpectedValue() throws Exception {
    conch.withLock(name, lease -> lease.put(name, "new"));
    conch.deleteIfEquals(name, "old");
    assertEquals(Optional.of("new"), conch.get(name));
    conch.deleteIfEquals(name, "new");
    assertEquals(Optional.empty(), conch.get(name));
  }
}
