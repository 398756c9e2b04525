package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.ClaimItem;
import io.github.conchlock.conch.internal.api.Mode;
import io.github.conchlock.conch.internal.api.Request;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.stream.Stream;

/**
 * What a caller requests: locks, or a leadership.
 *
 * @param template an Acquire or a Campaign without its session and its timeout
 * @param sessionDelayMillis how much longer the session lasts in the cluster than the TTL that the client counts
 * @param waitMillis 0 for a try-lock, or NEVER
 * @param heldClaims the claims of the option under, whose loss ends the wait
 * @param allowsLeader a leader or lock of the same name causes only a warning
 * @param endsAtDeath conch supervise ends the session if this process dies
 */
record ClaimSpec(String name, Request template, long ttlMillis, long sessionDelayMillis, long waitMillis, List<Claim> heldClaims,
    boolean allowsLeader, boolean endsAtDeath) {
  static final long DEFAULT_TTL_MILLIS = 10_000;
  static final long DEFAULT_LOCK_DELAY_MILLIS = 5_500;
  private static final long MIN_TTL_MILLIS = 500;
  private static final long MAX_TTL_MILLIS = Duration.ofHours(24).toMillis();
  /** The cluster's limit for a timeout. */
  private static final long MAX_WAIT_MILLIS = Duration.ofDays(365).toMillis();
  private static final int MAX_NAME_BYTES = 512;
  private static final int MAX_UNDER = 64;

  ClaimSpec {
    checkName(name);
    template.getAcquire().getItemsList().stream().skip(1).forEach(item -> checkName(item.getName()));
    waitMillis = waitMillis > MAX_WAIT_MILLIS ? Clock.NEVER : waitMillis;
  }

  private static void checkName(String name) {
    byte[] bytes = name.getBytes(StandardCharsets.UTF_8);
    if (bytes.length < 1 || bytes.length > MAX_NAME_BYTES) {
      throw ConchException.invalid("a name must have 1 to " + MAX_NAME_BYTES + " bytes of UTF-8, got " + bytes.length);
    }
    if (!name.equals(new String(bytes, StandardCharsets.UTF_8))) {
      throw ConchException.invalid(name + ": the name must not contain an unpaired surrogate");
    }
  }

  boolean isElection() {
    return template.hasCampaign();
  }

  /** Reports whether this is a request for a shared lock or for permits. */
  boolean admitsSeveralHolders() {
    return !isElection() && template.getAcquire().getItems(0).getMode() != Mode.EXCLUSIVE;
  }

  long atLeastMillis() {
    return Math.max(template.getAcquire().getAtLeastMs(), template.getCampaign().getAtLeastMs());
  }

  long atMostMillis() {
    return Math.max(template.getAcquire().getAtMostMs(), template.getCampaign().getAtMostMs());
  }

  long lockDelayMillis() {
    return Math.max(template.getAcquire().getLockDelayMs(), template.getCampaign().getLockDelayMs());
  }

  /** Returns the time that a holder gets to stop after a loss. */
  long totalDelayMillis() {
    return sessionDelayMillis + lockDelayMillis();
  }

  /**
   * Returns the TTL of the session in the cluster. A delay that exceeds the limit is covered by the last tenth of the TTL, on which the
   * client does not rely. An invalid TTL stays as it is, so that the cluster rejects it.
   */
  long sessionTtlMillis() {
    boolean isValid = ttlMillis >= MIN_TTL_MILLIS && ttlMillis <= MAX_TTL_MILLIS;
    return isValid ? Math.min(ttlMillis + sessionDelayMillis, MAX_TTL_MILLIS) : ttlMillis;
  }

  List<String> names() {
    return isElection() ? List.of(name) : template.getAcquire().getItemsList().stream().map(ClaimItem::getName).toList();
  }

  /**
   * Reports whether the claim may travel with OpenSession. Without a response, such a claim is slow to cancel, so it must not block
   * others for long, or depose a leader.
   */
  boolean mayOpenSession() {
    return ttlMillis <= DEFAULT_TTL_MILLIS && atLeastMillis() == 0 && !template.getCampaign().getPreempt();
  }

  /** Says which locks may stay held after an unconfirmed withdrawal, and for how long. */
  String describeLeftBehind() {
    long seconds = (sessionTtlMillis() + atLeastMillis() + lockDelayMillis() + 999) / 1000;
    return "the cluster has not confirmed the cancellation, so " + String.join(", ", names()) + " may stay held for up to " + seconds
        + " s";
  }

  ClaimSpec withWait(long millis) {
    return new ClaimSpec(name, template, ttlMillis, sessionDelayMillis, millis, heldClaims, allowsLeader, endsAtDeath);
  }

  /** Shortens the wait to a deadline of {@link Clock}. A wait without a limit and a try-lock stay as they are. */
  ClaimSpec withWaitUntil(long deadline) {
    return waitMillis == 0 || waitMillis == Clock.NEVER ? this : withWait(Math.max(1, deadline - Clock.now()));
  }

  /** Adds the tokens of locks that the caller holds while it waits. */
  ClaimSpec under(List<Long> tokens) {
    if (tokens.isEmpty() || isElection()) {
      return this;
    }
    List<Long> all = Stream.concat(template.getAcquire().getUnderList().stream(), tokens.stream()).distinct().limit(MAX_UNDER).toList();
    Request extended = Request.newBuilder().setAcquire(template.getAcquire().toBuilder().clearUnder().addAllUnder(all)).build();
    return new ClaimSpec(name, extended, ttlMillis, sessionDelayMillis, waitMillis, heldClaims, allowsLeader, endsAtDeath);
  }

  /** Returns the request for a session, with the part of the wait that is left. */
  Request.Builder request(long session, long leftMillis) {
    boolean isTry = waitMillis == 0;
    long wait = isTry || waitMillis == Clock.NEVER ? 0 : Math.max(1, leftMillis);
    if (isElection()) {
      return Request.newBuilder()
          .setCampaign(template.getCampaign().toBuilder().setSession(session).setSequence(Claim.SEQUENCE).setTry(isTry).setWaitMs(wait));
    }
    return Request.newBuilder()
        .setAcquire(template.getAcquire().toBuilder().setSession(session).setSequence(Claim.SEQUENCE).setTry(isTry).setWaitMs(wait));
  }
}
