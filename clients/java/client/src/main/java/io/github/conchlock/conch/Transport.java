package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.AuthenticateRequest;
import io.github.conchlock.conch.internal.api.CancelWatchRequest;
import io.github.conchlock.conch.internal.api.Code;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;

/** Delivers calls over one connection, and replaces the connection if its node is bad. The lock of the core guards everything. */
final class Transport {
  /** How long a call waits if no node responds. */
  static final long SILENCE_TIMEOUT_MILLIS = 5_000;
  /** How long a call waits if the nodes respond, but have no leader. */
  static final long LEADERLESS_TIMEOUT_MILLIS = 30_000;
  /** How long sessions and watches wait for a valid credential. Other calls try one new connection. */
  private static final long REAUTHENTICATION_MILLIS = 60_000;
  private static final long MAX_RETRY_PAUSE_MILLIS = 100;
  private static final long MIN_RENEWAL_MILLIS = 250;

  final WaitClock waitClock = new WaitClock();
  final HealthCheck health = new HealthCheck(this);
  final CredentialStatus credential;
  final Standby standby;
  final Attempts attempts;
  final LeaderMove move;
  private final Core core;
  private final RetryLog rejections;
  /** In the order of their start. Each waiting thread, watch and closing session has one or two. */
  private final Set<Call> calls = new LinkedHashSet<>();
  private final Map<Long, Call> inFlight = new HashMap<>();
  private Connection connection; // null while disconnected
  private Dialer dialer; // null unless the transport is looking for a node
  private Route lastRoute;
  private long lastId = 2; // The handshake uses the IDs up to 2.
  private long life;
  private long dialAt;
  private long renewCredentialAt = Clock.NEVER;
  private volatile long lastContactAt; // on the wait clock
  private String lastProblem = "no response";
  /** A dial since the last connection has failed as {@link Connection#isTlsMismatch} describes. */
  volatile boolean hasTlsMismatch;

  Transport(Core core) {
    this.core = core;
    credential = new CredentialStatus(core);
    standby = new Standby(core, this);
    attempts = new Attempts(core, this);
    move = new LeaderMove(core);
    rejections = new RetryLog(core);
  }

  void send(Call call) {
    int size = call.request.getSerializedSize();
    if (size > Connection.MAX_REQUEST_BYTES) {
      call.onError.accept(new ConchException(Code.LIMIT_REACHED, "the request has " + size + " bytes, and the limit is 4 MiB"));
      return;
    }
    if (core.isShutDown()) {
      call.onError.accept(ConchException.closed());
      return;
    }
    call.transferMillis = Connection.maxTransferMillis(size);
    call.startedAt = waitClock.now();
    calls.add(call);
    transmit(call);
    if (connection == null && Clock.now() >= dialAt) {
      dial();
    }
  }

  /** Returns the incarnation of the cluster, which changes when the cluster is recreated or restored. */
  long life() {
    return life;
  }

  /** Reports whether the connected node has stated this incarnation of the cluster. */
  boolean isConnectedTo(long incarnation) {
    return connection != null && incarnation != 0 && connection.hello.getLife() == incarnation;
  }

  /** Sends a request once, and ignores any response. */
  void post(Request.Builder request) {
    if (connection != null) {
      connection.send(request.build());
    }
  }

  /** Sends a pending call, unless it is in flight, or must wait for a connection or its session. */
  void transmit(Call call) {
    if (connection == null || call.id != 0 || (call.session != null && call.session.awaitsAttach())) {
      return;
    }
    if (call.atMostOnce && dialer != null) { // A switch to another node would leave the outcome unknown.
      return;
    }
    if (call.session != null && call.session.isOfFormerCluster()) {
      fail(call, new ConchException(Code.SESSION_OVER, "the cluster was rebuilt"));
      return;
    }
    if (call.transferMillis > 0) {
      core.sessions.renewEarly(Clock.now());
    }
    call.id = nextId();
    call.attempts++;
    call.sentAt = Clock.now();
    inFlight.put(call.id, call);
    connection.send(call.request.toBuilder().setId(call.id).build());
  }

