package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Code;
import java.lang.System.Logger.Level;
import java.util.Optional;

/** What the cluster has said about the client's credential. The lock of the core guards everything. */
final class CredentialStatus {
  /** A JWT gets no more notice, because its file is usually renewed shortly before its end. */
  private static final long FINAL_NOTICE_MILLIS = 30_000;
  /** A credential whose end has moved by less has not been renewed. */
  private static final long MIN_EXTENSION_MILLIS = 2_000;

  private final Core core;
  private long expiresAt = Long.MIN_VALUE;
  private boolean warned;
  private String rejection; // null while the cluster accepts the credential

  CredentialStatus(Core core) {
    this.core = core;
  }

  /** Warns once if the credential expires soon. expiresInMillis is 0 for a credential that never expires. */
  void onAccepted(long expiresInMillis, boolean expiresSoon) {
    long previous = expiresAt;
    expiresAt = Clock.now() + expiresInMillis;
    boolean isUnrenewed = expiresInMillis > 0 && expiresAt - MIN_EXTENSION_MILLIS < previous;
    boolean isSoon = expiresSoon || (isUnrenewed && expiresInMillis <= FINAL_NOTICE_MILLIS);
    if (isSoon && !warned) {
      core.workers.log(Level.WARNING, "the credential expires in " + expiresInMillis / 1000 + " s: renew it, or all locks will be lost");
    }
    warned = isSoon;
    rejection = null;
  }

  void onError(ConchException error) {
    if (error.is(Code.UNAUTHENTICATED)) {
      rejection = "the cluster rejects the credential: " + error.getMessage();
    }
  }

  Optional<String> rejection() {
    return Optional.ofNullable(rejection);
  }
}
