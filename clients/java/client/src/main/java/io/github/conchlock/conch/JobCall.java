package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.ByteString;
import io.github.conchlock.conch.internal.api.Code;
import io.github.conchlock.conch.internal.api.Compare;
import io.github.conchlock.conch.internal.api.Op;
import io.github.conchlock.conch.internal.api.PlanRunRequest;
import io.github.conchlock.conch.internal.api.PlanRunResponse;
import io.github.conchlock.conch.internal.api.PutOp;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import io.github.conchlock.conch.internal.api.TxnRequest;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Function;
import java.util.function.Predicate;

/** One call of {@link Conch#once}. It follows the cluster's plans, as "Periodic jobs" in docs/wire-protocol.md describes. */
final class JobCall<E extends Exception> {
  private static final int MAX_RECORD_ATTEMPTS = 10;
  /** The time between two plans while the call is queued. */
  private static final long CHECK_INTERVAL_MILLIS = 1000;
  /** The time between two tries during an outage. */
  private static final long OUTAGE_PAUSE_MILLIS = 1000;
  private static final long MAX_DEFAULT_GRACE_MILLIS = 600_000;

  /** Ends the wait for the lock, because the job was paused or another call has started the period's run. */
  private static final class NothingToRun extends RuntimeException {
    private static final long serialVersionUID = 1;
    private final transient PlanRunResponse plan;

    NothingToRun(PlanRunResponse plan) {
      super(null, null, false, false);
      this.plan = plan;
    }
  }

  private final Core core;
  private final ClaimSpec spec;
  private final Conch.Job<E> job;
  private final PlanRunRequest.Builder request;
  private final boolean retries;
  private final RetryLog retryLog;
  private Lease lease; // null without the lock
  private JobRun ownRun; // null until this call has run the job
  /** What the last run has thrown; null if it succeeded. It is an E, or unchecked. */
  private Throwable failure;
  private ConchException recordError;
  private long skewMillis;

  JobCall(Core core, String name, Schedule schedule, JobOptions options, Conch.Job<E> job) {
    this.core = core;
    retryLog = new RetryLog(core);
    this.job = Objects.requireNonNull(job);
    spec = options.lock.toSpec(name);
    request = schedule.template.toBuilder().setName(name).setHost(Labels.host()).setUser(Labels.user());
    request.setAll(options.template);
    retries = options.template.getRetry() || options.template.getAttempts() > 0;
  }

  JobResult run() throws E, InterruptedException {
    try {
      tryLock();
      PlanRunResponse plan = plan();
      while (plan.getAction() == PlanRunResponse.Action.RUN || plan.getAction() == PlanRunResponse.Action.WAIT) {
        plan = plan.getAction() == PlanRunResponse.Action.RUN ? runJob(plan) : waitForLock(plan);
      }
      return finish(plan);
    } catch (ConchException | InterruptedException e) {
      if (failure != null && failure != e) {
        e.addSuppressed(failure);
      }
      throw e;
    } finally {
      release();
    }
  }

  /** Acquires the lock unless another client holds it, and waits through an outage. */
  private void tryLock() throws InterruptedException {
    long giveUpAt = Clock.now() + outageWaitMillis();
    while (true) {
      try {
        hold(Acquirer.acquire(core, spec.withWait(0), Thread.currentThread()));
        return;
      } catch (NotGrantedException e) {
        core.workers.log(Level.DEBUG, "the job's lock is held: " + e.getMessage());
        return;
      } catch (ConchException e) {
        if (!mayWaitForCluster(e, giveUpAt)) {
          throw e;
        }
        retryLog.warn("job " + spec.name() + ": waiting for the cluster", e);
      }
      core.sleep(OUTAGE_PAUSE_MILLIS);
    }
  }

  private boolean mayWaitForCluster(ConchException error, long giveUpAt) {
    return error.isRetryable() && !core.transport.hasTlsMismatch && Clock.now() + OUTAGE_PAUSE_MILLIS < giveUpAt;
  }

