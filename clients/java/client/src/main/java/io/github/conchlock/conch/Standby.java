package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Code;
import io.github.conchlock.conch.internal.api.Response;
import java.lang.System.Logger.Level;
import java.util.List;

/**
 * A holder's second, idle connection, which leads to another node. When a node fails, all its clients need another connection at once,
 * and the remaining nodes could not complete that many TLS handshakes within a TTL. The lock of the core guards everything.
 */
final class Standby {
  /** The mean delay before a standby is opened. It grows while a standby cannot be opened or does not last, as with a single node. */
  private static final long MIN_DELAY_MILLIS = 3_000;
  private static final long MAX_DELAY_MILLIS = 300_000;
  /** Shorter than the idle timeouts of common load balancers. */
  private static final long CHECK_INTERVAL_MILLIS = 30_000;
  private static final long MOVE_RETRY_MILLIS = 250;

  private final Core core;
  private final Transport transport;
  private Connection connection; // null if there is no standby
  private Dialer dialer; // the latest search for a standby; null if there was none
  private long probeId; // 0 unless a probe is unanswered
  /** When to repeat a probe that the node has rejected. */
  private long repeatAt = Clock.NEVER;
  private long delayMillis = MIN_DELAY_MILLIS;
  /** When to open or check the standby, or to give up on its probe. It is NEVER until a session has been renewed. */
  private long dueAt = Clock.NEVER;

  Standby(Core core, Transport transport) {
    this.core = core;
    this.transport = transport;
  }

  boolean isOpen() {
    return connection != null;
  }

  /** Plans a standby. A short call ends before its first keep-alive, and so opens none. */
  void onSessionRenewed() {
    if (dueAt == Clock.NEVER) {
      scheduleOpening();
    }
  }

  /** Opens, checks or closes the standby. The transport calls it only while its own connection is healthy. */
  void tick(long now) {
    if (now < dueAt || isDialing()) {
      return;
    }
    if (core.sessions.isEmpty()) {
      reset();
    } else if (connection == null) {
      dialer = transport.newDialer(core.config.endpoints, true).start(0, this::scheduleOpening);
    } else if (probeId != 0) {
      drop("no response");
    } else {
      probe();
      replaceIfCredentialChanged(connection);
    }
  }

  /** Begins a move. The present standby stays until the leader has responded. */
  void reach(Endpoint leader) {
    if (connection != null && connection.endpoint.equals(leader)) {
      probe();
    } else {
      stopDialing();
      dialer = transport.newDialer(List.of(leader), true).start(0, () -> { });
    }
  }

  /** Makes a new connection the standby, and returns false if it is not needed. */
  boolean offer(Connection next) {
    boolean isMove = transport.move.wants(next);
    if (!isMove && (connection != null || core.sessions.isEmpty())) {
      return false;
    }
    if (connection != null) {
      drop("the client moves to the leader");
    }
    stopDialing();
    core.workers.log(Level.DEBUG, "opened a standby connection to " + next.endpoint);
    connection = next;
    dueAt = Clock.now() + CHECK_INTERVAL_MILLIS;
    if (isMove) {
      probe();
    }
    return true;
  }

  /** Asks whether the standby's node has a quorum. The response ends a search or a move that is under way by then. */
  void probe() {
    stopDialing();
    if (connection != null) {
      dueAt = Clock.now() + Connection.TIMEOUT_MILLIS;
      sendProbe();
    }
  }

  /** Unlike tick, it also runs while the transport looks for a node. */
  void repeatProbeIfDue(long now) {
    if (probeId != 0 && now >= repeatAt) {
      sendProbe();
    }
  }

  void onResponse(Connection from, Response response) {
    if (from != connection) {
      return;
    }
    boolean isProbe = probeId != 0 && response.getId() == probeId;
    Code code = response.getError().getCode();
    if (code == Code.CELL_ELSEWHERE || (code == Code.UNAUTHENTICATED && !isProbe)) {
      drop(response.getError().getMessage());
    } else if (isProbe && Connection.isUnanswered(response)) {
      repeatAt = Clock.now() + Connection.probePauseMillis(response);
    } else if (isProbe && !transport.isDialing() && transport.move.wants(from) && !transport.mayRepeatRequests()) {
      repeatAt = Clock.now() + MOVE_RETRY_MILLIS;
      dueAt = repeatAt + Connection.TIMEOUT_MILLIS;
    } else if (isProbe) {
      probeId = 0;
      delayMillis = MIN_DELAY_MILLIS;
      dueAt = Clock.now() + CHECK_INTERVAL_MILLIS;
      if (transport.isDialing() || transport.move.wants(from)) {
        connection = null;
        transport.onConnected(from);
      }
    }
  }

  void onClosed(Connection closed, String problem) {
    if (closed == connection) {
      drop(problem);
    }
  }

  /** Closes the standby. The next keep-alive plans another. */
  void reset() {
    stopDialing();
    if (connection != null) {
      connection.close();
      connection = null;
    }
    probeId = 0;
    delayMillis = MIN_DELAY_MILLIS;
    dueAt = Clock.NEVER;
  }

  private void sendProbe() {
    probeId = transport.nextId();
    repeatAt = Clock.NEVER;
    connection.send(Connection.probe().setId(probeId).build());
  }

  private void drop(String problem) {
    core.workers.log(Level.DEBUG, "closed the standby connection to " + connection.endpoint + ": " + problem);
    connection.close();
    connection = null;
    probeId = 0;
    scheduleOpening();
    transport.onStandbyLost();
  }

  private void scheduleOpening() {
    dueAt = Clock.now() + delayMillis / 3 + Clock.jitter(delayMillis * 4 / 3);
    delayMillis = Math.min(2 * delayMillis, MAX_DELAY_MILLIS);
  }

  private boolean isDialing() {
    return dialer != null && !dialer.isStopped();
  }

  private void stopDialing() {
    if (isDialing()) {
      dialer.stop();
      scheduleOpening();
    }
  }

  /** The application's source of credentials may block, so it runs without the lock. */
  private void replaceIfCredentialChanged(Connection checked) {
    core.workers.run(() -> {
      if (checked.hasOutdatedCredential(core.config)) {
        synchronized (core) {
          onClosed(checked, "the access token or the certificate has changed");
        }
      }
    });
  }
}
