package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.ByteString;
import io.github.conchlock.conch.internal.api.Compare;
import io.github.conchlock.conch.internal.api.DeleteOp;
import io.github.conchlock.conch.internal.api.Op;
import io.github.conchlock.conch.internal.api.RangeRequest;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.ResizeSemaphoreRequest;
import io.github.conchlock.conch.internal.api.Response;
import io.github.conchlock.conch.internal.api.Space;
import io.github.conchlock.conch.internal.api.TxnRequest;
import java.util.Objects;
import java.util.Optional;

/**
 * A client of one cluster. Create one for the application, and share it between threads. It connects at its first call, and uses two
 * connections and a few daemon threads for any number of locks.
 *
 * <pre>{@code
 * try (Conch conch = Conch.fromEnvironment()) {
 *   conch.withLock("import", lease -> store(lease.token()));
 * }
 * }</pre>
 *
 * <p>A call throws {@link ConchException} if the cluster rejects it, if no node responds for 5 s, or if the cluster has no leader for
 * 30 s. A queued lock request outlasts an outage, up to its own time limit, and then fails with the code UNAVAILABLE. An interrupt ends a
 * wait, and withdraws its request.
 *
 * <p>Any thread may wait, including a virtual thread. A ForkJoinPool replaces a thread that waits for the cluster, up to the pool's limit
 * of threads. Beyond that limit, the pool's other tasks stay queued until a wait ends.
 */
public final class Conch implements AutoCloseable {
  private static final int MAX_OPERATOR_LENGTH = 128;

  final Core core;

  /**
   * A function that runs under a lease.
   *
   * @param <L> the kind of lease
   * @param <E> the exception that the function throws
   */
  @FunctionalInterface
  public interface Task<L extends Lease, E extends Exception> {
    /** Does the protected work. */
    void run(L lease) throws E;
  }

  /**
   * A function that runs under a lease, and has a result.
   *
   * @param <L> the kind of lease
   * @param <T> the result
   * @param <E> the exception that the function throws
   */
  @FunctionalInterface
  public interface Work<L extends Lease, T, E extends Exception> {
    /** Does the protected work. The result may be null. */
    T call(L lease) throws E;
  }

  /**
   * A periodic job.
   *
   * @param <E> the exception that the job throws
   */
  @FunctionalInterface
  public interface Job<E extends Exception> {
    /** Does the work of one period, under the job's lock. */
    void run(Lease lease, JobRun run) throws E;
  }

  private Conch(ClientConfig config) {
    core = Core.start(Objects.requireNonNull(config));
  }

  /** Returns a client with the settings of {@link ClientConfig#fromEnvironment}. */
  public static Conch fromEnvironment() {
    return create(ClientConfig.fromEnvironment().build());
  }

  /** Returns a client with the given settings. */
  public static Conch create(ClientConfig config) {
    return new Conch(config);
  }

  /** Waits without a time limit for an exclusive lock. Closing the lease releases the lock. */
  public Lease lock(String name) throws InterruptedException {
    return lock(name, LockOptions.DEFAULTS);
  }

  /**
   * Waits for a lock with the given options. Closing the lease releases the lock.
   *
   * @throws NotGrantedException if the time for waiting is over
   */
  public Lease lock(String name, LockOptions options) throws InterruptedException {
    return new Lease(Acquirer.acquire(core, options.toSpec(name), userOf(options)));
  }

  /** Acquires an exclusive lock if it is free. It ignores interrupts. */
  public Optional<Lease> tryLock(String name) {
    return tryLock(name, LockOptions.DEFAULTS);
  }

  /** Acquires a lock if it is free. It ignores interrupts, and the option maxWait. */
  public Optional<Lease> tryLock(String name, LockOptions options) {
    try {
      return Optional.of(new Lease(Acquirer.acquireUninterruptibly(core, options.toSpec(name).withWait(0), userOf(options))));
    } catch (NotGrantedException e) {
      return Optional.empty();
    }
  }

  /** Waits for an exclusive lock, runs the task on the current thread, and releases the lock. A loss interrupts the task. */
  public <E extends Exception> void withLock(String name, Task<Lease, E> task) throws E, InterruptedException {
    withLock(name, LockOptions.DEFAULTS, task);
  }

