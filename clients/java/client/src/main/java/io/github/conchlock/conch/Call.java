package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import java.util.function.Consumer;

/** A request that the transport repeats until it has a final response. The lock of the core guards the fields and the callbacks. */
final class Call {
  Request request;
  final Consumer<Response> onResponse;
  final Consumer<ConchException> onError;

  /** The session that must be attached before the request is sent; null if there is none. */
  Session session;
  /** For how long the cluster may be without a leader. With NEVER, the call also outlasts silence and rejected connections. */
  long timeoutMillis = Clock.NEVER;
  /** The request must not be repeated after an unknown outcome. */
  boolean atMostOnce;
  /** The request has any number of responses. */
  boolean streaming;

  /** The ID on the current connection; 0 unless the request is in flight. */
  long id;
  int attempts;
  /** When the call began, on the {@link WaitClock}. */
  long startedAt;
  long sentAt;
  /** How much longer than usual the response may take, because the request is large. */
  long transferMillis;
  long resendAt;
  /** When a node first rejected the credential. */
  long unauthenticatedAt = Clock.NEVER;
  /** An attempt has ended in another way than a definite rejection. */
  boolean mayHaveEffect;

  Call(Request.Builder request, Consumer<Response> onResponse, Consumer<ConchException> onError) {
    this.request = request.build();
    this.onResponse = onResponse;
    this.onError = onError;
  }

  boolean outlastsOutage() {
    return timeoutMillis == Clock.NEVER;
  }
}
