package io.github.conchlock.conch;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;

/**
 * The options that locks and elections share.
 *
 * @param <B> the type of the builder
 */
public abstract sealed class ClaimBuilder<B extends ClaimBuilder<B>> permits LockOptions.Builder, ElectionOptions.Builder {
  private static final long UNSET = -1;

  long ttlMillis = ClaimSpec.DEFAULT_TTL_MILLIS;
  long waitMillis = Clock.NEVER;
  private long lockDelayMillis = UNSET;
  long atLeastMillis;
  long atMostMillis;
  final Map<String, String> labels = new HashMap<>();

  ClaimBuilder() {}

  abstract B self();

  /** Returns the lock delay that the request carries. A longer session would not delay the end of a maximum hold time. */
  long claimDelayMillis() {
    if (lockDelayMillis != UNSET) {
      return lockDelayMillis;
    }
    return atMostMillis == 0 ? 0 : ClaimSpec.DEFAULT_LOCK_DELAY_MILLIS;
  }

  /** Returns the lock delay that comes from a longer session, which costs neither memory in the cluster nor a request. */
  long sessionDelayMillis() {
    return lockDelayMillis == UNSET && atMostMillis == 0 ? ClaimSpec.DEFAULT_LOCK_DELAY_MILLIS : 0;
  }

  /** Limits the wait, after which the call throws {@link NotGrantedException}. Zero makes a try-lock. The default is no limit. */
  public B maxWait(Duration duration) {
    waitMillis = Clock.toMillis("maxWait", duration);
    return self();
  }

  /** Sets the TTL, within which a holder that is cut off learns of its loss: 500 ms to 24 hours, by default 10 s. */
  public B ttl(Duration duration) {
    ttlMillis = Clock.toMillis("ttl", duration);
    return self();
  }

  /**
   * Sets how long after its deadline a holder that has lost the lock may take to stop: at most one hour, by default 5.5 s. The next holder
   * starts earlier if the lease is closed.
   */
  public B lockDelay(Duration duration) {
    lockDelayMillis = Clock.toMillis("lockDelay", duration);
    return self();
  }

  /** Sets a minimum hold time, which outlasts the release: at most one hour. For longer periods, use {@link Conch#once}. */
  public B atLeast(Duration duration) {
    atLeastMillis = Clock.toMillis("atLeast", duration);
    return self();
  }

  /** Sets a maximum hold time, after which the lock is lost. Zero, the default, means no limit. */
  public B atMost(Duration duration) {
    atMostMillis = Clock.toMillis("atMost", duration);
    return self();
  }

  /** Adds a label for operators, beside the default labels host, pid, cmd and user. */
  public B label(String key, String value) {
    labels.put(Objects.requireNonNull(key), Objects.requireNonNull(value));
    return self();
  }
}
