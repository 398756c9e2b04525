package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Code;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.ShowElectionRequest;
import java.lang.System.Logger.Level;

/** Logs whether a candidate waits, leads, or cannot reach the cluster. The lock of the core guards it. */
final class CandidateLog {
  private static final long WARNING_INTERVAL_MILLIS = 30_000;

  private final Claim claim;
  private final Core core;
  private final String prefix;
  private long nextWarningAt;

  CandidateLog(Claim claim) {
    this.claim = claim;
    core = claim.core;
    prefix = "election " + claim.spec.name() + ": ";
  }

  /** Reads the leader's host for the message. A candidate that may not observe the election logs the message without the host. */
  void onQueued() {
    if (!Core.LOG.isLoggable(Level.INFO)) {
      return;
    }
    Call show = new Call(Request.newBuilder().setShowElection(ShowElectionRequest.newBuilder().setName(claim.spec.name())),
        response -> logStandby(response.getShowElection().getElection().getLeader().getLabelsMap().get("host")),
        error -> logStandby(null));
    show.timeoutMillis = Transport.SILENCE_TIMEOUT_MILLIS;
    core.transport.send(show);
  }

  void onElected() {
    core.workers.log(Level.INFO, prefix + "elected with token " + claim.grant.token());
  }

  /** Warns of an outage that has outlasted the TTL, so that a failover causes no warning. */
  void warnOfOutage(long now) {
    if (now >= nextWarningAt && core.transport.health.outageMillis(now) >= claim.spec.ttlMillis()) {
      nextWarningAt = now + WARNING_INTERVAL_MILLIS;
      core.workers.log(Level.WARNING, prefix + "waiting for the cluster", core.transport.unavailable(Code.UNAVAILABLE));
    }
  }

  private void logStandby(String leaderHost) {
    if (!claim.granted.isDone()) {
      core.workers.log(Level.INFO, prefix + "standby" + (leaderHost == null ? "" : ", the leader is on " + leaderHost));
    }
  }
}
