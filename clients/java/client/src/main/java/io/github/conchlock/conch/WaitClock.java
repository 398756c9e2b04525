package io.github.conchlock.conch;

import java.io.FilterInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.Proxy;
import java.net.Socket;
import java.net.SocketAddress;
import java.util.HashSet;
import java.util.Set;

/**
 * Measures how long the client waits for nodes. Until a node first responds, the clock stands still while a handshake runs the client's
 * own code, because a new JVM with a fraction of a CPU needs seconds to load and run TLS. Lock deadlines never use this clock.
 */
final class WaitClock {
  /** Limits the total standstill, so that calls also time out if the application's source of credentials hangs. */
  private static final long MAX_STANDSTILL_MILLIS = 30_000;

  /** The threads that are in a handshake, and are not blocked on their socket. */
  private final Set<Thread> working = new HashSet<>();
  private long standstillMillis;
  /** The time of {@link Clock} up to which standstillMillis is counted. */
  private long countedUntil;
  private boolean hasStarted;

  /** A socket operation that waits for a node. */
  private interface Blocking {
    int run() throws IOException;
  }

  /** Returns the time in milliseconds. */
  synchronized long now() {
    countStandstill();
    return countedUntil - standstillMillis;
  }

  /** Notes that the current thread runs the client's side of a handshake. */
  synchronized void beginWork() {
    countStandstill();
    working.add(Thread.currentThread());
  }

  /** Undoes beginWork, and reports whether the current thread was working. */
  synchronized boolean endWork() {
    countStandstill();
    return working.remove(Thread.currentThread());
  }

  /** Notes that a node has responded. The clock then never stands still again. */
  synchronized void endStartup() {
    countStandstill();
    hasStarted = true;
  }

  /** Returns a socket that lets the clock run while a handshake waits to connect or to read. */
  Socket newSocket() {
    return new Socket(Proxy.NO_PROXY) {
      @Override
      public void connect(SocketAddress address, int timeoutMillis) throws IOException {
        awaitNode(() -> {
          super.connect(address, timeoutMillis);
          return 0;
        });
      }

      @Override
      public InputStream getInputStream() throws IOException {
        return new FilterInputStream(super.getInputStream()) {
          @Override
          public int read() throws IOException {
            return awaitNode(in::read);
          }

          @Override
          public int read(byte[] buffer, int offset, int length) throws IOException {
            return awaitNode(() -> in.read(buffer, offset, length));
          }
        };
      }
    };
  }

  private int awaitNode(Blocking operation) throws IOException {
    boolean wasWorking = endWork();
    try {
      return operation.run();
    } finally {
      if (wasWorking) {
        beginWork();
      }
    }
  }

  private void countStandstill() {
    long now = Clock.now();
    if (!hasStarted && !working.isEmpty()) {
      standstillMillis = Math.min(standstillMillis + now - countedUntil, MAX_STANDSTILL_MILLIS);
    }
    countedUntil = now;
  }
}
