package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/**
 * The shared state of a client, and its timer thread. The monitor of this object guards the transport, the sessions, the claims and the
 * watches. Nothing blocks, and no code of the application runs, while the monitor is held.
 */
final class Core {
  static final System.Logger LOG = System.getLogger(Core.class.getPackageName());
  private static final long TICK_MILLIS = 100;
  private static final long MIN_PAUSE_MILLIS = 250;
  /** How long close waits for functions to return and for releases. */
  private static final long CLOSE_TIMEOUT_MILLIS = 5_000;

  final ClientConfig config;
  final Transport transport = new Transport(this);
  final Sessions sessions = new Sessions(this);
  /** The claims from their request until their session is closed or has expired. */
  final Set<Claim> claims = new LinkedHashSet<>();
  final Set<Watch> watches = new HashSet<>();
  final Workers workers = new Workers();

  private final CountDownLatch closed = new CountDownLatch(1);
  private final Thread timer = Workers.newDaemon("conch-timer", this::runTimer);
  private long closedAt = Clock.NEVER;
  private boolean shutDown;
  private long tickedAt = Clock.now();
  // The latest time in which the timer did not run, as in a garbage collection or a suspended process.
  private long pauseMillis;
  private long pauseEndedAt;

  private Core(ClientConfig config) {
    this.config = config;
  }

  static Core start(ClientConfig config) {
    Core core = new Core(config);
    core.timer.start();
    return core;
  }

  synchronized void checkOpen() {
    if (closed.getCount() == 0) {
      throw ConchException.closed();
    }
  }

  boolean isShutDown() {
    return shutDown;
  }

  /** Starts a request that belongs to no session. */
  CompletableFuture<Response> request(Request.Builder request, boolean atMostOnce) {
    return request(request, atMostOnce, Transport.LEADERLESS_TIMEOUT_MILLIS);
  }

  /** Starts a request that belongs to no session, and fails after timeoutMillis at the latest. */
  synchronized CompletableFuture<Response> request(Request.Builder request, boolean atMostOnce, long timeoutMillis) {
    checkOpen();
    CompletableFuture<Response> response = new CompletableFuture<>();
    Call call = new Call(request, response::complete, response::completeExceptionally);
    call.timeoutMillis = timeoutMillis;
    call.atMostOnce = atMostOnce;
    transport.send(call);
    return response;
  }

  Response read(Request.Builder request) throws InterruptedException {
    return Futures.await(request(request, false));
  }

  /** Sleeps, and throws if the client is closed meanwhile. */
  void sleep(long millis) throws InterruptedException {
    closed.await(millis, TimeUnit.MILLISECONDS);
    checkOpen();
  }

  /** Makes the timer notice a deadline that may lie before its next tick. */
  void noteDeadline(long deadline) {
    if (deadline - Clock.now() < TICK_MILLIS) {
      LockSupport.unpark(timer);
    }
  }

  /** Returns the length of a pause of this process that lasts until now, or else of the latest pause if it ended after a time. */
  long recentPauseMillis(long since, long now) {
    return Math.max(now - tickedAt, pauseEndedAt >= since ? pauseMillis : 0);
  }

  /** Implements {@link Conch#close}. The connection stays open for as long as a lock is in use. */
  void close() {
    List<Claim> pending = new ArrayList<>();
    synchronized (this) {
      closed.countDown();
      closedAt = Math.min(closedAt, Clock.now());
      List.copyOf(watches).forEach(Watch::close);
      for (Claim claim : List.copyOf(claims)) {
        claim.onClientClosed();
        if (claim.user != Thread.currentThread() && !shutDown) {
          pending.add(claim);
        }
      }
      transport.failPlainCalls();
    }
    CompletableFuture<?>[] finished = pending.stream().map(claim -> claim.finished).toArray(CompletableFuture<?>[]::new);
    Futures.joinDone(CompletableFuture.allOf(finished), CLOSE_TIMEOUT_MILLIS);
    pending.forEach(this::awaitDelayedRelease);
    synchronized (this) {
      shutDownIfUnused(Clock.now());
      pending.removeIf(claim -> claim.finished.isDone() || claim.wasDelivered() || !claim.mayBeInCluster());
    }
    // The waiting threads get the same text, but the JVM may exit before they run.
    pending.forEach(claim -> warnBeforeExit(claim.spec.describeLeftBehind()));
  }

  /** Waits out the lock delay of cancelled work. If the JVM exited first, the next holder would wait until the session expires. */
  private void awaitDelayedRelease(Claim claim) {
    long releaseAt;
    synchronized (this) {
      releaseAt = claim.delayedReleaseAt();
    }
    if (releaseAt != Clock.NEVER) {
      Futures.joinDone(claim.finished, releaseAt + CLOSE_TIMEOUT_MILLIS - Clock.now());
    }
  }

  /** Logs a warning. In a shutdown hook it also prints the warning, because java.util.logging removes its handlers then. */
  private static void warnBeforeExit(String message) {
    Workers.runLogged(() -> LOG.log(Level.WARNING, message));
    try {
      Runtime.getRuntime().removeShutdownHook(Thread.currentThread());
    } catch (IllegalStateException shuttingDown) {
      System.err.println("conch: " + message);
    }
  }

  /** The timer outlasts errors, such as a moment without free memory. Otherwise no holder would learn that its lock has expired. */
  private void runTimer() {
    Throwable failure = null;
    while (true) {
      long next = Clock.now() + TICK_MILLIS;
      try {
        synchronized (this) {
          if (shutDownIfUnused(Clock.now())) {
            return;
          }
          next = Math.min(next, tick(Clock.now()));
        }
        if (failure != null) {
          workers.log(Level.WARNING, "the timer has recovered from " + failure);
          failure = null;
        }
      } catch (RuntimeException | Error e) {
        failure = e;
      }
      LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(Math.max(1, next - Clock.now())));
    }
  }

  /** Returns the next deadline of a claim or a keep-alive. */
  private long tick(long now) {
    if (now - tickedAt >= MIN_PAUSE_MILLIS) {
      pauseMillis = now - tickedAt;
      pauseEndedAt = now;
    }
    tickedAt = now;
    long next = Clock.NEVER;
    for (Claim claim : List.copyOf(claims)) {
      next = Math.min(next, claim.tick(now));
    }
    next = Math.min(next, sessions.renew(now));
    transport.tick(now);
    Supervisor.OF_PROCESS.flush();
    List.copyOf(watches).forEach(watch -> watch.tick(now));
    return next;
  }

  /** Ends the connection of a closed client, unless a lock is in use or a release may still succeed. */
  private boolean shutDownIfUnused(long now) {
    boolean isClosing = now - closedAt < CLOSE_TIMEOUT_MILLIS;
    boolean isNeeded = closed.getCount() > 0
        || claims.stream().anyMatch(claim -> isClosing || claim.needsConnection(now, CLOSE_TIMEOUT_MILLIS));
    if (!isNeeded && !shutDown) {
      shutDown = true;
      transport.shutDown();
      Supervisor.OF_PROCESS.flush();
    }
    return shutDown;
  }
}
