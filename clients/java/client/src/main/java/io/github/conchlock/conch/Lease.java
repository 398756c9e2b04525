package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.ByteString;
import io.github.conchlock.conch.internal.api.Code;
import io.github.conchlock.conch.internal.api.Compare;
import io.github.conchlock.conch.internal.api.Op;
import io.github.conchlock.conch.internal.api.ProclaimRequest;
import io.github.conchlock.conch.internal.api.PutOp;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import io.github.conchlock.conch.internal.api.TxnRequest;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.LongFunction;

/** A granted lock. The client renews it in the background until it is closed or lost. A lease belongs to no thread. */
public sealed class Lease implements AutoCloseable permits Leadership {
  /** How long close waits for the warning about a loss to be logged. */
  private static final long LOG_TIMEOUT_MILLIS = 500;

  final Claim claim;
  private final Core core;
  private volatile boolean lossReported;

  Lease(Claim claim) {
    this.claim = claim;
    core = claim.core;
  }

  /** Returns the name of the lock. After a request with {@link LockOptions.Builder#or}, it is the lock that was granted. */
  public String name() {
    return names().get(0);
  }

  /** Returns the names of all locks that were acquired together. */
  public List<String> names() {
    return claim.names();
  }

  /** Returns the fencing token, which is larger than the tokens of all earlier holders. */
  public long token() {
    return claim.grant.token();
  }

  /** Returns the ID of the session that holds the lock, under which operators see this holder. */
  public long session() {
    return claim.session.id;
  }

  /** Returns how the previous holder ended, if that is known. */
  public Optional<Predecessor> predecessor() {
    return claim.grant.predecessor();
  }

  /** Returns for how long the lock is safe without another keep-alive. It is zero once the lock is lost or released. */
  public Duration remaining() {
    synchronized (core) {
      return claim.loss() != null ? Duration.ZERO : Duration.ofMillis(Math.max(1, claim.deadline() - Clock.now()));
    }
  }

  /** Reports whether the lock is still held. It sends no request. */
  public boolean isHeld() {
    return !remaining().isZero();
  }

  /**
   * Checks that the lock is still held. It sends no request.
   *
   * @throws LockLostException if another client may hold the lock
   */
  public void check() {
    synchronized (core) {
      ConchException loss = claim.loss();
      if (loss != null) {
        lossReported = true;
        throw loss.copy();
      }
    }
  }

  /**
   * Sets a maximum hold time from now, which a later call can extend or shorten. The lease is lost when that time is over. The client
   * renews the lease only as far as that time, so a holder that dies keeps the lock until then, or for one TTL if that is shorter.
   * The lock delay follows. Under conch supervise, a dead holder keeps the lock only with the option outliveClient.
   * The call waits for the cluster for up to 5 s, and ignores interrupts. It cannot extend the option atMost.
   *
   * @throws LockLostException if another client may hold the lock
   * @throws ConchException with the code UNAVAILABLE if the cluster has not confirmed the renewal, which the client keeps trying
   */
  public void expireAfter(Duration duration) {
    long millis = Clock.toMillis("expireAfter", duration);
    CompletableFuture<Void> renewal;
    synchronized (core) {
      check();
      claim.expiresAt = Math.min(Clock.NEVER, Clock.now() + millis);
      core.noteDeadline(claim.expiresAt);
      renewal = claim.session.renewNow();
    }
    Futures.joinDone(CompletableFuture.anyOf(renewal, claim.ended), Transport.SILENCE_TIMEOUT_MILLIS);
    if (!renewal.isDone()) {
      check();
      throw new ConchException(Code.UNAVAILABLE, name() + ": the cluster has not confirmed the renewal of the lock");
    }
  }

  /**
   * Returns a new future that completes with the reason when the lock is lost, on a thread that may block. If the lock is released
   * first, the future is cancelled.
   */
  public CompletableFuture<LockLostException> onLost() {
    CompletableFuture<LockLostException> lost = new CompletableFuture<>();
    synchronized (core) {
      claim.ended.thenAccept(reason -> {
        boolean wasReleased = claim.wasReleasedWhileHeld;
        core.workers.run(wasReleased ? () -> lost.cancel(false) : () -> lost.complete((LockLostException) reason));
      });
    }
    return lost;
  }

  /**
   * Sets a key if the lock is still held, which the cluster checks. After an interrupt or a loss, the key may have been set.
   *
   * @throws LockLostException if another client may hold the lock
   */
  public void put(String key, String value) throws InterruptedException {
    put(PutOp.newBuilder().setKey(ByteString.copyFromUtf8(key)).setValue(ByteString.copyFromUtf8(value)));
  }

  /** Sets a key while the lock is held. The key is deleted when the lease is closed, or its session expires. */
  public void putTemporary(String key, String value) throws InterruptedException {
    synchronized (core) {
      claim.hasTemporaryKeys = true;
    }
    put(PutOp.newBuilder().setKey(ByteString.copyFromUtf8(key)).setValue(ByteString.copyFromUtf8(value)).setSession(session()));
  }