  /** Returns how long the call waits for an unavailable cluster: the grace time, or by default at most half a period. */
  private long outageWaitMillis() {
    PlanRunRequest fields = request.build();
    long everyMillis = fields.getCron().isEmpty() ? fields.getEveryMs() : Long.MAX_VALUE;
    if (fields.getGraceMs() > 0) {
      return Math.min(fields.getGraceMs(), everyMillis);
    }
    boolean mayBeDueEveryMinute = !fields.getCron().isEmpty() && !fields.getCron().matches("\\s*(@|\\d+\\s).*");
    return Math.min((mayBeDueEveryMinute ? 60_000 : everyMillis) / 2, MAX_DEFAULT_GRACE_MILLIS);
  }

  private void hold(Claim claim) {
    synchronized (core) {
      claim.needsRelease = true;
    }
    lease = new Lease(claim);
  }

  /** After a failure of its own, the call stays in the queue, because it needs the result of the next run. */
  private void checkStillDue() {
    if (failure != null) {
      return;
    }
    try {
      PlanRunResponse plan = plan();
      if (plan.getAction() != PlanRunResponse.Action.WAIT) {
        throw new NothingToRun(plan);
      }
    } catch (ConchException e) {
      core.workers.log(Level.DEBUG, "the queued call cannot read its job, and keeps its place: " + e.getMessage());
    }
  }

  private void release() {
    if (lease != null) {
      lease.releaseAfterFunction();
      lease = null;
    }
  }

  private PlanRunResponse runJob(PlanRunResponse plan) {
    ownRun = JobRun.of(plan.getRun());
    long life = readLife();
    long startedAt = Clock.now();
    failure = null;
    try {
      LockScope.run(lease, Conch.asWork(held -> job.run(held, ownRun)));
    } catch (Exception | Error e) {
      failure = e;
    }
    lease.claim.warnsOfLoss = false;
    PlanRunResponse done = PlanRunResponse.newBuilder().setAction(PlanRunResponse.Action.DONE).build();
    boolean isEnclosingLost = LockScope.enclosingClaims().stream().anyMatch(outer -> outer.involuntaryLoss() != null);
    boolean mayRetry = retries && !isEnclosingLost && !(failure instanceof InterruptedException) && !(failure instanceof Error);
    if (failure != null && mayRetry) {
      retryLog.warn("job " + spec.name() + ": this attempt has failed", failure);
    }
    if (failure != null && !lease.isHeld()) {
      release();
      return mayRetry ? plan() : done;
    }
    request.setEnded(true).setExitCode(failure == null ? 0 : 1).setDurationMs(Clock.now() - startedAt);
    try {
      PlanRunResponse next = recordResult(life);
      return mayRetry && failure != null ? next : done;
    } catch (ConchException e) {
      Core.LOG.log(Level.WARNING, "job {0}: the result was not recorded, so the run counts as lost: {1}", spec.name(), e.getMessage());
      recordError = e;
      return done;
    } finally {
      request.clearEnded().clearExitCode().clearDurationMs();
    }
  }

  /**
   * Records the result of a run that has ended under its lock, and waits through an outage. The write needs neither the lock nor its
   * session: the plan changes only the run with this token, and a later attempt changes the key's revision. The lock stays unreleased
   * meanwhile, so that no other caller repeats the run first. life is the incarnation of the cluster that has granted the token.
   */
  private PlanRunResponse recordResult(long life) {
    long giveUpAt = Clock.now() + Math.max(outageWaitMillis(), spec.ttlMillis());
    Function<Request.Builder, Response> send = message -> {
      long timeoutMillis = Math.min(giveUpAt - Clock.now(), Transport.LEADERLESS_TIMEOUT_MILLIS);
      Response response = Futures.join(core.request(message, false, timeoutMillis));
      if (readLife() != life) { // Another run may have the same token there.
        throw new ConchException(Code.SESSION_OVER, "the cluster was rebuilt");
      }
      return response;
    };
    for (boolean isFirst = true; ; isFirst = false) {
      try {
        return plan(send, write -> send.apply(Request.newBuilder().setTxn(write)).getTxn().getSucceeded());
      } catch (ConchException e) {
        if (!mayWaitForCluster(e, giveUpAt) || Interrupts.hasCaused(failure)) {
          throw e;
        }
        if (isFirst) {
          core.workers.log(Level.WARNING,
              "job " + spec.name() + " finished; waiting for the cluster to record its result: " + e.getMessage());
        }
        pauseUnlessInterrupted(e);
      }
    }
  }