  /**
   * Waits for a lock, runs the task on the current thread, and releases the lock. If the lock is lost, the thread is interrupted. That
   * interrupt is cleared when the task ends. If the task throws after a cancellation (a loss, an interrupt, a TimeoutException or
   * {@link #close}), the next holder starts one lock delay after the cancellation, because work in other threads or processes may still
   * run. Otherwise the next holder starts as soon as the task ends.
   *
   * @throws NotGrantedException if the time for waiting is over
   * @throws LockLostException if the lock was lost before the task ended; an exception of the task is then suppressed. The loss of an
   *     enclosing lock or leadership also ends the wait with this exception.
   */
  public <E extends Exception> void withLock(String name, LockOptions options, Task<Lease, E> task) throws E, InterruptedException {
    callWithLock(name, options, asWork(task));
  }

  /** Waits for a lock, calls the function on the current thread, releases the lock, and returns the result. A loss interrupts the call. */
  public <T, E extends Exception> T callWithLock(String name, LockOptions options, Work<Lease, T, E> work) throws E, InterruptedException {
    Objects.requireNonNull(work);
    return LockScope.runAndRelease(new Lease(Acquirer.acquire(core, options.toSpec(name), Thread.currentThread())), work);
  }

  /** Returns a reentrant {@link java.util.concurrent.locks.Lock} for an exclusive lock. It sends no request. */
  public FencedLock newLock(String name) {
    return newLock(name, LockOptions.DEFAULTS);
  }

  /**
   * Returns a reentrant {@link java.util.concurrent.locks.Lock} with options, of which maxWait is ignored. It admits as many threads at
   * once as the options shared and permits allow. It sends no request.
   */
  public FencedLock newLock(String name, LockOptions options) {
    return new FencedLock(core, options.toSpec(name));
  }

  /** Waits until this client leads the election. Observers see the value, such as the leader's address. */
  public Leadership elect(String name, String value) throws InterruptedException {
    return elect(name, value, ElectionOptions.DEFAULTS);
  }

  /**
   * Waits until this client leads the election, with options such as a priority. Observers see the value, such as the leader's address.
   *
   * @throws NotGrantedException if the time for waiting is over
   */
  public Leadership elect(String name, String value, ElectionOptions options) throws InterruptedException {
    if (options.health != null) {
      throw ConchException.invalid(name + ": elect runs no health check; call lead instead");
    }
    return new Leadership(Acquirer.acquire(core, options.toSpec(name, value), null));
  }

  /** Campaigns with the default options, and runs the task while this client leads. After a loss, it campaigns again. */
  public void lead(String name, String value, Task<Leadership, ?> task) throws InterruptedException {
    lead(name, value, ElectionOptions.DEFAULTS, task);
  }

  /**
   * Runs a singleton worker on the current thread: it campaigns, runs the task while this client leads, and resigns. A loss interrupts
   * the task. After a loss, an outage or an exception of the task, which is logged, it campaigns again, with a pause that grows from
   * 0.1 s to 15 s. It returns when the task returns as the leader. Only a {@link ElectionOptions.Builder#healthCheck health check} replaces
   * a leader whose task hangs. The call never runs two tasks at once, so it logs errors while a task ignores its loss.
   *
   * @throws InterruptedException if the application interrupts the thread, and the task passes that on or keeps the flag
   * @throws ConchException if the client is closed, the time for waiting is over, or the options are invalid
   */
  public void lead(String name, String value, ElectionOptions options, Task<Leadership, ?> task) throws InterruptedException {
    LeadLoop.run(core, options.toSpec(name, value), options.health, Objects.requireNonNull(task));
  }

  /** Runs the job on the current thread with the default options, unless it already ran in this period on any machine. */
  public <E extends Exception> JobResult once(String name, Schedule schedule, Job<E> job) throws E, InterruptedException {
    return once(name, schedule, JobOptions.DEFAULTS, job);
  }

