package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Code;
import java.lang.System.Logger.Level;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;

/** Blocks a caller until its claim is granted. After an error or an interrupt, the claim is withdrawn. */
final class Acquirer {
  /** How a caller waits for its grant. */
  private interface Wait<E extends Exception> {
    void until(CompletableFuture<Void> granted) throws E;
  }

  private Acquirer() {}

  /** user is the thread that will work under the lock and release it, or null. */
  static Claim acquire(Core core, ClaimSpec spec, Thread user) throws InterruptedException {
    checkInterrupt();
    return acquire(core, spec, user, Futures::await);
  }

  /** Is acquire, but runs check at each interval while the claim is queued. An exception of check withdraws the claim. */
  static Claim acquire(Core core, ClaimSpec spec, Thread user, long intervalMillis, Runnable check) throws InterruptedException {
    checkInterrupt();
    return acquire(core, spec, user, granted -> Futures.await(granted, intervalMillis, check));
  }

  /** Is acquire, but withdraws the claim if the future abort fails first, and throws its ConchException. */
  static Claim acquire(Core core, ClaimSpec spec, Thread user, CompletableFuture<Void> abort) throws InterruptedException {
    checkInterrupt();
    return acquire(core, spec, user, granted -> Futures.await(CompletableFuture.anyOf(granted, abort)));
  }

  static Claim acquireUninterruptibly(Core core, ClaimSpec spec, Thread user) {
    return acquire(core, spec, user, Futures::join);
  }

  private static <E extends Exception> Claim acquire(Core core, ClaimSpec requested, Thread user, Wait<E> wait) throws E {
    ClaimSpec spec = requested.under(LockScope.enclosingTokens(core));
    List<Claim> enclosing = Stream.concat(LockScope.enclosingClaims().stream(), spec.heldClaims().stream()).toList();
    long waitDeadline = Clock.now() + spec.waitMillis();
    // Until a session has opened, an unreachable cluster is an error, because the endpoints may be wrong.
    for (boolean isRepeat = false; ; isRepeat = true) {
      checkHeld(enclosing);
      Claim claim = new Claim(core, isRepeat ? spec.withWaitUntil(waitDeadline) : spec, isRepeat);
      synchronized (core) {
        core.checkOpen();
        claim.user = user;
        core.claims.add(claim);
        claim.opener.start();
      }
      try {
        awaitGrant(claim, enclosing, wait);
        return claim;
      } catch (LockLostException enclosingLoss) {
        withdrawOrWarn(claim);
        throw enclosingLoss;
      } catch (ConchException e) {
        if (!mayQueueAgain(claim, e)) {
          throw withdraw(claim) ? e : withLeftBehind(claim, e);
        }
        core.workers.log(Level.INFO, e.getMessage() + "; requesting \"" + claim.spec.name() + "\" again when the cluster is back");
      } catch (Exception | Error failure) {
        withdrawOrWarn(claim);
        if (failure instanceof InterruptedException) {
          checkInterruptCause(enclosing);
        }
        throw failure;
      }
    }
  }

  /** Is called after an InterruptedException, and throws the loss of an enclosing claim, which may have caused the interrupt. */
  static void checkInterruptCause(List<Claim> enclosing) {
    if (enclosing.stream().anyMatch(outer -> outer.involuntaryLoss() != null)) {
      Thread.currentThread().interrupt(); // The interrupt may be the application's own. Otherwise its scope clears the flag.
      checkHeld(enclosing);
    }
  }

  /** Waits until the claim is granted or has ended, or one of the enclosing claims is lost. */
  private static <E extends Exception> void awaitGrant(Claim claim, List<Claim> enclosing, Wait<E> wait) throws E {
    CompletableFuture<Void> outcome = claim.granted.copy();
    enclosing.forEach(outer -> outer.innerWaits.add(outcome));
    try {
      checkHeld(enclosing);
      wait.until(outcome);
      checkHeld(enclosing);
    } finally {
      enclosing.forEach(outer -> outer.innerWaits.remove(outcome));
    }
  }

  /** The loss of an enclosing lock comes first, because it also interrupts the thread. */
  private static void checkInterrupt() throws InterruptedException {
    checkHeld(LockScope.enclosingClaims());
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
  }

  private static void checkHeld(List<Claim> enclosing) {
    for (Claim outer : enclosing) {
      ConchException loss = outer.involuntaryLoss();
      if (loss != null) {
        throw loss.copy();
      }
    }
  }

  /** A caller that waits outlasts its session, unless an operator has ended the session. Its timeout then ends the next claim. */
  private static boolean mayQueueAgain(Claim claim, ConchException error) {
    synchronized (claim.core) {
      return error.is(Code.SESSION_OVER) && claim.session != null && !claim.session.wasEndedByOperator && claim.spec.waitMillis() != 0;
    }
  }

  private static void withdrawOrWarn(Claim claim) {
    if (!withdraw(claim)) {
      Core.LOG.log(Level.WARNING, claim.spec.describeLeftBehind());
    }
  }

  /** Reports whether the claim is certain to be gone. */
  private static boolean withdraw(Claim claim) {
    Release release;
    synchronized (claim.core) {
      release = claim.abandon();
    }
    boolean isConfirmed = release.await();
    synchronized (claim.core) {
      return isConfirmed || !claim.mayBeInCluster();
    }
  }

  private static ConchException withLeftBehind(Claim claim, ConchException error) {
    String text = error.description() + "; " + claim.spec.describeLeftBehind();
    return error instanceof NotGrantedException ? new NotGrantedException(error.code(), text, error.details)
        : new ConchException(error.code(), text, error.details);
  }
}
