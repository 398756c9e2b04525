package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Code;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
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
 * The first attempt that succeeds wins. An attempt lasts at most 8 s per step, which limits the number of concurrent attempts.
 */
final class Dialer {
  private static final long FIRST_STAGGER_MILLIS = 250;
  private static final long STAGGER_MILLIS = 1_000;
  private static final long MIN_PAUSE_MILLIS = 100;
  private static final long MAX_PAUSE_MILLIS = 500;
  /** With random picks among three nodes, this many attempts all reach the same node in one of 531,000 cases. */
  private static final int MAX_BALANCER_ATTEMPTS = 12;
  private static final long BALANCER_STAGGER_MILLIS = 200;
  private static final Pattern IP_ADDRESS = Pattern.compile("(\\d+\\.){3}\\d+|.*:.*");

  private final Core core;
  private final Transport transport;
  /** The address that has just failed, which is tried last; null if there is none. */
  private final InetSocketAddress avoided;
  private final Set<Connection> attempts = new HashSet<>(); // guarded by core
  /** The lookups whose results no round has used yet, by name. Only the thread of the rounds uses the map. */
  private final Map<String, FutureTask<InetAddress[]>> lookups = new HashMap<>();
  private final Semaphore failures = new Semaphore(0);
  private final CountDownLatch stopped = new CountDownLatch(1);
  /** The nodes that host the cell, if a node has named them. */
  private volatile List<Endpoint> redirects = List.of();
  private volatile long retryAfterMillis;
  /** A node has rejected the client for a reason that faster attempts would not remove, or would worsen. */
  private volatile boolean isRejected;
  private int startedAttempts; // Only the thread of the rounds uses the count.

  Dialer(Core core, Transport transport, InetSocketAddress avoided) {
    this.core = core;
    this.transport = transport;
    this.avoided = avoided;
  }

  Dialer start() {
    core.workers.run(() -> {
      try {
        for (int round = 1; !isStopped(); round++) {
          long pauseMillis;
          if (round > 2 && needsBalancerAttempts()) {
            long nextRoundAt = Clock.now() + BALANCER_STAGGER_MILLIS;
            runRound(BALANCER_STAGGER_MILLIS);
            pauseMillis = isRejected ? retryAfterMillis : nextRoundAt - Clock.now();
          } else {
            runRound(round == 1 ? FIRST_STAGGER_MILLIS : STAGGER_MILLIS);
            pauseMillis = retryAfterMillis + Clock.jitter(Math.min(round * MIN_PAUSE_MILLIS, MAX_PAUSE_MILLIS));
          }
          stopped.await(pauseMillis, TimeUnit.MILLISECONDS);
          retryAfterMillis = 0;
        }
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
      } finally {
        synchronized (core) {
          if (!isStopped()) { // After an error, the timer starts another dialer.
            transport.stopDialing();
          }
        }
      }
    });
    return this;
  }

  /** Ends all attempts. The caller holds the lock of the core. */
  void stop() {
    stopped.countDown();
    failures.release();
    attempts.forEach(Connection::close);
  }

  private boolean isStopped() {
    return stopped.getCount() == 0;
  }

  /** A single endpoint may be a load balancer that picks nodes at random, so several attempts in a row can reach the same bad node. */
  private boolean needsBalancerAttempts() {
    synchronized (core) {
      if (transport.isCrowded()) {
        return false; // More connections from so many clients would overload a node that is only slow.
      }
    }
    return core.config.endpoints.size() == 1 && startedAttempts < MAX_BALANCER_ATTEMPTS && !isRejected;
  }

  private void runRound(long staggerMillis) throws InterruptedException {
    List<Connection> last = new ArrayList<>();
    // Each name is resolved only when its turn comes, so that a slow name delays no earlier endpoint.
    for (Endpoint endpoint : Stream.concat(redirects.stream(), core.config.endpoints.stream()).distinct().toList()) {
      for (InetAddress host : resolve(endpoint, staggerMillis)) {
        Connection connection = new Connection(endpoint, new InetSocketAddress(host, endpoint.port()));
        if (connection.address.equals(avoided)) {
          last.add(connection);
        } else {
          launch(connection, staggerMillis);
        }
      }
    }
    for (Connection connection : last) {
      launch(connection, staggerMillis);
    }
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
      if (!isStopped()) {
        transport.onDialFailed(endpoint, failure);
      }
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

  private void launch(Connection connection, long staggerMillis) throws InterruptedException {
    synchronized (core) {
      if (isStopped()) {
        return;
      }
      failures.drainPermits();
      attempts.add(connection);
      startedAttempts++;
      core.workers.run(() -> attempt(connection));
    }
    failures.tryAcquire(staggerMillis, TimeUnit.MILLISECONDS);
  }

  private void attempt(Connection connection) {
    Throwable failure = null;
    try {
      connection.handshake(core.config, transport::noteContact);
    } catch (Exception | Error e) {
      failure = e;
    }
    synchronized (core) {
      attempts.remove(connection);
      if (failure == null && !isStopped()) {
        transport.onConnected(connection);
        return;
      }
      connection.close();
      if (!isStopped()) {
        handleFailure(connection.endpoint, failure);
      }
    }
  }

  private void handleFailure(Endpoint endpoint, Throwable failure) {
    if (failure instanceof ConchException error && error.details != null) {
      retryAfterMillis = Math.min(error.details.getRetryAfterMs(), STAGGER_MILLIS);
      isRejected |= error.is(Code.OVERLOADED) || !error.isRetryable();
      if (error.is(Code.CELL_ELSEWHERE) && error.details.getEndpointsCount() > 0) {
        redirects = error.details.getEndpointsList().stream().map(Endpoint::parse).toList();
      }
    }
    failures.release();
    transport.onDialFailed(endpoint, failure);
  }
}