  /**
   * Sets the value of a leader or an exclusive lock. The next holder finds the last value in its {@link #predecessor}.
   *
   * @throws LockLostException if another client may hold the lock
   */
  public void setValue(String value) throws InterruptedException {
    boolean isLock = !claim.spec.isElection();
    // The cluster would respond with NOT_HOLDER, which looks like a loss.
    if (claim.spec.admitsSeveralHolders()) {
      throw ConchException.invalid(name() + ": only an exclusive lock can have a value");
    }
    ProclaimRequest.Builder proclaim = ProclaimRequest.newBuilder()
        .setSession(session()).setName(name()).setToken(token()).setValue(ByteString.copyFromUtf8(value)).setLock(isLock);
    synchronized (core) {
      claim.needsRelease = true; // so that the next holder can tell a finished predecessor from a failed one
    }
    await(write(sequence -> Request.newBuilder().setProclaim(proclaim.setSequence(sequence).setAcked(claim.session.acked()))));
  }

  /**
   * Releases the lock. Call it only after the work under the lock has stopped, and call it after a loss too, because it lets the next
   * holder start. It waits for the cluster for up to 5 s, also on an interrupted thread, and the release then goes on in the background.
   * A second call does nothing.
   *
   * @throws LockLostException if the lock was lost, and no other method has thrown that yet
   */
  @Override
  public void close() {
    Release release;
    ConchException loss;
    CompletableFuture<Void> lossLogged;
    synchronized (core) {
      loss = lossReported || claim.wasReleasedWhileHeld ? null : claim.loss();
      lossReported = true;
      release = claim.release();
      lossLogged = claim.lossLogged;
    }
    release.await();
    Futures.joinDone(lossLogged, release.startedAt + LOG_TIMEOUT_MILLIS - Clock.now()); // The JVM may exit next.
    if (loss != null) {
      throw loss.copy();
    }
  }

  /**
   * Releases a lock under which no work has started. Unlike {@link #close}, it also ends the minimum hold time of the option atLeast, and
   * does not report a loss.
   */
  public void cancel() {
    synchronized (core) {
      claim.isCancelled = true;
    }
    releaseQuietly();
  }

  /** Returns the names of the locks and the fencing token. */
  @Override
  public String toString() {
    return String.join(", ", names()) + " (token " + token() + ")";
  }

  void releaseQuietly() {
    lossReported = true;
    close();
  }

  /** Releases the lock of a function that has ended, unless the timer will do so after the lock delay. */
  void releaseAfterFunction() {
    CompletableFuture<Void> lossLogged;
    synchronized (core) {
      claim.delayReleaseIfInterrupted();
      lossLogged = claim.awaitsDelayedRelease() ? claim.lossLogged : null;
    }
    if (lossLogged == null) {
      releaseQuietly();
    } else {
      lossReported = true;
      Futures.joinDone(lossLogged, LOG_TIMEOUT_MILLIS);
    }
  }

  /** Starts a transaction that runs the operation only while the lock is held. Otherwise the lease is lost, and the future fails. */
  CompletableFuture<Response> writeFenced(Op.Builder operation) {
    Compare.Builder held = Compare.newBuilder().setTarget(Compare.Target.HELD_LOCK).setKey(ByteString.copyFromUtf8(name()));
    TxnRequest.Builder txn = TxnRequest.newBuilder().setSession(session()).addCompares(held.setNumber(token())).addSuccess(operation);
    return write(sequence -> Request.newBuilder().setTxn(txn.setSequence(sequence).setAcked(claim.session.acked())));
  }

  /** Starts a request of the holder. The future fails with LockLostException as soon as the lock is lost. */
  CompletableFuture<Response> write(LongFunction<Request.Builder> request) {
    CompletableFuture<Response> result = new CompletableFuture<>();
    Consumer<ConchException> onError = error -> {
      if (error.is(Code.NOT_HOLDER)) {
        claim.end(error);
      }
      result.completeExceptionally(claim.ended.getNow(error));
    };
    synchronized (core) {
      check();
      claim.session.write(request, response -> {
        if (response.hasTxn() && !response.getTxn().getSucceeded()) {
          onError.accept(new ConchException(Code.NOT_HOLDER, "another client may hold it, and the key was not written"));
        } else {
          result.complete(response);
        }
      }, onError);
    }
    return result;
  }

  void await(CompletableFuture<Response> write) throws InterruptedException {
    try {
      Futures.await(write);
    } catch (LockLostException e) {
      lossReported = true;
      throw e;
    } catch (InterruptedException e) {
      check(); // The loss may be the cause of the interrupt.
      throw e;
    }
  }

  private void put(PutOp.Builder put) throws InterruptedException {
    await(writeFenced(Op.newBuilder().setPut(put)));
  }
}