  /** An interrupt ends the tries with the outage's error, and its flag stays set. */
  private void pauseUnlessInterrupted(ConchException outage) {
    try {
      core.sleep(OUTAGE_PAUSE_MILLIS);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw outage;
    }
  }

  private long readLife() {
    synchronized (core) {
      return core.transport.life();
    }
  }

  private PlanRunResponse waitForLock(PlanRunResponse plan) throws InterruptedException {
    release();
    core.sleep(plan.getDelayMs());
    try {
      hold(Acquirer.acquire(core, spec.withWait(plan.getWaitMs()), Thread.currentThread(), CHECK_INTERVAL_MILLIS, this::checkStillDue));
    } catch (NothingToRun e) {
      return e.plan;
    } catch (ConchException e) {
      boolean hasTimedOut = e instanceof NotGrantedException || e.is(Code.UNAVAILABLE);
      if (failure == null || !hasTimedOut) {
        throw e;
      }
      return PlanRunResponse.newBuilder().setAction(PlanRunResponse.Action.DONE).build();
    }
    return plan();
  }

  /** Asks for the next step, and writes its record only while the lock is held. */
  private PlanRunResponse plan() {
    return plan(message -> Futures.join(core.request(message, false)),
        write -> Futures.join(lease.writeFenced(Op.newBuilder().setTxn(write))).getTxn().getResults(0).getTxn().getSucceeded());
  }

  /** Asks for the next step, and writes its record. commit reports false if the record has changed since the plan was made. */
  private PlanRunResponse plan(Function<Request.Builder, Response> ask, Predicate<TxnRequest.Builder> commit) {
    for (int attempt = 0; attempt < MAX_RECORD_ATTEMPTS; attempt++) {
      request.setCalledUnixMs(System.currentTimeMillis()).setToken(lease == null ? 0 : lease.token());
      PlanRunResponse plan = ask.apply(Request.newBuilder().setPlanRun(request)).getPlanRun();
      request.setState(plan.getState());
      if (plan.getRecord().isEmpty() || commit.test(writeIfUnchanged(plan))) {
        skewMillis = skewMillis == 0 ? plan.getSkewMs() : skewMillis;
        return plan;
      }
    }
    throw new ConchException(Code.UNAVAILABLE, "job " + spec.name() + ": another client keeps changing the key once/" + spec.name());
  }

  private TxnRequest.Builder writeIfUnchanged(PlanRunResponse plan) {
    ByteString key = ByteString.copyFromUtf8("once/" + spec.name());
    return TxnRequest.newBuilder()
        .addCompares(Compare.newBuilder().setTarget(Compare.Target.MOD).setKey(key).setNumber(plan.getModRevision()))
        .addSuccess(Op.newBuilder().setPut(PutOp.newBuilder().setKey(key).setValue(plan.getRecord())));
  }

  private JobResult finish(PlanRunResponse plan) throws E {
    boolean hasSucceededElsewhere = plan.hasRun() && plan.getRun().getExited() && plan.getRun().getExitCode() == 0;
    boolean ran = ownRun != null && failure == null;
    String skew = "job " + spec.name() + ": this machine's clock is " + Duration.ofMillis(Math.abs(skewMillis))
        + (skewMillis > 0 ? " ahead of" : " behind") + " the cluster's, which has moved the call into another period: correct the clock";
    if (failure != null && !hasSucceededElsewhere) {
      if (skewMillis != 0) {
        Core.LOG.log(Level.WARNING, skew);
      }
      throwFailure();
    }
    if (skewMillis != 0) {
      throw new ConchException("CLOCK_SKEW", skew + (ran ? "; the job ran" : "; the job did not run"), null);
    }
    Optional<JobRun> periodRun = plan.hasRun() ? Optional.of(JobRun.of(plan.getRun())) : Optional.empty();
    return new JobResult(ran, plan.getAction() == PlanRunResponse.Action.PAUSED, ran ? Optional.of(ownRun) : periodRun,
        Optional.ofNullable(recordError));
  }

  @SuppressWarnings("unchecked") // The cast is erased, so it also passes unchecked exceptions.
  private void throwFailure() throws E {
    if (failure instanceof Error error) {
      throw error;
    }
    throw (E) failure;
  }
}
