package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.AttachSessionRequest;
import io.github.conchlock.conch.internal.api.ByteString;
import io.github.conchlock.conch.internal.api.Code;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import java.util.List;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.LongFunction;

/** The session of one claim: its deadline, its sequence numbers, and its state across reconnects. The lock of the core guards it. */
final class Session {
  /** The steps of the keep-alive grid in a third of the TTL. */
  private static final int GRID_STEPS = 32;

  final Claim claim;
  final long id;
  final long ttlMillis;
  /** Until when the session is safe without another keep-alive. */
  long deadline;
  /** False while the deadline is only a timeout for the first keep-alive, because the session was slow to open. */
  boolean confirmed;
  long renewAt;
  boolean renewing = true;
  boolean ended;
  /** The cluster has reported that an operator ended the session. */
  boolean wasEndedByOperator;

  private final Core core;
  private final ByteString nonce;
  /** The requests without a response, by sequence number. */
  private final TreeMap<Long, Call> pending = new TreeMap<>();
  /** The sequence number 1 belongs to the claim. */
  private long lastSequence = Claim.SEQUENCE;
  private long lastKeepAlive;
  /** The newest keep-alive that was acknowledged while the session was not attached; 0 if there is none. */
  private long earlyAcknowledgement;
  private boolean attached = true;
  private Call attachCall;
  /** The incarnation of the cluster that has last confirmed the session. */
  private long life;
  /** Completes when a keep-alive that was sent at or after renewalRequestedAt is acknowledged. */
  private CompletableFuture<Void> renewal = CompletableFuture.completedFuture(null);
  private long renewalRequestedAt;

  /** requestedAt is the time before OpenSession was first sent. */
  Session(Core core, Claim claim, long id, ByteString nonce, long requestedAt) {
    this.core = core;
    this.claim = claim;
    this.id = id;
    this.nonce = nonce;
    life = core.transport.life();
    ttlMillis = claim.spec.ttlMillis();
    long now = Clock.now();
    confirmed = now - requestedAt <= ttlMillis / 3;
    deadline = safeUntil(confirmed ? requestedAt : now);
    renewAt = requestedAt + ttlMillis / 3;
    core.noteDeadline(renewAt);
  }

  boolean isAttached() {
    return attached;
  }

  boolean isRenewable() {
    return attached && needsKeepAlives();
  }

  /** In another incarnation of the cluster, the ID may belong to another client. */
  boolean isRenewableBeforeAttach() {
    return core.transport.isConnectedTo(life) && needsKeepAlives();
  }

  /** Has a keep-alive sent now, unless the session lasts until its claim expires. The result completes with the acknowledgement. */
  CompletableFuture<Void> renewNow() {
    if (deadline >= claim.expiresAt) {
      return CompletableFuture.completedFuture(null);
    }
    if (renewal.isDone()) {
      renewal = new CompletableFuture<>();
    }
    renewalRequestedAt = Clock.now();
    renewAt = renewalRequestedAt;
    core.noteDeadline(renewAt);
    return renewal;
  }

  /** Returns the highest sequence number up to which all responses have arrived. */
  long acked() {
    return pending.isEmpty() ? lastSequence : pending.firstKey() - 1;
  }

  /** Sends a request with the next sequence number, so that it takes effect once. */
  void write(LongFunction<Request.Builder> request, Consumer<Response> onResponse, Consumer<ConchException> onError) {
    Request.Builder numbered = request.apply(lastSequence + 1);
    lastSequence++;
    send(lastSequence, numbered, onResponse, onError);
  }

  void send(long sequence, Request.Builder request, Consumer<Response> onResponse, Consumer<ConchException> onError) {
    if (ended) {
      onError.accept(new ConchException(Code.SESSION_OVER, "the session has ended"));
      return;
    }
    Call call = new Call(request, response -> {
      pending.remove(sequence);
      onResponse.accept(response);
    }, error -> {
      pending.remove(sequence);
      if (error.is(Code.SESSION_NOT_FOUND)) {
        end("its session has ended");
      }
      onError.accept(error);
    });
    call.session = this;
    pending.put(sequence, call);
    core.transport.send(call);
  }

  /** Sends a request of a session that has ended, unless the cluster was rebuilt, and may have given its ID and token to another client. */
  void writeAfterEnd(LongFunction<Request.Builder> request, Runnable onDone) {
    Call call = new Call(request.apply(lastSequence + 1), response -> onDone.run(), error -> onDone.run());
    lastSequence++;
    call.session = this;
    core.transport.send(call);
  }

