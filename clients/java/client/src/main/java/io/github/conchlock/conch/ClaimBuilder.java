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
  long ttlMillis = ClaimSpec.DEFAULT_TTL_MILLIS;
  long waitMillis = Clock.NEVER;
  long lockDelayMillis;
  long atLeastMillis;
  long atMostMillis;
  final Map<String, String> labels = new HashMap<>();

  ClaimBuilder() {}

  abstract B self();

  /** Limits the wait, after which the call throws {@link NotGrantedException}. Zero makes a try-lock. The default is no limit. */
  public B maxWait(Duration duration) {
    waitMillis = Clock.toMillis("maxWait", duration);
    return self();
  }

  /** Sets how long the lock outlives a holder that is paused or cut off: 500 ms to 24 hours, by default 10 s. */
  public B ttl(Duration duration) {
    ttlMillis = Clock.toMillis("ttl", duration);
    return self();
  }

  /** Sets for how long nobody gets the lock after it ended without a release: at most one hour. */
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
