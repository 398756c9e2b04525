package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.Field;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;

/** What a client keeps of calls that have ended. */
class RetentionTest extends ClusterFixture {
  private static final int ROUNDS = 100;

  /** Counts the client's objects, the elements of their collections, and the callbacks of their futures. */
  private static int countReachable(Object object, Set<Object> seen) throws IllegalAccessException {
    if (object == null || !seen.add(object)) {
      return 0;
    }
    List<Object> children = new ArrayList<>();
    if (object instanceof CompletableFuture<?> future) {
      return 1 + future.getNumberOfDependents();
    } else if (object instanceof Collection<?> collection) {
      children.addAll(collection);
    } else if (object instanceof Map<?, ?> map) {
      children.addAll(map.keySet());
      children.addAll(map.values());
    } else if (object.getClass().getPackage() == Core.class.getPackage() && !(object instanceof Connection)) {
      for (Field field : object.getClass().getDeclaredFields()) {
        field.setAccessible(true);
        children.add(field.getType().isPrimitive() ? null : field.get(object));
      }
    }
    int count = 1;
    for (Object child : children) {
      count += countReachable(child, seen);
    }
    return count;
  }

  private static int countRetained(Core core) throws IllegalAccessException {
    synchronized (core) {
      return countReachable(core, Collections.newSetFromMap(new IdentityHashMap<>()));
    }
  }

  /** Makes each kind of call with a new name, TTL and options, and returns the token of one lock. */
  private long runRound(Lease outer, int round) throws Exception {
    String lock = name + "/" + round;
    Duration ttl = HOUR.plusMillis(round);
    LockOptions.Builder options = LockOptions.builder().ttl(ttl).maxWait(ttl).label("round", "" + round).under(outer);
    assertTrue(conch.tryLock(name + "held", options.build()).isEmpty());
    conch.lead(lock + "/election", "", ElectionOptions.builder().ttl(ttl).priority(round).build(), leader -> leader.setValue(lock));
    conch.watch(lock, value -> { }).close();
    outer.put(name, lock);
    FencedLock shared = conch.newLock(lock, LockOptions.builder().ttl(ttl).permits(1, round + 1).build());
    shared.lock();
    shared.unlock();
    return conch.callWithLock(lock, options.atMost(ttl).lockDelay(Duration.ofMillis(round)).build(), Lease::token);
  }

  @Test
  void endedCallsLeaveNothingBehind() throws Exception {
    other.lock(name + "held", LONG_TTL);
    conch.withLock(name, LONG_TTL, outer -> {
      Core core = outer.claim.core;
      runRound(outer, 0);
      int before = countRetained(core);
      for (int round = 1; round <= ROUNDS; round++) {
        long token = runRound(outer, round);
        TestNode.await(() -> !NameConflicts.isOwn(token));
      }
      int after = countRetained(core);
      assertTrue(after < before + ROUNDS / 2, "the client has " + after + " objects after " + ROUNDS + " rounds, and had " + before);
    });
  }

  @Test
  void closedClientLeavesNoThread() throws Exception {
    conch.withLock(name, lease -> { });
    conch.close();
    other.close();
    TestNode.await(() -> Thread.getAllStackTraces().keySet().stream().noneMatch(thread -> thread.getName().startsWith("conch-")));
  }

  @Test
  void callbackDoesNotSeeTheContextOfAnotherCaller() throws Exception {
    InheritableThreadLocal<String> request = new InheritableThreadLocal<>();
    request.set("first request");
    Lease lease = conch.lock(name, LONG_TTL);
    CompletableFuture<String> seen = lease.onLost().thenApply(loss -> request.get());
    breakLock(lease);
    TestNode.await(seen::isDone);
    assertNull(seen.get());
  }

  @Test
  void lossAfterAPauseNamesThePause() throws Exception {
    Lease lease = conch.lock(name, LockOptions.builder().ttl(Duration.ofSeconds(1)).build());
    synchronized (lease.claim.core) { // This stops the client's threads, as a garbage collection would.
      TestNode.await(() -> !lease.isHeld());
    }
    LockLostException loss = lease.onLost().get();
    assertEquals("SESSION_OVER", loss.code());
    assertFalse(loss.getMessage().contains("cluster"), loss.getMessage());
    assertTrue(loss.getMessage().contains("this process was paused"), loss.getMessage());
  }
}
