package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.AcquireRequest;
import io.github.conchlock.conch.internal.api.ClaimItem;
import io.github.conchlock.conch.internal.api.Mode;
import io.github.conchlock.conch.internal.api.Request;
import java.util.List;

/** The options of a lock request. They are immutable, and can be used for any number of requests. */
public final class LockOptions {
  /** An exclusive lock with a TTL of 10 s, for which the caller waits without a limit. */
  public static final LockOptions DEFAULTS = builder().build();

  final boolean outlivesClient;
  private final boolean allowsLeader;
  private final AcquireRequest template;
  private final ClaimItem item;
  private final List<String> otherNames;
  private final List<Claim> heldClaims;
  private final long ttlMillis;
  private final long sessionDelayMillis;
  private final long waitMillis;

  private LockOptions(Builder builder) {
    template = AcquireRequest.newBuilder().putAllLabels(Labels.withDefaults(builder.labels)).setLockDelayMs(builder.claimDelayMillis())
        .setAtLeastMs(builder.atLeastMillis).setAtMostMs(builder.atMostMillis).setAny(!builder.or.isEmpty())
        .addAllUnder(builder.under.stream().map(Lease::token).toList()).build();
    heldClaims = builder.under.stream().map(lease -> lease.claim).toList();
    Mode mode = builder.shared ? Mode.SHARED : Mode.EXCLUSIVE;
    item = ClaimItem.newBuilder().setMode(builder.permits > 0 ? Mode.PERMITS : mode).setPermits(builder.permits)
        .setCapacity(builder.capacity).build();
    otherNames = builder.or.isEmpty() ? builder.and : builder.or;
    ttlMillis = builder.ttlMillis;
    sessionDelayMillis = builder.sessionDelayMillis();
    waitMillis = builder.waitMillis;
    outlivesClient = builder.outlivesClient;
    allowsLeader = builder.allowsLeader;
  }

  /** Returns a builder that starts with the default options. */
  public static Builder builder() {
    return new Builder();
  }

  ClaimSpec toSpec(String name) {
    AcquireRequest.Builder request = template.toBuilder().addItems(item.toBuilder().setName(name));
    otherNames.forEach(other -> request.addItems(item.toBuilder().setName(other)));
    return new ClaimSpec(name, Request.newBuilder().setAcquire(request).build(), ttlMillis, sessionDelayMillis, waitMillis, heldClaims,
        allowsLeader, !outlivesClient);
  }

  /** Builds {@link LockOptions}. */
  public static final class Builder extends ClaimBuilder<Builder> {
    private boolean shared;
    private boolean outlivesClient;
    private boolean allowsLeader;
    private int permits;
    private int capacity;
    private List<String> and = List.of();
    private List<String> or = List.of();
    private List<Lease> under = List.of();

    private Builder() {}

    @Override
    Builder self() {
      return this;
    }

    /** Requests a shared lock, which excludes only exclusive holders. */
    public Builder shared() {
      shared = true;
      return this;
    }

    /** Requests count permits of a semaphore that has total permits. All callers must agree on the total. */
    public Builder permits(int count, int total) {
      if (count < 1 || count > total) {
        throw ConchException.invalid("cannot request " + count + " of " + total + " permits: must be between 1 and the capacity");
      }
      permits = count;
      capacity = total;
      return this;
    }

    /** Also requests these locks. All locks are acquired together, or none. */
    public Builder and(String... names) {
      and = List.of(names);
      return this;
    }

    /** Accepts one of these locks instead. {@link Lease#name} says which lock was granted. */
    public Builder or(String... names) {
      or = List.of(names);
      return this;
    }

    /**
     * Names locks that the caller holds while it waits, for deadlock detection. The loss of such a lock ends the wait. Enclosing calls
     * of withLock count by themselves.
     */
    public Builder under(Lease... held) {
      under = List.of(held);
      return this;
    }

    /**
     * Keeps the lease of lock or tryLock held and renewed after {@link Conch#close}, until the lease itself is closed. If the process
     * dies, the lock lasts for its TTL and lock delay, also under conch supervise.
     */
    public Builder outliveClient() {
      outlivesClient = true;
      return this;
    }

    /**
     * Only logs a warning if another process leads an election with the lock's name, where the call would otherwise fail. It is meant for
     * schedulers, whose tasks must keep running. The lock does not exclude that leader.
     */
    public Builder allowLeader() {
      allowsLeader = true;
      return this;
    }

    /**
     * Creates immutable lock options from the builder's settings.
     *
     * @throws ConchException with the code INVALID_ARGUMENT if two options exclude each other
     */
    public LockOptions build() {
      if (!and.isEmpty() && !or.isEmpty()) {
        throw ConchException.invalid("and cannot be combined with or: request all of the locks, or one of them");
      }
      if (shared && permits > 0) {
        throw ConchException.invalid("shared cannot be combined with permits: request a shared lock, or permits of a semaphore");
      }
      return new LockOptions(this);
    }
  }
}
