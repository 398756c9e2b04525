package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.AttachSessionResponse;
import io.github.conchlock.conch.internal.api.ClaimEvent;
import io.github.conchlock.conch.internal.api.Code;
import io.github.conchlock.conch.internal.api.OpenSessionResponse;
import io.github.conchlock.conch.internal.api.Request;
import java.lang.System.Logger.Level;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/**
 * One request for a lock or a leadership, with a session of its own, from the request to its end. The lock of the core guards the
 * fields, and every method requires that lock.
 */
final class Claim {
  /** The sequence number of the claim in its session. */
  static final long SEQUENCE = 1;

  final Core core;
  final ClaimSpec spec;
  /** Completes when the caller may use the lock, and fails if the claim ends before that. */
  final CompletableFuture<Void> granted = new CompletableFuture<>();
  /** Completes with the reason when the claim ends for its caller. The first reason stays. */
  final CompletableFuture<ConchException> ended = new CompletableFuture<>();
  /** Completes when the session is closed or over. */
  final CompletableFuture<Void> finished = new CompletableFuture<>();
  final SessionOpener opener;
  /** The waits for other claims that the loss of this claim ends. They may belong to another client, so no lock guards the set. */
  final Set<CompletableFuture<Void>> innerWaits = ConcurrentHashMap.newKeySet();

  Session session; // null until it is open
  Grant grant; // null until the cluster grants the claim
  /** The thread that works under the lock, and will release it; null if the lock belongs to no thread. */
  Thread user;
  /** No other thread than the user can release the lock. */
  boolean endsWithUser;
  /** The cluster may have a queued or granted claim. */
  boolean mayExist;
  /** Closing the session is not enough, because it would not count as a release. */
  boolean needsRelease;
  /** How a leader's work has ended; see {@link TermReason}. */
  String resignReason = "";
  boolean hasTemporaryKeys;
  /** A transfer is in flight, or has succeeded. */
  boolean transferring;
  boolean wasReleasedWhileHeld;
  /** The holder has not used the lock, and gives it up with {@link Lease#cancel}. */
  boolean isCancelled;
  /** False after a job's function has ended, because the job's result is recorded even without the lock. */
  volatile boolean warnsOfLoss = true;
  /** The end that the holder has set with {@link Lease#expireAfter}. */
  long expiresAt = Clock.NEVER;
  /** Completes when the warning about a loss has been logged. */
  CompletableFuture<Void> lossLogged = CompletableFuture.completedFuture(null);
  /** When the holder learned of a loss that it had not asked for. */
  volatile long lostAt = Clock.NEVER;
  /** When work under this lock was last cancelled: by a loss, the closing of a client or an interrupt, also in an inner lock. */
  volatile long cancelledAt = Clock.NEVER;
  /** When the last cancellation occurred before the holder's function ended with an exception. */
  long interruptedAt = Clock.NEVER;
  /** When the timer releases a lock whose function has ended, but whose work may still run. */
  long releaseAt = Clock.NEVER;
  /** When the timer resigns for a leader that has failed its health check, even if its function still runs. */
  private long resignAt = Clock.NEVER;
  /** The lock was granted at the moment at which its caller gave up. */
  private boolean wasAbandoned;

  private final CandidateLog candidateLog; // null for a lock
  private final boolean isRepeat;
  private final long waitDeadline;
  private long maxHoldDeadline = Clock.NEVER;
  private boolean hasRefreshedMaxHold;
  private boolean queued;
  private Release release; // null until the caller gives the claim up

  /** isRepeat says that the claim replaces a claim whose session is gone. It then waits for the cluster for all of its wait. */
  Claim(Core core, ClaimSpec spec, boolean isRepeat) {
    this.core = core;
    this.spec = spec;
    this.isRepeat = isRepeat;
    candidateLog = spec.isElection() ? new CandidateLog(this) : null;
    waitDeadline = Clock.now() + spec.waitMillis();
    needsRelease = spec.lockDelayMillis() != 0 || spec.atLeastMillis() != 0;
    long timeoutMillis = Math.min(Transport.LEADERLESS_TIMEOUT_MILLIS, Math.max(Transport.SILENCE_TIMEOUT_MILLIS, spec.waitMillis()));
    opener = new SessionOpener(core, this, isRepeat ? Clock.NEVER : timeoutMillis);
  }

  Request.Builder request(long sessionId) {
    return spec.request(sessionId, waitDeadline - Clock.now());
  }