  /** Forgets a call without running its callbacks. The request may still take effect. */
  void cancel(Call call) {
    calls.remove(call);
    inFlight.remove(call.id);
    call.mayHaveEffect |= call.id != 0;
    if (call.streaming && call.id != 0) {
      post(Request.newBuilder().setId(nextId()).setCancelWatch(CancelWatchRequest.newBuilder().setWatch(call.id)));
    }
    call.id = 0;
  }

  long nextId() {
    lastId++;
    return lastId;
  }

  void noteContact() {
    waitClock.endStartup();
    lastContactAt = waitClock.now();
  }

  /** Repeats calls, ends calls that have timed out, and checks the node. */
  void tick(long now) {
    long oldestSentAt = Clock.NEVER;
    long waitClockNow = waitClock.now();
    for (Call call : List.copyOf(calls)) {
      if (!calls.contains(call)) {
        continue;
      }
      if (hasTimedOut(call, waitClockNow)) {
        fail(call, unavailable(call.atMostOnce && call.id != 0 ? Code.UNKNOWN_OUTCOME : Code.UNAVAILABLE));
      } else if (now >= call.resendAt) {
        transmit(call);
      }
      if (call.id != 0 && !call.streaming) {
        oldestSentAt = Math.min(oldestSentAt, call.sentAt);
      }
    }
    if (calls.isEmpty() && core.sessions.isEmpty()) {
      stopDialing();
      health.reset();
    } else if (connection != null) {
      health.tick(now, oldestSentAt, core.sessions.staggerMillis());
    } else if (now >= dialAt) {
      health.noteOutage(now);
      dial();
    }
    if (connection != null && now >= renewCredentialAt) {
      renewCredential(connection);
    }
    standby.repeatProbeIfDue(now);
    if (dialer == null && (connection != null || core.sessions.isEmpty())) {
      standby.tick(now);
    }
    if (dialer == null && connection != null) {
      move.tick(now);
    }
  }

  /** Returns the error for a caller that gives up during an outage. */
  ConchException unavailable(Code code) {
    String silence = "no node with a quorum responds at " + core.config.endpoints + ": " + lastProblem;
    return new ConchException(code, credential.rejection().orElse(silence));
  }

  /** Looks for another node, beginning with the standby's. The present connection stays in use until one is found. */
  void dial() {
    if (dialer == null) {
      standby.probe();
      // The standby's response may have to wait for an election.
      long headStartMillis = standby.isOpen() ? 2 * core.sessions.staggerMillis() : 0;
      dialer = newDialer(core.config.endpoints, false).start(headStartMillis, this::stopDialing);
    }
  }

  Dialer newDialer(List<Endpoint> endpoints, boolean forStandby) {
    return new Dialer(core, endpoints, lastRoute, forStandby);
  }

  boolean isDialing() {
    return dialer != null;
  }

  void onStandbyLost() {
    if (dialer != null) {
      dialer.skipWait();
    }
  }

  void stopDialing() {
    if (dialer != null) {
      dialer.stop();
      dialer = null;
    }
  }

  /**
   * Reports whether a large request or response explains the node's silence, and every session has time left to try another node. A new
   * connection would start the transfer again.
   */
  boolean awaitsTransfer(long now) {
    boolean isSending = inFlight.values().stream().anyMatch(call -> call.transferMillis > 0 && now < call.sentAt + call.transferMillis);
    return (isSending || connection.isReceiving(now)) && !core.sessions.isAnyNearDeadline(now);
  }

  /** Reports whether another connection could take over the requests in flight. A large request would have to start again. */
  boolean mayRepeatRequests() {
    return inFlight.values().stream().noneMatch(call -> call.atMostOnce || call.transferMillis > 0);
  }

  boolean isConnected() {
    return connection != null;
  }

  /** Uses a new connection, or keeps it as the standby. It returns false if the connection is not needed. */
  boolean offer(Connection next) {
    if (core.isShutDown()) {
      return false;
    }
    boolean isNeededNow = connection == null || dialer != null;
    if (!isNeededNow && (next.hello.getNode().equals(connection.hello.getNode()) || !standby.offer(next))) {
      return false;
    }
    next.start(responses -> receive(next, responses), failure -> {
      synchronized (core) {
        if (connection == next) {
          disconnect(describe(failure));
        }
        standby.onClosed(next, describe(failure));
      }
    });
    if (isNeededNow) {
      onConnected(next);
    }
    return true;
  }

