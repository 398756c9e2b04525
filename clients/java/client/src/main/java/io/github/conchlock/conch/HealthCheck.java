package io.github.conchlock.conch;

/**
 * Probes the node of the connection. While a probe is overdue, the transport looks for another node, and whichever responds first is
 * used. A slow request alone therefore never ends a connection. The lock of the core guards everything.
 */
final class HealthCheck {
  private static final long IDLE_INTERVAL_MILLIS = 3_000;
  /** The interval while a request has been in flight for that long. */
  private static final long BUSY_INTERVAL_MILLIS = 250;
  private static final long MIN_TIMEOUT_MILLIS = 1_000;
  private static final long MAX_TIMEOUT_MILLIS = 4_000;
  /** After this time, a silent connection is closed although there is no other. */
  private static final long ABANDON_MILLIS = 10_000;

  private final Transport transport;
  private long probeId; // 0 unless a probe is in flight
  private long probedAt;
  private long healthyAt;
  private long latencyMillis;
  private long outageSince = Clock.NEVER;

  HealthCheck(Transport transport) {
    this.transport = transport;
  }

  /** Returns for how long the client has needed a node with a quorum, and has had none. It is negative without an outage. */
  long outageMillis(long now) {
    return now - outageSince;
  }

  /** Returns the time after which a response is overdue. */
  long timeoutMillis() {
    return Math.max(MIN_TIMEOUT_MILLIS, Math.min(2 * latencyMillis, MAX_TIMEOUT_MILLIS));
  }

  void reset() {
    probeId = 0;
    healthyAt = Clock.now();
    outageSince = Clock.NEVER;
  }

  void noteOutage(long since) {
    outageSince = Math.min(outageSince, since);
  }

  /** oldestSentAt is when the oldest request in flight was sent, or NEVER. */
  void tick(long now, long oldestSentAt) {
    if (probeId == 0) {
      if (now - healthyAt >= IDLE_INTERVAL_MILLIS || now - Math.max(healthyAt, oldestSentAt) >= BUSY_INTERVAL_MILLIS) {
        probe(now);
      }
    } else if (now - probedAt >= ABANDON_MILLIS) {
      transport.disconnect("no response for " + (now - probedAt) + " ms");
    } else if (now - probedAt >= timeoutMillis()) {
      suspect(now);
    }
  }

  /** Looks for another node until the present node responds to a probe. */
  void suspect(long now) {
    if (!transport.isConnected()) {
      return;
    }
    if (probeId == 0) {
      probe(now);
    }
    if (!transport.awaitsLargeRequest(now)) {
      noteOutage(probedAt);
      transport.dial();
    }
  }

  void onResponse(long id) {
    if (id != 0 && id == probeId) {
      reset();
      latencyMillis = healthyAt - probedAt;
      transport.stopDialing();
    }
  }

  private void probe(long now) {
    probeId = transport.nextId();
    probedAt = now;
    transport.post(Connection.probe().setId(probeId));
  }
}
