package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import io.github.conchlock.conch.internal.api.ServerFrames;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/**
 * The shared state of a client, and its timer thread. The monitor of this object guards the transport, the sessions, the claims and the
 * watches. Nothing blocks, and no code of the application runs, while the monitor is held.
 */
final class Core {
  static final System.Logger LOG = System.getLogger(Core.class.getPackageName());
  private static final long TICK_MILLIS = 100;
  /** How long close waits for functions to return and for releases. */
  private static final long CLOSE_TIMEOUT_MILLIS = 5_000;

  final ClientConfig config;
  final Transport transport = new Transport(this);
  final Sessions sessions = new Sessions(this);
  /** The claims from their request until their session is closed or has expired. */
  final Set<Claim> claims = new LinkedHashSet<>();
  final Set<Watch> watches = new HashSet<>();
  /** Runs connection attempts, and the application's callbacks. Its threads end when they are idle. */
  final Executor executor = new java.util.concurrent.ThreadPoolExecutor(0, Integer.MAX_VALUE, 5, TimeUnit.SECONDS,
      new java.util.concurrent.SynchronousQueue<>(), task -> newDaemon("conch-worker", task));

  private final CompletableFuture<Void> closed = new CompletableFuture<>();
  private final Thread timer = newDaemon("conch-timer", this::runTimer);
  private boolean shutDown;

  private Core(ClientConfig config) {
    this.config = config;
  }

  static Core start(ClientConfig config) {
    // Loading the classes of the protocol takes seconds on a busy machine, which must not count towards the first call's timeout.
    Connection.greeting("", "");
    ServerFrames.newBuilder().addResponses(Response.getDefaultInstance()).build().toByteArray();
    Core core = new Core(config);
    core.timer.start();
    return core;
  }

  static Thread newDaemon(String name, Runnable task) {
    Thread thread = new Thread(task, name);
    thread.setDaemon(true);
    return thread;
  }

  /** Runs code of the application on another thread. */
  void runCallback(Runnable callback) {
    executor.execute(() -> runLogged(callback));
  }

  static void runLogged(Runnable callback) {
    try {
      callback.run();
    } catch (RuntimeException e) {
      LOG.log(Level.WARNING, "a callback has failed", e);
    }
  }

  synchronized void checkOpen() {
    if (closed.isDone()) {
      throw ConchException.closed();
    }
  }

  boolean isShutDown() {
    return shutDown;
  }

  /** Starts a request that belongs to no session. */
  synchronized CompletableFuture<Response> request(Request.Builder request, boolean atMostOnce) {
    checkOpen();
    CompletableFuture<Response> response = new CompletableFuture<>();
    Call call = new Call(request, response::complete, response::completeExceptionally);
    call.timeoutMillis = Transport.LEADERLESS_TIMEOUT_MILLIS;
    call.atMostOnce = atMostOnce;
    transport.send(call);
    return response;
  }

  Response read(Request.Builder request) throws InterruptedException {
    return Futures.await(request(request, false));
  }

  /** Sleeps, and throws if the client is closed meanwhile. */
  void sleep(long millis) throws InterruptedException {
    Futures.awaitDone(closed, millis);
    checkOpen();
  }

  /** Makes the timer notice a deadline that may lie before its next tick. */
  void noteDeadline(long deadline) {
    if (deadline - Clock.now() < TICK_MILLIS) {
      LockSupport.unpark(timer);
    }
  }

  /** Implements {@link Conch#close}. The connection stays open for as long as a lock is in use. */
  void close() {
    List<CompletableFuture<?>> pending = new ArrayList<>();
    synchronized (this) {
      closed.complete(null);
      List.copyOf(watches).forEach(Watch::close);
      for (Claim claim : List.copyOf(claims)) {
        claim.onClientClosed();
        if (claim.user != Thread.currentThread()) {
          pending.add(claim.finished);
        }
      }
      transport.failPlainCalls();
    }
    Futures.joinDone(CompletableFuture.allOf(pending.toArray(new CompletableFuture<?>[0])), CLOSE_TIMEOUT_MILLIS);
    synchronized (this) {
      shutDownIfUnused(Clock.now());
    }
  }

  private void runTimer() {
    while (true) {
      long next;
      synchronized (this) {
        long now = Clock.now();
        if (shutDownIfUnused(now)) {
          return;
        }
        next = now + TICK_MILLIS;
        for (Claim claim : List.copyOf(claims)) {
          next = Math.min(next, claim.tick(now));
        }
        next = Math.min(next, sessions.renew(now));
        transport.tick(now);
        List.copyOf(watches).forEach(watch -> watch.tick(now));
      }
      LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(Math.max(1, next - Clock.now())));
    }
  }

  /** Ends the connection of a closed client, unless a lock is in use or a release may still succeed. */
  private boolean shutDownIfUnused(long now) {
    boolean isNeeded = !closed.isDone() || claims.stream().anyMatch(claim -> claim.needsConnection(now, CLOSE_TIMEOUT_MILLIS));
    if (!isNeeded && !shutDown) {
      shutDown = true;
      transport.stopDialing();
      transport.disconnect("the client is closed");
    }
    return shutDown;
  }
}