  void onConnected(Connection next) {
    if (lastRoute != null && (connection == null || dialer != null)) {
      move.onFailover();
    }
    stopDialing();
    standby.reset();
    disconnect("another node responds sooner");
    core.workers.log(Level.DEBUG, "connected to " + next.endpoint);
    connection = next;
    lastRoute = next.route;
    lastProblem = "no response";
    hasTlsMismatch = false;
    health.reset();
    move.follow(next);
    scheduleRenewal(next.credentialExpiresInMillis(), next.hello.getCredentialExpiresSoon());
    long nextLife = next.hello.getLife();
    boolean wasRebuilt = life != 0 && nextLife != 0 && life != nextLife;
    life = nextLife == 0 ? life : nextLife;
    if (wasRebuilt) {
      List.copyOf(core.watches).forEach(Watch::reload);
    }
    core.sessions.attachAll();
    List.copyOf(calls).forEach(this::transmit);
  }

  void onDialFailed(Endpoint endpoint, Throwable failure) {
    lastProblem = endpoint + ": " + describe(failure);
    hasTlsMismatch |= Connection.isTlsMismatch(failure);
    core.workers.log(Level.DEBUG, "cannot connect to " + lastProblem);
    if (failure instanceof ConchException error && error.rejectsClient() && connection == null) {
      calls.stream().filter(call -> !call.outlastsOutage()).toList().forEach(call -> fail(call, error));
      credential.onError(error);
      warnOfRejection(error);
    }
  }

  /** Fails the calls of a client that has never connected, after a round in which a node did not match the cluster key. */
  void onWrongKey(Endpoint endpoint) {
    if (lastRoute == null) {
      lastProblem = endpoint + ": " + ClusterUrl.WRONG_KEY;
      calls.stream().filter(call -> !call.outlastsOutage()).toList().forEach(call -> fail(call, unavailable(Code.UNAVAILABLE)));
    }
  }

  /** Watches and queued claims outlast a rejected credential, so no caller gets the error. The warning names one of them. */
  private void warnOfRejection(ConchException error) {
    Stream<String> claims = core.claims.stream().filter(claim -> !claim.ended.isDone()).map(claim -> claim.spec.name());
    Stream.concat(claims, core.watches.stream().map(Watch::name)).findFirst()
        .ifPresent(name -> rejections.warn(name + ": the cluster rejects the connection; retrying", error));
  }

  /** Closes the connection. Its calls wait for the next connection. */
  void disconnect(String problem) {
    if (connection == null) {
      return;
    }
    lastProblem = connection.endpoint + ": " + problem;
    core.workers.log(Level.DEBUG, "disconnected from " + lastProblem);
    connection.close();
    connection = null;
    dialAt = Clock.now() + Clock.jitter(MAX_RETRY_PAUSE_MILLIS);
    core.sessions.detachAll();
    List<Call> undecided = List.copyOf(inFlight.values());
    inFlight.clear();
    for (Call call : undecided) {
      call.id = 0;
      call.mayHaveEffect = true;
    }
    undecided.stream().filter(call -> call.atMostOnce)
        .forEach(call -> fail(call, new ConchException(Code.UNKNOWN_OUTCOME, "the response was lost: " + lastProblem)));
  }

  /** Closes all connections, and ends all attempts. */
  void shutDown() {
    stopDialing();
    standby.reset();
    attempts.closeAll();
    disconnect("the client is closed");
  }

  /** Fails the calls that have callers other than sessions and watches. */
  void failPlainCalls() {
    calls.stream().filter(call -> !call.outlastsOutage()).toList().forEach(call -> fail(call, ConchException.closed()));
  }

  /** now is a time of the wait clock. */
  private boolean hasTimedOut(Call call, long now) {
    boolean isSilent = now - Math.max(call.startedAt, lastContactAt) >= SILENCE_TIMEOUT_MILLIS;
    return !call.outlastsOutage() && (isSilent || now - call.startedAt >= call.timeoutMillis);
  }

