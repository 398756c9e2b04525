package io.github.conchlock.conch;

import java.net.SocketTimeoutException;
import java.util.HashSet;
import java.util.Set;

/**
 * The connection attempts of a client. An attempt outlasts the dialer that has started it, because a busy node has already queued the
 * handshake, and a new attempt would only add to its load. The lock of the core guards everything.
 */
final class Attempts {
  /** The latest dialer, which learns of all failures. */
  Dialer dialer;
  /** How many attempts have started since any attempt or connection last got a response or a refusal. */
  int unanswered;

  private final Core core;
  private final Transport transport;
  private final Set<Connection> running = new HashSet<>();

  Attempts(Core core, Transport transport) {
    this.core = core;
    this.transport = transport;
  }

  boolean isRunning(Route route) {
    return running.stream().anyMatch(connection -> connection.route.equals(route));
  }

  void start(Route route, boolean isStandby) {
    Connection connection = new Connection(route, transport.waitClock.newSocket());
    core.workers.run(() -> run(connection, isStandby));
    running.add(connection);
    unanswered++;
  }

  void closeAll() {
    running.forEach(Connection::close);
  }

  private void run(Connection connection, boolean isStandby) {
    Throwable failure = null;
    transport.waitClock.beginWork();
    try {
      connection.handshake(core.config, isStandby, response -> {
        transport.noteContact();
        if (response.hasError()) {
          synchronized (core) {
            dialer.onFailure(connection.endpoint, ConchException.of(response.getError()));
          }
        }
      });
    } catch (Exception | Error e) {
      failure = e;
    }
    transport.waitClock.endWork();
    synchronized (core) {
      running.remove(connection);
      if (!(failure instanceof SocketTimeoutException)) {
        unanswered = 0;
      }
      if (failure != null) {
        connection.close();
        dialer.onFailure(connection.endpoint, failure);
      } else if (!transport.offer(connection)) {
        connection.close();
        dialer.skipWait();
      }
    }
  }
}