  /** Returns the granted names, in the order of the request. */
  List<String> names() {
    return spec.template().getAcquire().getAny() ? grant.names() : spec.names();
  }

  boolean isClosing() {
    return release != null;
  }

  boolean wasDelivered() {
    return granted.isDone() && !granted.isCompletedExceptionally() && !wasAbandoned;
  }

  /** Reports whether the cluster may have queued or granted the claim, also if the ID of its session is still unknown. */
  boolean mayBeInCluster() {
    return session == null ? opener.mayHaveClaimed : mayExist;
  }

  /** Returns until when the lock is safe without another keep-alive. */
  long deadline() {
    return session == null ? Clock.NEVER : Math.min(session.deadline, Math.min(maxHoldDeadline, expiresAt));
  }

  /** Returns why another client may hold the lock, or null while the lock is held. */
  ConchException loss() {
    expireIfDue(Clock.now());
    return ended.getNow(null);
  }

  /** Is loss, but ignores a release, a transfer by the holder and the closing of the client. It takes the lock of the core itself. */
  ConchException involuntaryLoss() {
    synchronized (core) {
      ConchException loss = loss();
      return lostAt == Clock.NEVER ? null : loss;
    }
  }

  void onOpened(Session opened, OpenSessionResponse response, long sentAt, boolean wasRepeated) {
    session = opened;
    mayExist = opener.mayHaveClaimed;
    if (isClosing()) {
      session.renewing = false;
      release.withdraw();
    } else if (response.hasAcquire() || response.hasCampaign()) {
      if (wasRepeated) {
        session.attach(); // The response may be older than events that went to an earlier connection.
      }
      onResponse(response.hasAcquire() ? Grant.of(response.getAcquire()) : Grant.of(response.getCampaign()), sentAt);
    } else if (response.getClaimError().getCode() == Code.HELD) {
      onRejected(ConchException.of(response.getClaimError()));
    } else {
      send(); // With the same sequence number, the claim gets its result or its stored error.
    }
  }

  void onOpenFailed(ConchException error) {
    if (isClosing()) {
      finish();
    } else {
      end(error);
    }
  }

  /** Sends the claim by itself. If the cluster already has the claim, the response tells its state. */
  void send() {
    if (ended.isDone()) {
      return;
    }
    long sentAt = Clock.now();
    mayExist = true;
    session.send(SEQUENCE, request(session.id),
        response -> onResponse(response.hasAcquire() ? Grant.of(response.getAcquire()) : Grant.of(response.getCampaign()), sentAt),
        this::onRejected);
  }

  void onEvent(ClaimEvent event) {
    if (event.hasError()) {
      onRejected(ConchException.of(event.getError()));
    } else {
      // The event does not say when the lock was granted, so the earliest possible time counts.
      onResponse(event.hasGranted() ? Grant.of(event.getGranted()) : Grant.of(event.getLeads()), waitDeadline - spec.waitMillis());
    }
  }

  void onAttached(AttachSessionResponse state, long sentAt) {
    if (state.getClaimsCount() > 0) {
      onResponse(Grant.of(state.getClaims(0)), sentAt);
    } else if (state.getCandidaciesCount() > 0) {
      onResponse(Grant.of(state.getCandidacies(0)), sentAt);
    } else if (state.getEndedCount() > 0 && state.getEnded(0).hasError()) {
      onEvent(state.getEnded(0));
    } else {
      onRejected(new ConchException(grant == null ? Code.CLAIM_CANCELLED : Code.NOT_HOLDER, "the cluster no longer has the request"));
    }
  }

  void onSessionEnded(String why) {
    end(new ConchException(Code.SESSION_OVER, why));
    if (release != null || !wasDelivered()) { // Otherwise the lock keeps its place, and the release confirms the holder's stop.
      finish();
    }
  }

  /** Is called if a reconnect has found the session ended, so that none of its pending requests has confirmed the holder's stop. */
  void onSessionNotFound() {
    if (release != null && wasDelivered()) {
      release.confirmWithoutSession(() -> { });
    }
  }

  /** Hands the lock to the caller, once the grant and the deadlines are certain. */
  void deliverIfReady() {
    if (grant == null || granted.isDone() || !session.confirmed || !session.isAttached()) {
      return;
    }
    long now = Clock.now();
    // Time in the queue does not count towards the maximum hold time, so a late grant needs a fresh figure.
    if (!hasRefreshedMaxHold && maxHoldDeadline - now < spec.atMostMillis() * 19 / 20) {
      hasRefreshedMaxHold = true;
      session.attach();
    } else if (now >= deadline()) {
      expire(now);
    } else {
      if (candidateLog != null) {
        candidateLog.onElected();
      }
      granted.complete(null);
      core.noteDeadline(deadline());
    }
  }

