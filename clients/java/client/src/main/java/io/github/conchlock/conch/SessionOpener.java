package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.ByteString;
import io.github.conchlock.conch.internal.api.Code;
import io.github.conchlock.conch.internal.api.OpenSessionRequest;
import io.github.conchlock.conch.internal.api.OpenSessionResponse;
import io.github.conchlock.conch.internal.api.Request;
import java.lang.System.Logger.Level;
import java.security.SecureRandom;
import java.util.concurrent.CompletableFuture;

/** Opens the session of a claim, if possible in one request with the claim. The lock of the core guards it. */
final class SessionOpener {
  private static final SecureRandom RANDOM = new SecureRandom();
  private static final long SEPARATE_CLAIMS_MILLIS = 60_000;

  private final Core core;
  private final Claim claim;
  private final OpenSessionRequest.Builder request;
  private long timeoutMillis;
  private long startedAt;
  private Call call; // null unless a request is pending
  private boolean mayHaveOpened;
  private boolean wasCombinationRejected;
  private boolean hasWaitedForQuota;
  /** A request with the claim may have reached the cluster. */
  boolean mayHaveClaimed;

  /** timeoutMillis is that of {@link Call}. */
  SessionOpener(Core core, Claim claim, long timeoutMillis) {
    this.core = core;
    this.claim = claim;
    this.timeoutMillis = timeoutMillis;
    byte[] nonce = new byte[16];
    RANDOM.nextBytes(nonce);
    request = OpenSessionRequest.newBuilder().setNonce(ByteString.copyFrom(nonce)).setTtlMs(claim.spec.sessionTtlMillis())
        .putAllLabels(Labels.PROCESS);
  }

  void start() {
    Supervisor.OF_PROCESS.connect(); // It must have seen this process alive before a session exists.
    startedAt = Clock.now();
    if (claim.spec.mayOpenSession() && startedAt >= core.sessions.separateClaimsUntil) {
      request.setCreatedUnixMs(System.currentTimeMillis());
      Request first = claim.request(0).build();
      if (first.hasAcquire()) {
        request.setAcquire(first.getAcquire());
      } else {
        request.setCampaign(first.getCampaign());
      }
    }
    send();
  }

  /**
   * Stops sending the claim. If a session may exist, the opener goes on until it has found that session, so that the claim can be
   * cancelled, and the result is true.
   */
  boolean abandon() {
    if (call != null) {
      core.transport.cancel(call);
      noteAttempts();
      call = null;
    }
    if (mayHaveOpened) {
      request.clearAcquire().clearCampaign();
      timeoutMillis = Clock.NEVER;
      send();
    }
    return mayHaveOpened;
  }

  /** Reports whether a request is pending, which has its own timeout. */
  boolean isSending() {
    return call != null;
  }

  private void send() {
    call = new Call(Request.newBuilder().setOpenSession(request), response -> onOpened(response.getOpenSession()), this::onError);
    call.timeoutMillis = timeoutMillis;
    core.transport.send(call);
  }

  private void noteAttempts() {
    mayHaveOpened |= call.mayHaveEffect;
    mayHaveClaimed |= call.mayHaveEffect && hasClaim(call.request.getOpenSession());
  }

  private static boolean hasClaim(OpenSessionRequest sent) {
    return sent.hasAcquire() || sent.hasCampaign();
  }

  private void onOpened(OpenSessionResponse response) {
    noteAttempts();
    boolean wasRepeated = call.attempts > 1;
    ByteString nonce = call.request.getOpenSession().getNonce();
    call = null;
    if (wasCombinationRejected) {
      core.sessions.separateClaimsUntil = Clock.now() + SEPARATE_CLAIMS_MILLIS;
    }
    Session session = new Session(core, claim, response.getSession(), nonce, startedAt);
    core.sessions.add(session);
    if (claim.spec.endsAtDeath()) {
      Supervisor.OF_PROCESS.add(session.id, nonce);
    }
    claim.onOpened(session, response, startedAt, wasRepeated);
  }

  private void onError(ConchException error) {
    noteAttempts();
    OpenSessionRequest sent = call.request.getOpenSession();
    call = null;
    if (sent.getCreatedUnixMs() != 0 && error.is(Code.SESSION_NOT_FOUND, Code.NOT_ENABLED, Code.INVALID_ARGUMENT)) {
      wasCombinationRejected = !mayHaveOpened && Clock.now() - startedAt < Transport.SILENCE_TIMEOUT_MILLIS;
      if (mayHaveClaimed && hasClaim(sent)) { // An earlier attempt may have acquired the lock in a session that has since ended.
        core.workers.log(Level.INFO, "the new session was not confirmed in time; requesting \"" + claim.spec.name() + "\" again");
      }
      request.clearCreatedUnixMs().clearAcquire().clearCampaign();
      send();
    } else if (!error.is(Code.LIMIT_REACHED) || !retryAfterClosings()) {
      claim.onOpenFailed(error);
    }
  }

  /** Sessions that close in the background may be what fills the quota. Reports whether the request will be repeated after them. */
  private boolean retryAfterClosings() {
    if (hasWaitedForQuota || claim.isClosing()) {
      return false;
    }
    hasWaitedForQuota = true;
    CompletableFuture<?>[] closings = core.claims.stream().filter(other -> other.isClosing() && other.session != null)
        .map(other -> other.finished).toArray(CompletableFuture<?>[]::new);
    CompletableFuture.allOf(closings).thenRun(() -> {
      if (!claim.isClosing()) {
        send();
      }
    });
    return true;
  }
}
