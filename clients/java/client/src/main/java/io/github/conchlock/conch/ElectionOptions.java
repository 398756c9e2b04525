package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.ByteString;
import io.github.conchlock.conch.internal.api.CampaignRequest;
import io.github.conchlock.conch.internal.api.Request;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;

/** The options of a candidate. They are immutable, and can be used for any number of campaigns. */
public final class ElectionOptions {
  /** A candidate with the priority 0 and a TTL of 10 s, which waits without a limit. */
  public static final ElectionOptions DEFAULTS = builder().build();

  final CandidateHealth.Settings health; // null without a health check
  private final CampaignRequest template;
  private final long ttlMillis;
  private final long sessionDelayMillis;
  private final long waitMillis;

  private ElectionOptions(Builder builder) {
    template = CampaignRequest.newBuilder().putAllLabels(Labels.withDefaults(builder.labels)).setLockDelayMs(builder.claimDelayMillis())
        .setAtLeastMs(builder.atLeastMillis).setAtMostMs(builder.atMostMillis).setPriority(builder.priority).setPreempt(builder.preempt)
        .setTenureMs(builder.tenureMillis).setAgingMs(builder.agingMillis).build();
    ttlMillis = builder.ttlMillis;
    sessionDelayMillis = builder.sessionDelayMillis();
    waitMillis = builder.waitMillis;
    health = builder.healthCheck == null ? null : new CandidateHealth.Settings(
        builder.healthCheck, builder.healthIntervalMillis, builder.healthTimeoutMillis, builder.healthFailures);
  }

  /** Returns a builder that starts with the default options. */
  public static Builder builder() {
    return new Builder();
  }

  ClaimSpec toSpec(String name, String value) {
    CampaignRequest.Builder request = template.toBuilder().setName(name).setValue(ByteString.copyFromUtf8(value));
    return new ClaimSpec(name, Request.newBuilder().setCampaign(request).build(), ttlMillis, sessionDelayMillis, waitMillis,
        List.of(), true, true);
  }

  /** Builds {@link ElectionOptions}. */
  public static final class Builder extends ClaimBuilder<Builder> {
    private int priority;
    private boolean preempt;
    private long tenureMillis;
    private long agingMillis;
    private Callable<Boolean> healthCheck;
    private long healthIntervalMillis = 2_000;
    private long healthTimeoutMillis = 5_000;
    private int healthFailures = 3;

    private Builder() {}

    @Override
    Builder self() {
      return this;
    }

    /** Sets the priority, from -1000 to 1000. The candidate with the highest priority is elected next. */
    public Builder priority(int value) {
      priority = value;
      return this;
    }

    /** Replaces a leader that has a lower priority. */
    public Builder preempt() {
      preempt = true;
      return this;
    }

    /** Sets for how long after its election this leader cannot be preempted. */
    public Builder tenure(Duration duration) {
      tenureMillis = Clock.toMillis("tenure", duration);
      return this;
    }

    /** Sets the waiting time that counts as one priority point. All candidates must agree on it. The default is one minute. */
    public Builder aging(Duration duration) {
      agingMillis = Clock.toMillis("aging", duration);
      return this;
    }

    /**
     * Lets {@link Conch#lead} campaign and lead only while the check passes. The check fails if it throws, returns false or times out.
     * It runs on a thread of the client, and never twice at once, so a check that hangs also fails all later checks.
     *
     * <p>The candidate joins the queue after a pass, and leaves the queue after a failure. After {@link #healthFailures} failures in a
     * row, a leader loses its lease with the code UNHEALTHY. The next leader starts when the task returns, or after the lock delay.
     */
    public Builder healthCheck(Callable<Boolean> check) {
      healthCheck = Objects.requireNonNull(check);
      return this;
    }

    /** Sets the time between the end of one health check and the start of the next. The default is 2 s. */
    public Builder healthInterval(Duration duration) {
      healthIntervalMillis = toPositiveMillis("healthInterval", duration);
      return this;
    }

    /** Sets how long a health check may run before it counts as failed, and its thread is interrupted. The default is 5 s. */
    public Builder healthTimeout(Duration duration) {
      healthTimeoutMillis = toPositiveMillis("healthTimeout", duration);
      return this;
    }

    /** Sets the number of failed health checks in a row after which a leader resigns. The default is 3. */
    public Builder healthFailures(int count) {
      if (count < 1) {
        throw ConchException.invalid("healthFailures must be at least 1, got " + count);
      }
      healthFailures = count;
      return this;
    }

    /** Creates immutable election options from the builder's settings. */
    public ElectionOptions build() {
      return new ElectionOptions(this);
    }

    private static long toPositiveMillis(String option, Duration duration) {
      if (!duration.isPositive()) {
        throw ConchException.invalid(option + " must be positive, got " + duration);
      }
      return Clock.toMillis(option, duration);
    }
  }
}
