package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.logging.Level;
import org.junit.jupiter.api.Test;

/** A lock and an election of the same name. */
class NameConflictTest extends ClusterFixture {
  private static void disown(Lease lease) {
    NameConflicts.removeHeld(lease.token()); // The lease now counts as that of another process.
  }

  private CompletableFuture<Level> expectMessage(String text) {
    CompletableFuture<Level> level = new CompletableFuture<>();
    onMessage(message -> message.startsWith(name + ": " + text), record -> level.complete(record.getLevel()));
    return level;
  }

  @Test
  void lockFailsOnlyBesideTheLeaderOfAnotherProcess() throws Exception {
    Leadership leader = other.elect(name, "");
    assertEquals(name, conch.callWithLock(name, LONG_TTL, Lease::name));
    disown(leader);
    ConchException error = assertThrows(ConchException.class, () -> conch.withLock(name, LONG_TTL, lease -> fail("the work has started")));
    assertEquals("INVALID_ARGUMENT", error.code());
    assertTrue(error.getMessage().contains("rename the lock"), error.getMessage());
    assertCode("INVALID_ARGUMENT", () -> conch.tryLock(name));
    leader.close();
    assertTrue(isFree(name));
  }

  @Test
  void jobOnlyWarns() throws Exception {
    disown(other.elect(name, ""));
    CompletableFuture<Level> level = expectMessage("an election of that name has a leader");
    assertTrue(conch.once(name, Schedule.every(Duration.ofDays(366)), (lease, run) -> { }).ran());
    assertEquals(Level.WARNING, level.get());
  }

  @Test
  void candidateOnlyWarns() throws Exception {
    disown(other.lock(name, LONG_TTL));
    CompletableFuture<Level> level = expectMessage("a lock of that name is held");
    assertTrue(conch.elect(name, "").isHeld());
    assertEquals(Level.WARNING, level.get());
  }
}
