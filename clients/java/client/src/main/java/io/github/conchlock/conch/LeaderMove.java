package io.github.conchlock.conch;

/**
 * Decides when a client leaves a follower for the Raft leader, which saves a round trip for each commit. The standby carries the move
 * out. The lock of the core guards everything.
 */
final class LeaderMove {
  /** The random delay spreads the handshakes of a fleet. */
  private static final long MIN_DELAY_MILLIS = 500;
  private static final long MAX_DELAY_MILLIS = 5_000;
  /** The shortest time between two attempts, however often the leader changes. */
  private static final long INTERVAL_MILLIS = 30_000;

  private final Core core;
  private Endpoint target; // null if the client stays
  private long dueAt = Clock.NEVER;
  private long attemptedAt = -Clock.NEVER;
  private long failedOverAt = -Clock.NEVER;

  LeaderMove(Core core) {
    this.core = core;
  }

  /** Delays the next move, because after a failure the nodes need their CPU time for the handshakes of standbys. */
  void onFailover() {
    failedOverAt = Clock.now();
    target = null;
    dueAt = Clock.NEVER;
  }

  /** Follows the hint of the current connection. An address that the user has not listed may be unreachable, or bypass a proxy. */
  void follow(Connection current) {
    Endpoint leader = core.config.endpoints.stream().filter(listed -> listed.toString().equals(current.leader.getEndpoint()))
        .findFirst().orElse(null);
    Endpoint next = current.leader.getNode().equals(current.hello.getNode()) || current.endpoint.equals(leader) ? null : leader;
    if (next != target) {
      target = next;
      long earliest = Math.max(Clock.now(), Math.max(attemptedAt, failedOverAt) + INTERVAL_MILLIS);
      dueAt = next == null ? Clock.NEVER : earliest + MIN_DELAY_MILLIS + Clock.jitter(MAX_DELAY_MILLIS - MIN_DELAY_MILLIS);
    }
  }

  /** Starts an attempt if one is due. The transport calls it only while its connection is healthy. */
  void tick(long now) {
    if (now >= dueAt) {
      attemptedAt = now;
      dueAt = now + INTERVAL_MILLIS;
      if (core.sessions.canAttachInTime()) {
        core.transport.standby.reach(target);
      }
    }
  }

  /** Reports whether a connection leads to the node to which an attempt is moving the client. */
  boolean wants(Connection candidate) {
    return candidate.endpoint.equals(target) && Clock.now() < attemptedAt + INTERVAL_MILLIS && core.sessions.canAttachInTime();
  }
}
