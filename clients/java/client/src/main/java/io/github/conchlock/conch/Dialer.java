package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Code;
import java.lang.System.Logger.Level;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Finds a node with a quorum. It tries each address of each endpoint in order, and starts the next attempt when one fails or is slow.
 * The first attempt that succeeds wins. A {@link Route} gets one attempt at a time, unless it may be a load balancer.
 */
final class Dialer {
  static final long MIN_STAGGER_MILLIS = 250;
  static final long MAX_STAGGER_MILLIS = 1_000;
  private static final long STANDBY_STAGGER_MILLIS = Connection.TIMEOUT_MILLIS / 2;
  /** Keeps the search from spinning while its clock stands still. */
  private static final long MIN_POLL_MILLIS = 10;
  private static final long MIN_PAUSE_MILLIS = 100;
  private static final long MAX_PAUSE_MILLIS = 500;
  private static final long REJECTION_PAUSE_MILLIS = 1_000;
  /** With random picks among three nodes, this many attempts all reach the same node in one of 531,000 cases. */
  private static final int MAX_BALANCER_ATTEMPTS = 12;
  private static final long BALANCER_STAGGER_MILLIS = 200;
  private static final Pattern IP_ADDRESS = Pattern.compile("(\\d+\\.){3}\\d+|.*:.*");

  private final Core core;
  private final Transport transport;
  private final WaitClock clock;
  private final List<Endpoint> endpoints;
  /** The route of the latest connection, which is tried last; null if there is none. */
  private final Route avoided;
  /** The search is for a standby: it tries the nodes once, in random order, and its failures concern no call. */
  private final boolean forStandby;
  /** The lookups whose results no round has used yet, by name. Only the thread of the rounds uses the map. */
  private final Map<String, FutureTask<InetAddress[]>> lookups = new HashMap<>();
  private final Semaphore failures = new Semaphore(0);
  private final CountDownLatch stopped = new CountDownLatch(1);
  /** The nodes that host the cell, if a node has named them. */
  private volatile List<Endpoint> redirects = List.of();
  private volatile long retryAfterMillis;
  /** A node has rejected the client for a reason that faster attempts would not remove, or would worsen. */
  private volatile boolean isRejected;
  /** The endpoint that has last failed to match the cluster key, or null. */
  private volatile Endpoint wrongKeyAt;
  private int startedAttempts; // Only the thread of the rounds uses the count.

  Dialer(Core core, List<Endpoint> endpoints, Route avoided, boolean forStandby) {
    this.core = core;
    this.endpoints = endpoints;
    transport = core.transport;
    clock = transport.waitClock;
    this.avoided = avoided;
    this.forStandby = forStandby;
  }

  /** Starts the search after a delay, which skipWait ends. onEnd runs under the lock of the core, unless the search was stopped. */
  Dialer start(long delayMillis, Runnable onEnd) {
    long staggerMillis = core.sessions.staggerMillis();
    core.workers.run(() -> {
      try {
        failures.tryAcquire(delayMillis, TimeUnit.MILLISECONDS);
        if (forStandby) {
          searchOnce();
        } else {
          searchUntilStopped(staggerMillis);
        }
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
      } finally {
        synchronized (core) {
          if (!isStopped()) { // The timer starts another dialer.
            stop();
            onEnd.run();
          }
        }
      }
    });
    transport.attempts.dialer = this;
    return this;
  }

  /** Starts no more attempts. The caller holds the lock of the core. */
  void stop() {
    stopped.countDown();
    skipWait();
  }

  /** Lets the next attempt start now. */
  void skipWait() {
    failures.release();
  }

  boolean isStopped() {
    return stopped.getCount() == 0;
  }

  private void searchOnce() throws InterruptedException {
    runRound(STANDBY_STAGGER_MILLIS, false);
    if (!redirects.isEmpty()) {
      runRound(STANDBY_STAGGER_MILLIS, false);
    }
  }

  private void searchUntilStopped(long staggerMillis) throws InterruptedException {
    long began = clock.now();
    for (int round = 1; !isStopped(); round++) {
      long pauseMillis;
      long extraAttemptsAt = needsBalancerAttempts() ? began + staggerMillis : Clock.NEVER;
      if (clock.now() >= extraAttemptsAt) {
        long nextRoundAt = clock.now() + BALANCER_STAGGER_MILLIS;
        runRound(BALANCER_STAGGER_MILLIS, true);
        pauseMillis = isRejected ? retryAfterMillis : nextRoundAt - clock.now();
      } else {
        runRound(Math.min(readStepMillis(), extraAttemptsAt - clock.now()), false);
        long jitterMillis = Clock.jitter(Math.min(round * MIN_PAUSE_MILLIS, MAX_PAUSE_MILLIS));
        pauseMillis = retryAfterMillis + Math.min(jitterMillis, extraAttemptsAt - clock.now());
      }
      synchronized (core) {
        if (wrongKeyAt != null && !isStopped()) {
          transport.onWrongKey(wrongKeyAt);
          wrongKeyAt = null;
        }
      }
      stopped.await(pauseMillis, TimeUnit.MILLISECONDS);
      retryAfterMillis = 0;
    }
  }