  /** Reports whether the session's requests must wait for an attach. An ended session cannot be attached. */
  boolean awaitsAttach() {
    return !attached && !ended;
  }

  /** Reports whether the session has ended, and the client is connected to another incarnation of the cluster. */
  boolean isOfFormerCluster() {
    return ended && life != core.transport.life();
  }

  /** Stops repeating the pending requests, and fails them. They may still take effect. */
  void abandonRequests(ConchException error) {
    for (Call call : List.copyOf(pending.values())) {
      core.transport.cancel(call);
      call.onError.accept(error);
    }
  }

  /** Returns up to a third of the TTL. All clients round down to one grid of the wall clock, so a node wakes less often. */
  static long millisToNextKeepAlive(long ttlMillis, long unixMillis) {
    long stepNanos = ttlMillis * 1_000_000 / 3 / GRID_STEPS;
    return (GRID_STEPS * stepNanos - Math.floorMod(unixMillis * 1_000_000, stepNanos) + 999_999) / 1_000_000;
  }

  void onKeepAliveSent(long now) {
    lastKeepAlive = now;
    renewAt = now + millisToNextKeepAlive(ttlMillis, System.currentTimeMillis());
    if (now < finalRenewalAt()) {
      renewAt = Math.min(renewAt, finalRenewalAt());
    }
  }

  void onAlive(long number) {
    if (!attached) { // Only the response to the attach tells whether the lock is still held.
      if (isRenewableBeforeAttach()) {
        earlyAcknowledgement = Math.max(earlyAcknowledgement, number);
      }
      return;
    }
    claim.expireIfDue(Clock.now()); // A late acknowledgement revives no lock.
    // The cluster also acknowledges a session that has lost its lock, so a holder must first have the response about its claim.
    if (number > lastKeepAlive || (claim.wasDelivered() && pending.containsKey(Claim.SEQUENCE))) {
      return;
    }
    deadline = confirmed ? Math.max(deadline, safeUntil(number)) : safeUntil(number);
    if (number >= finalRenewalAt()) {
      deadline = Math.max(deadline, claim.expiresAt);
    }
    if (number >= renewalRequestedAt || deadline >= claim.expiresAt) {
      renewal.complete(null);
    }
    confirmed = true;
    claim.deliverIfReady();
  }

  void detach() {
    attached = false;
  }

  /** Asks the cluster for the state of the claim. Other requests wait until the cluster has checked the nonce. */
  void attach() {
    detach();
    if (attachCall != null) {
      return;
    }
    long sentAt = Clock.now();
    var request = Request.newBuilder().setAttachSession(AttachSessionRequest.newBuilder().setSession(id).setNonce(nonce));
    attachCall = new Call(request, response -> {
      attachCall = null;
      if (!pending.containsKey(Claim.SEQUENCE)) {
        claim.onAttached(response.getAttachSession(), sentAt);
      }
      resume();
    }, error -> {
      attachCall = null;
      if (error.is(Code.SESSION_NOT_FOUND)) {
        end("its session has ended");
        claim.onSessionNotFound();
        return;
      }
      if (!pending.containsKey(Claim.SEQUENCE)) {
        claim.send();
      }
      resume();
    });
    core.transport.send(attachCall);
  }

  /** Notes that the session no longer exists, or no longer matters. */
  void end(String why) {
    if (ended) {
      return;
    }
    ended = true;
    core.sessions.remove(this);
    if (claim.spec.endsAtDeath()) {
      Supervisor.OF_PROCESS.remove(id);
    }
    if (attachCall != null) {
      core.transport.cancel(attachCall);
    }
    claim.onSessionEnded(why);
    abandonRequests(new ConchException(Code.SESSION_OVER, why));
  }

  private void resume() {
    if (ended) {
      return;
    }
    attached = true;
    life = core.transport.life();
    pending.values().forEach(core.transport::transmit);
    renewAt = Clock.now();
    core.noteDeadline(renewAt);
    if (earlyAcknowledgement != 0) {
      onAlive(earlyAcknowledgement);
      earlyAcknowledgement = 0;
    }
    claim.deliverIfReady();
  }

  private boolean needsKeepAlives() {
    return renewing && deadline < claim.expiresAt;
  }

  /**
   * Returns the time of the keep-alive after which the session expires together with its claim, even if the holder dies. As with a maximum
   * hold time, the only margin is for clocks that count whole milliseconds.
   */
  private long finalRenewalAt() {
    return claim.expiresAt - ttlMillis + 2;
  }

  private long safeUntil(long sentAt) {
    return sentAt + ttlMillis * 9 / 10;
  }
}