  private void receive(Connection from, List<Response> responses) {
    noteContact();
    synchronized (core) {
      attempts.unanswered = 0;
      for (Response response : responses) {
        if (response.hasLeader()) {
          from.noteLeader(response.getLeader());
          if (connection == from) {
            move.follow(from);
          }
        } else if (connection == from) {
          dispatch(response);
        } else {
          standby.onResponse(from, response);
        }
      }
    }
  }

  private void dispatch(Response response) {
    Call call = inFlight.get(response.getId());
    if (call != null && response.hasError()) {
      handleError(call, ConchException.of(response.getError()));
    } else if (call != null) {
      if (!call.streaming) {
        cancel(call);
      }
      call.onResponse.accept(response);
    } else if (response.hasAuthenticate()) {
      scheduleRenewal(response.getAuthenticate().getExpiresInMs(), response.getAuthenticate().getExpiresSoon());
    } else if (response.getId() == 0) {
      core.sessions.onEvent(response);
    }
    Code code = response.getError().getCode();
    if (code == Code.CELL_ELSEWHERE) {
      disconnect(response.getError().getMessage());
    } else if (health.isProbe(response)) {
      health.onProbed(response);
    } else if (code == Code.UNAUTHENTICATED) {
      standby.reset(); // Only a new connection reads the credential again.
      disconnect(response.getError().getMessage());
    } else if (code == Code.NO_LEADER || code == Code.UNAVAILABLE) {
      health.suspect(Clock.now());
    }
  }

  private void handleError(Call call, ConchException error) {
    inFlight.remove(call.id);
    call.id = 0;
    call.mayHaveEffect |= !error.details.getDefinite();
    long now = Clock.now();
    boolean retry;
    if (error.is(Code.UNAUTHENTICATED)) {
      retry = now - call.unauthenticatedAt < (call.outlastsOutage() ? REAUTHENTICATION_MILLIS : 0);
      call.unauthenticatedAt = Math.min(call.unauthenticatedAt, now);
    } else {
      retry = error.isRetryable() && !(call.atMostOnce && error.is(Code.UNKNOWN_OUTCOME));
    }
    if (retry) {
      lastProblem = error.getMessage();
      call.resendAt = now + error.details.getRetryAfterMs() + Clock.jitter(MAX_RETRY_PAUSE_MILLIS);
    } else {
      fail(call, error);
    }
  }

  private void fail(Call call, ConchException error) {
    if (calls.contains(call)) {
      cancel(call);
      call.onError.accept(error);
    }
  }

  private void scheduleRenewal(long expiresInMillis, boolean expiresSoon) {
    credential.onAccepted(expiresInMillis, expiresSoon);
    renewCredentialAt = expiresInMillis == 0 ? Clock.NEVER : Clock.now() + Math.max(MIN_RENEWAL_MILLIS, expiresInMillis / 2);
  }

  /** Sends the current credential. The application's source of credentials may block, so it runs without the lock. */
  private void renewCredential(Connection current) {
    renewCredentialAt = Clock.now() + SILENCE_TIMEOUT_MILLIS; // The response replaces this time.
    long id = nextId();
    core.workers.run(() -> {
      if (!current.certificate.isEmpty() && !current.certificate.equals(core.config.readCertificate())) {
        stopRenewal(current);
        return;
      }
      var request = AuthenticateRequest.newBuilder().setCell(core.config.cell).setCredential(core.config.readCredential());
      current.send(Request.newBuilder().setId(id).setAuthenticate(request).build());
    });
  }

  /** A renewed certificate needs no warning. The connection cannot replace its certificate, but the next one presents the new file. */
  private void stopRenewal(Connection current) {
    synchronized (core) {
      if (connection == current) {
        renewCredentialAt = Clock.NEVER;
      }
    }
  }

  private static String describe(Throwable failure) {
    boolean isExplained = failure instanceof ConchException || failure instanceof Connection.HandshakeException;
    return isExplained ? failure.getMessage() : failure.toString();
  }
}