  private long readStepMillis() {
    synchronized (core) {
      return core.sessions.searchStepMillis(Clock.now());
    }
  }

  /**
   * A single endpoint may be a load balancer that picks nodes at random, so several attempts in a row can reach the same bad node. If
   * all attempts of an earlier search went unanswered, the nodes are more likely overloaded.
   */
  private boolean needsBalancerAttempts() {
    synchronized (core) {
      int attempts = Math.max(startedAttempts, transport.attempts.unanswered);
      return core.config.endpoints.size() == 1 && attempts < MAX_BALANCER_ATTEMPTS && !isRejected;
    }
  }

  private void runRound(long staggerMillis, boolean isExtra) throws InterruptedException {
    List<Route> last = new ArrayList<>();
    // Each name is resolved only when its turn comes, so that a slow name delays no earlier endpoint.
    for (Endpoint endpoint : order(Stream.concat(redirects.stream(), endpoints.stream()).distinct().toList())) {
      for (InetAddress host : order(resolve(endpoint, staggerMillis))) {
        Route route = new Route(endpoint, new InetSocketAddress(host, endpoint.port()));
        if (!route.equals(avoided)) {
          launch(route, staggerMillis, isExtra);
        } else if (!forStandby || core.config.endpoints.size() == 1) {
          last.add(route);
        }
      }
    }
    for (Route route : last) {
      launch(route, staggerMillis, isExtra);
    }
  }

  /** Shuffles the candidates for a standby, so that all nodes share the handshakes, and the load after a failover. */
  private <T> List<T> order(List<T> candidates) {
    List<T> ordered = new ArrayList<>(candidates);
    if (forStandby) {
      Collections.shuffle(ordered);
    }
    return ordered;
  }

  /** Returns no address if the lookup fails or is slow. A slow lookup goes on, and a later round uses its result. */
  private List<InetAddress> resolve(Endpoint endpoint, long staggerMillis) throws InterruptedException {
    if (isStopped()) {
      return List.of();
    }
    String host = endpoint.host();
    long waitMillis = lookups.containsKey(host) ? 0 : staggerMillis;
    Throwable failure;
    try {
      InetAddress[] found = lookups.computeIfAbsent(host, this::startLookup).get(waitMillis, TimeUnit.MILLISECONDS);
      lookups.remove(host);
      return List.of(found);
    } catch (ExecutionException e) {
      lookups.remove(host);
      failure = e.getCause();
    } catch (TimeoutException e) {
      failure = new UnknownHostException(host + ": no response from the name server");
    }
    synchronized (core) {
      onFailure(endpoint, failure);
    }
    return List.of();
  }

  private FutureTask<InetAddress[]> startLookup(String host) {
    FutureTask<InetAddress[]> lookup = new FutureTask<>(() -> InetAddress.getAllByName(host));
    if (IP_ADDRESS.matcher(host).matches()) {
      lookup.run();
    } else {
      core.workers.run(lookup);
    }
    return lookup;
  }

  /** Starts an attempt, or joins the running attempt on the same route, and waits until an attempt fails or its node is slow. */
  private void launch(Route route, long staggerMillis, boolean isExtra) throws InterruptedException {
    synchronized (core) {
      if (isStopped()) {
        return;
      }
      failures.drainPermits();
      if (isExtra || !transport.attempts.isRunning(route)) {
        startedAttempts++;
        transport.attempts.start(route, forStandby);
      }
    }
    long slowAt = clock.now() + staggerMillis;
    boolean hasFailed = false;
    while (!hasFailed && clock.now() < slowAt) {
      hasFailed = failures.tryAcquire(Math.max(MIN_POLL_MILLIS, slowAt - clock.now()), TimeUnit.MILLISECONDS);
    }
  }

  /** The caller holds the lock of the core. */
  void onFailure(Endpoint endpoint, Throwable failure) {
    if (isStopped()) {
      return;
    }
    if (failure instanceof ConchException error && error.details != null) {
      retryAfterMillis = error.rejectsClient() ? REJECTION_PAUSE_MILLIS + Clock.jitter(MAX_PAUSE_MILLIS)
          : Math.min(error.details.getRetryAfterMs(), MAX_STAGGER_MILLIS);
      isRejected |= error.is(Code.OVERLOADED) || !error.isRetryable();
      if (error.is(Code.CELL_ELSEWHERE) && error.details.getEndpointsCount() > 0) {
        redirects = error.details.getEndpointsList().stream().map(Endpoint::parse).toList();
      }
    }
    if (ClusterUrl.WRONG_KEY.equals(failure.getMessage())) {
      wrongKeyAt = endpoint;
      isRejected = true;
    }
    skipWait();
    if (forStandby) {
      core.workers.log(Level.DEBUG, "cannot open a standby connection to " + endpoint + ": " + failure);
    } else {
      transport.onDialFailed(endpoint, failure);
    }
  }
}
