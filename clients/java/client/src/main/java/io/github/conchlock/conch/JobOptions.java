package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.PlanRunRequest;
import java.time.Duration;

/** The options of {@link Conch#once}. They are immutable. */
public final class JobOptions {
  /** One attempt in each period, under a lock with a TTL of 10 s. */
  public static final JobOptions DEFAULTS = builder().build();

  final PlanRunRequest template;
  final LockOptions lock;

  private JobOptions(Builder builder) {
    template = builder.plan.build();
    lock = builder.lock.build();
  }

  /** Returns a builder that starts with the default options. */
  public static Builder builder() {
    return new Builder();
  }

  /** Builds {@link JobOptions}. */
  public static final class Builder {
    private final PlanRunRequest.Builder plan = PlanRunRequest.newBuilder();
    private final LockOptions.Builder lock = LockOptions.builder().allowLeader();

    private Builder() {}

    /** Repeats a failed run, with growing pauses, until its period ends. */
    public Builder retry() {
      plan.setRetry(true);
      return this;
    }

    /** Repeats a failed run, with at most this many runs of all callers in one period. */
    public Builder attempts(int limit) {
      if (limit < 1) {
        throw ConchException.invalid("attempts must be at least 1, got " + limit);
      }
      plan.setAttempts(limit);
      return this;
    }

    /** Sets how late a run may start before the cluster reports the job as late. */
    public Builder grace(Duration duration) {
      plan.setGraceMs(Clock.toMillis("grace", duration));
      return this;
    }

    /** Sets the TTL, within which a job that is cut off learns of its loss: 500 ms to 24 hours, by default 10 s. */
    public Builder ttl(Duration duration) {
      lock.ttl(duration);
      return this;
    }

    /** Sets how long after its deadline a job that has lost its lock may take to stop: at most one hour, by default 5.5 s. */
    public Builder lockDelay(Duration duration) {
      lock.lockDelay(duration);
      return this;
    }

    /** Sets a maximum time for a run, after which the job loses its lock. Zero, the default, means no limit. */
    public Builder atMost(Duration duration) {
      lock.atMost(duration);
      return this;
    }

    /** Adds a label for operators to the job's lock, beside the default labels host, pid, cmd and user. */
    public Builder label(String key, String value) {
      lock.label(key, value);
      return this;
    }

    /** Creates immutable job options from the builder's settings. */
    public JobOptions build() {
      return new JobOptions(this);
    }
  }
}
