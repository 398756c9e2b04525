package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.CancelClaimRequest;
import io.github.conchlock.conch.internal.api.CloseSessionRequest;
import io.github.conchlock.conch.internal.api.ReleaseRequest;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.ResignRequest;
import java.util.concurrent.CompletableFuture;

/**
 * Gives a claim up, and closes its session. The requests are repeated for as long as the client is open: sessions outlive an outage, so
 * the cluster could otherwise grant a lock that nobody uses. The lock of the core guards everything except await.
 */
final class Release {
  private static final long MIN_WAIT_MILLIS = 1_000;
  /** Tells the history that a lock which the cluster still counts as held has not ended cleanly. */
  private static final String REASON_LOST = "lost";

  /** Completes when the caller need not wait any longer. An empty session closes afterwards. */
  final CompletableFuture<Void> done = new CompletableFuture<>();
  final long startedAt = Clock.now();
  private final Claim claim;
  private final boolean wasLost;
  private final long waitUntil;

  Release(Claim claim, boolean wasLost) {
    this.claim = claim;
    this.wasLost = wasLost;
    long sessionEnd = claim.session == null ? 0 : claim.session.deadline;
    waitUntil = Math.max(startedAt + MIN_WAIT_MILLIS, Math.min(sessionEnd, startedAt + Transport.SILENCE_TIMEOUT_MILLIS));
  }

  /** Waits for up to 5 s, also if the thread is interrupted. Reports whether the cluster has confirmed the release. */
  boolean await() {
    return Futures.joinDone(done, waitUntil - Clock.now());
  }

  void start() {
    if (claim.session == null) {
      if (!claim.opener.abandon()) {
        claim.finish();
      }
      return;
    }
    claim.session.renewing = false;
    if (claim.session.ended && claim.wasDelivered()) {
      claim.core.claims.add(claim); // After an outage, the cluster still counts a session that the client has forgotten.
      confirmWithoutSession(claim::finish);
    } else if (claim.session.ended) {
      claim.finish();
    } else if (!claim.wasDelivered() || claim.isCancelled) {
      withdraw();
    } else if (!claim.needsRelease) {
      closeSession(false);
    } else {
      claim.session.write(this::releaseRequest, response -> closeSession(!wasLost), error -> closeSession(false));
    }
  }

  /** Confirms the holder's stop after the cluster has ended the session, whose lock keeps its place until then. */
  void confirmWithoutSession(Runnable onDone) {
    claim.session.writeAfterEnd(this::releaseRequest, onDone);
  }

  /** Cancels a claim that the caller never used. Unlike the end of the session, that starts no lock delay and no minimum hold time. */
  void withdraw() {
    Session session = claim.session;
    if (!claim.mayExist) {
      closeSession(true);
      return;
    }
    CancelClaimRequest.Builder cancel = CancelClaimRequest.newBuilder().setSession(session.id).setClaimSequence(Claim.SEQUENCE);
    session.write(sequence -> Request.newBuilder().setCancelClaim(cancel.setSequence(sequence)),
        response -> closeSession(false), error -> closeSession(false));
  }

  /** The request also confirms the stop if the lock was lost, perhaps while the request was in flight. */
  private Request.Builder releaseRequest(long sequence) {
    Session session = claim.session;
    String name = claim.names().get(0);
    if (claim.spec.isElection()) {
      return Request.newBuilder().setResign(ResignRequest.newBuilder()
          .setSession(session.id).setSequence(sequence).setAcked(session.acked()).setName(name).setToken(claim.grant.token())
          .setEnded(true).setReason(wasLost ? "" : claim.resignReason).setUnhealthy(claim.hasSteppedDown()));
    }
    return Request.newBuilder().setRelease(ReleaseRequest.newBuilder()
        .setSession(session.id).setSequence(sequence).setAcked(session.acked()).setName(name).setToken(claim.grant.token())
        .setEnded(true));
  }

  private void closeSession(boolean hasNoClaim) {
    Request.Builder close = Request.newBuilder().setCloseSession(CloseSessionRequest.newBuilder().setSession(claim.session.id)
        .setReason(wasLost && claim.wasDelivered() ? REASON_LOST : ""));
    claim.session.write(sequence -> close, response -> claim.finish(), error -> claim.finish());
    if (hasNoClaim && !claim.hasTemporaryKeys) {
      done.complete(null);
    }
  }
}