  /**
   * Runs the job on the current thread, unless it already ran in this period on any machine. The job shares its lock and history with
   * {@code conch once}. An exception of the job is recorded as exit code 1, and rethrown. A loss of the lock interrupts the job.
   * If the cluster is unavailable, the call waits for up to the job's grace time, which by default is at most 10 minutes. It waits
   * as long to record the result of a job that has ended under its lock.
   *
   * @throws NotGrantedException if the previous period's run outlasts this period
   * @throws LockLostException if the job has lost its lock before it ended
   * @throws ConchException with the code CLOCK_SKEW if a wrong clock has moved the call into another period
   */
  public <E extends Exception> JobResult once(String name, Schedule schedule, JobOptions options, Job<E> job)
      throws E, InterruptedException {
    return new JobCall<>(core, name, schedule, options, job).run();
  }

  /**
   * Changes the capacity of a semaphore, even while it is in use. Holders keep their permits.
   *
   * @throws ConchException with the code UNKNOWN_OUTCOME if the response is lost; the resize may then still take effect
   */
  public void resize(String name, int capacity) throws InterruptedException {
    if (capacity < 1) {
      throw ConchException.invalid(name + ": the capacity must be at least 1, got " + capacity);
    }
    String by = (Labels.user() + "@" + Labels.host()).replaceAll("[^ -~]", "?");
    ResizeSemaphoreRequest.Builder resize = ResizeSemaphoreRequest.newBuilder().setName(name).setCapacity(capacity)
        .setBy(by.substring(0, Math.min(by.length(), MAX_OPERATOR_LENGTH)));
    Futures.await(core.request(Request.newBuilder().setResizeSemaphore(resize), true)); // A late copy could undo a later resize.
  }

  /** Returns the value of a key as UTF-8 text, if the key exists. The read is linearizable. */
  public Optional<String> get(String key) throws InterruptedException {
    Response response = core.read(Request.newBuilder().setRange(RangeRequest.newBuilder().setKey(ByteString.copyFromUtf8(key))));
    return response.getRange().getKvsList().stream().findFirst().map(record -> record.getValue().toStringUtf8());
  }

  /** Deletes a key if it has the expected value, in one atomic step. After an interrupt or an outage, the key may have been deleted. */
  public void deleteIfEquals(String key, String expected) throws InterruptedException {
    ByteString keyBytes = ByteString.copyFromUtf8(key);
    TxnRequest.Builder txn = TxnRequest.newBuilder()
        .addCompares(Compare.newBuilder().setTarget(Compare.Target.VALUE).setKey(keyBytes).setValue(ByteString.copyFromUtf8(expected)))
        .addSuccess(Op.newBuilder().setDelete(DeleteOp.newBuilder().setKey(keyBytes)));
    Futures.await(core.request(Request.newBuilder().setTxn(txn), true)); // A late copy could delete a later write of the same value.
  }

  /** Reports the value of a key to the listener, now and after each change. */
  public Watch watch(String key, WatchListener listener) throws InterruptedException {
    return Watch.start(core, Space.KEYS, key, listener);
  }

  /** Reports the value of an election's leader to the listener, now and after each change. */
  public Watch watchLeader(String name, WatchListener listener) throws InterruptedException {
    return Watch.start(core, Space.ELECTIONS, name, listener);
  }

  /**
   * Closes the client. Waits and later calls fail with the code CLOSED, watches end, and leases are lost with that code. Leases from
   * lock and elect are released now, unless they have the option outliveClient. The lock of a running function or a {@link FencedLock}
   * stays held, and is renewed, until the function returns or the thread unlocks. This method waits for that for up to 5 s.
   * If a cancelled function has thrown an exception, the method also waits until its lock delay is over, and ignores interrupts.
   * When it returns, every waiting request has been withdrawn, or a logged warning has named its lock.
   */
  @Override
  public void close() {
    core.close();
  }

  private static Thread userOf(LockOptions options) {
    return options.outlivesClient ? Thread.currentThread() : null;
  }

  static <L extends Lease, E extends Exception> Work<L, Void, E> asWork(Task<L, E> task) {
    Objects.requireNonNull(task);
    return lease -> {
      task.run(lease);
      return null;
    };
  }
}
