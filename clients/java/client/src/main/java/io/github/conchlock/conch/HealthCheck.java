package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Response;

/**
 * Probes the node of the connection. While a probe is overdue, the transport looks for another node, and whichever responds first is
 * used. A slow request alone therefore never ends a connection. The lock of the core guards everything.
 */
final class HealthCheck {
  /** Just above a third of the default TTL, so that an idle holder needs only the probe behind each keep-alive. */
  private static final long IDLE_INTERVAL_MILLIS = 3_500;
  /** The interval while a request has been in flight for that long. */
  private static final long BUSY_INTERVAL_MILLIS = 250;
  private static final long MIN_TIMEOUT_MILLIS = 500;
  private static final long MAX_TIMEOUT_MILLIS = 4_000;
  /** After this time, a silent connection is closed although there is no other. */
  private static final long ABANDON_MILLIS = 10_000;

  private final Transport transport;
  private long probeId; // 0 unless a probe is unanswered
  private long probedAt;
  /** When to repeat a probe that the node has rejected. */
  private long repeatAt = Clock.NEVER;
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

  /** Reports whether a node has shown a quorum at or after the time, and no outage has begun since. */
  boolean isHealthySince(long time) {
    return transport.isConnected() && healthyAt >= time && outageSince == Clock.NEVER;
  }

  void reset() {
    probeId = 0;
    repeatAt = Clock.NEVER;
    healthyAt = Clock.now();
    outageSince = Clock.NEVER;
  }

  void noteOutage(long since) {
    outageSince = Math.min(outageSince, since);
  }

  /** oldestSentAt is when the oldest request in flight was sent, or NEVER. staggerMillis is {@link Sessions#staggerMillis}. */
  void tick(long now, long oldestSentAt, long staggerMillis) {
    long timeoutMillis = Math.min(Math.max(MIN_TIMEOUT_MILLIS, Math.max(staggerMillis, 2 * latencyMillis)), MAX_TIMEOUT_MILLIS);
    if (now >= repeatAt) {
      send();
    }
    if (probeId == 0) {
      if (now - healthyAt >= IDLE_INTERVAL_MILLIS || now - Math.max(healthyAt, oldestSentAt) >= BUSY_INTERVAL_MILLIS) {
        probe(now);
      }
    } else if (now - probedAt >= ABANDON_MILLIS) {
      transport.disconnect("no response for " + (now - probedAt) + " ms");
    } else if (now - probedAt >= timeoutMillis) {
      suspect(now);
    }
  }

  /** Looks for another node until the present node responds to a probe. */
  void suspect(long now) {
    if (!transport.isConnected()) {
      return;
    }
    probe(now);
    if (!transport.awaitsTransfer(now)) {
      noteOutage(probedAt);
      transport.dial();
    }
  }

  boolean isProbe(Response response) {
    return probeId != 0 && response.getId() == probeId;
  }

  void onProbed(Response response) {
    if (Connection.isUnanswered(response)) {
      repeatAt = Clock.now() + Connection.probePauseMillis(response);
    } else {
      reset();
      latencyMillis = healthyAt - probedAt;
      transport.stopDialing();
    }
  }

  /** Sends a probe, unless an earlier probe is still unanswered. */
  void probe(long now) {
    if (probeId == 0) {
      probedAt = now;
      send();
    }
  }

  private void send() {
    probeId = transport.nextId();
    repeatAt = Clock.NEVER;
    transport.post(Connection.probe().setId(probeId));
  }
}