  void expireIfDue(long now) {
    if (session != null && !ended.isDone() && now >= (granted.isDone() ? deadline() : session.deadline)) {
      expire(now);
    }
  }

  /** Ends the claim if its time is over, and returns the next time at which that can happen. */
  long tick(long now) {
    expireIfDue(now);
    if (endsWithUser && user != null && !user.isAlive()) {
      end(new ConchException(Code.NOT_HOLDER, "the thread " + user.getName() + " has ended without unlocking it"));
      release();
    }
    if (now >= Math.min(releaseAt, resignAt)) {
      release();
    }
    // The work may still run, so the session's lock delay must pass first, and the claim's lock delay must apply afterwards.
    if (now - spec.sessionDelayMillis() >= expiresAt && !isClosing() && !session.ended) {
      needsRelease = false;
      release();
    }
    if (isClosing() || (session == null && opener.isSending() && !isRepeat)) {
      return Clock.NEVER;
    }
    if (!granted.isDone()) {
      tickWait(now);
    } else if (ended.isDone() && releaseAt == Clock.NEVER && now >= session.deadline + session.ttlMillis / 10 + spec.totalDelayMillis()) {
      finish(); // The holder has not released its lost lock, which is due to pass on.
    }
    return ended.isDone() || !granted.isDone() ? Clock.NEVER : deadline();
  }

  /**
   * The cluster enforces the timeout of a wait, but its time stands still in an outage, so the client counts too. The client reports
   * that the lock is held only if it can reach the cluster, and the claim is still queued there.
   */
  private void tickWait(long now) {
    HealthCheck health = core.transport.health;
    boolean isOverdue = (queued || isRepeat) && grant == null && now >= waitDeadline + Transport.SILENCE_TIMEOUT_MILLIS;
    if (isOverdue && queued && session.isAttached() && health.isHealthySince(waitDeadline)) {
      end(new ConchException(Code.WAIT_TIMED_OUT, "the time for waiting is over"));
    } else if (isOverdue || (now >= waitDeadline && health.outageMillis(now) >= Transport.SILENCE_TIMEOUT_MILLIS)) {
      end(core.transport.unavailable(Code.UNAVAILABLE));
    } else if (candidateLog != null) {
      candidateLog.warnOfOutage(now);
    }
  }

  /** Ends the claim for its caller. A claim that the caller never held is withdrawn. */
  void end(ConchException cause) {
    if (ended.isDone()) {
      return;
    }
    ConchException reason = describeEnd(cause);
    boolean isClosedInUse = (user != null || awaitsDelayedRelease()) && wasDelivered() && cause.code().equals(ConchException.CLOSED);
    boolean isGivenUp = isClosing() || transferring || cause.code().equals(ConchException.CLOSED);
    if (wasDelivered() && !isGivenUp) {
      lostAt = Clock.now();
    }
    ended.complete(reason);
    if (session != null) {
      session.renewing = isClosedInUse; // A lock must not change hands while its work may still run.
      session.abandonRequests(reason);
    }
    if (!wasDelivered()) {
      granted.completeExceptionally(reason);
      release();
    } else if (!isGivenUp) {
      lossLogged = core.workers.log(warnsOfLoss ? Level.WARNING : Level.DEBUG, "lost " + reason.getMessage());
      innerWaits.forEach(wait -> wait.completeExceptionally(reason));
    }
  }

  /** Makes the release of a leadership resign with a reason. */
  void resignWith(String reason) {
    resignReason = reason;
    needsRelease = true;
  }

  /**
   * Ends the leadership of a leader that has failed its health check. The session is renewed until the resignation, which follows the
   * end of the function, or one lock delay from now. It takes the lock of the core itself.
   */
  void stepDown(ConchException cause) {
    synchronized (core) {
      if (loss() == null && !transferring) {
        resignAt = Clock.now() + spec.totalDelayMillis();
        needsRelease = true;
        end(cause);
        session.renewing = true;
      }
    }
  }

  boolean hasSteppedDown() {
    return resignAt != Clock.NEVER;
  }

