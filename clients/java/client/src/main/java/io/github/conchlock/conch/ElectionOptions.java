package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.ByteString;
import io.github.conchlock.conch.internal.api.CampaignRequest;
import io.github.conchlock.conch.internal.api.Request;
import java.time.Duration;
import java.util.List;

/** The options of a candidate. They are immutable, and can be used for any number of campaigns. */
public final class ElectionOptions {
  /** A candidate with the priority 0 and a TTL of 10 s, which waits without a limit. */
  public static final ElectionOptions DEFAULTS = builder().build();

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

    /** Creates immutable election options from the builder's settings. */
    public ElectionOptions build() {
      return new ElectionOptions(this);
    }
  }
}