  /** Gives the claim up, whatever its state. */
  Release release() {
    ConchException loss = loss();
    if (release == null) {
      release = new Release(this, loss != null && !loss.code().equals(ConchException.CLOSED) && !hasSteppedDown());
      wasReleasedWhileHeld = loss == null || transferring;
      user = null;
      end(new ConchException(Code.NOT_HOLDER, "it was released"));
      release.start();
    }
    return release;
  }

  /** Leaves the release to the timer, one lock delay after the cancellation, if that has ended the holder's function with an exception. */
  void delayReleaseIfInterrupted() {
    if (interruptedAt == Clock.NEVER || isClosing()) {
      return;
    }
    releaseAt = interruptedAt + spec.totalDelayMillis();
    user = null;
    if (Clock.now() >= releaseAt) {
      release();
    } else {
      core.claims.add(this); // The timer forgets a lock that was lost long ago.
    }
  }

  /** Reports whether the lock keeps its place for the lock delay, although its function has ended. */
  boolean awaitsDelayedRelease() {
    return releaseAt != Clock.NEVER && !isClosing();
  }

  /** Returns when the delayed release begins or began, or NEVER if the release has no delay. */
  long delayedReleaseAt() {
    return releaseAt == Clock.NEVER || release == null ? releaseAt : release.startedAt;
  }

  /** Is release for a caller that has stopped waiting, and has not used the lock. */
  Release abandon() {
    wasAbandoned = true;
    return release();
  }

  void onClientClosed() {
    end(ConchException.closed());
    if (user == null && !awaitsDelayedRelease()) {
      release();
    }
  }

  /** Reports whether the lock is in use, or was given up less than timeoutMillis ago. */
  boolean needsConnection(long now, long timeoutMillis) {
    return release == null || now - release.startedAt < timeoutMillis;
  }

  /** Forgets the claim and its session. */
  void finish() {
    core.claims.remove(this);
    if (grant != null) {
      NameConflicts.removeHeld(grant.token());
    }
    if (session != null) {
      session.end("its session has ended");
    }
    if (release != null) {
      release.done.complete(null);
    }
    finished.complete(null);
  }

  private void expire(long now) {
    if (now >= session.deadline && session.deadline < expiresAt) {
      String silence = "no response from the cluster within the TTL of " + session.ttlMillis + " ms";
      long pauseMillis = core.recentPauseMillis(session.deadline - session.ttlMillis, now);
      String pause = "this process was paused for " + pauseMillis + " ms, and the TTL is " + session.ttlMillis + " ms";
      String cause = pauseMillis >= session.ttlMillis / 2 ? pause : silence;
      end(new ConchException(Code.SESSION_OVER, core.transport.credential.rejection().orElse(cause)));
    } else {
      end(new ConchException(Code.CLAIM_EXPIRED, "its maximum hold time is over"));
    }
  }

  /** The response is null while the claim is queued. sentAt is a time before the cluster responded. */
  private void onResponse(Grant response, long sentAt) {
    if (!queued && response == null && candidateLog != null) {
      candidateLog.onQueued();
    }
    queued = true;
    if (response == null || ended.isDone()) {
      return;
    }
    boolean isFirst = grant == null;
    if (isFirst) {
      grant = response;
      NameConflicts.addHeld(grant.token());
      NameConflicts.check(this);
    }
    if (spec.atMostMillis() != 0 && !granted.isDone()) {
      // The clocks count whole milliseconds, and the holder must stop first.
      maxHoldDeadline = Math.max(isFirst ? 0 : maxHoldDeadline, sentAt + response.atMostMillis() - 2);
    }
    deliverIfReady();
  }

  private void onRejected(ConchException error) {
    if (!ended.isDone()) {
      mayExist = !error.is(Code.HELD, Code.WAIT_TIMED_OUT, Code.DEADLOCK);
      end(error);
    }
  }

  private ConchException describeEnd(ConchException cause) {
    String name = grant == null ? spec.name() : names().get(0);
    String text = name + ": " + cause.description();
    if (transferring && cause.is(Code.CLAIM_CANCELLED, Code.NOT_HOLDER)) {
      return new LockLostException(Code.CLAIM_TRANSFERRED.name(), name + ": the leadership was transferred");
    }
    if (wasDelivered()) {
      return new LockLostException(cause.code(), text);
    }
    if (cause.is(Code.HELD, Code.WAIT_TIMED_OUT)) {
      return new NotGrantedException(cause.code(), text + NotGrantedException.describeHolders(cause.details), cause.details);
    }
    return new ConchException(cause.code(), text, cause.details);
  }
}
