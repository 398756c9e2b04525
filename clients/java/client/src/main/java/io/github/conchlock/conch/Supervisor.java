package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.ByteString;
import java.io.IOException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;

/**
 * Tells conch supervise which sessions to end if this process dies. After any error, the sessions expire as usual. The channel never
 * blocks, so the interrupt of a caller does not close it. The monitor of this object guards everything.
 */
final class Supervisor {
  /** The connection that all clients of this process share. */
  static final Supervisor OF_PROCESS = new Supervisor(System.getenv("CONCH_SUPERVISOR"));
  /** Limits the lines that wait for a supervisor that does not read. Further lines are dropped. */
  private static final int MAX_UNSENT_BYTES = 256 << 10;

  private String path; // null after the attempt to connect
  private volatile SocketChannel channel; // null unless it is connected
  private ByteBuffer unsent;

  /** The path is null without a supervisor. */
  Supervisor(String path) {
    this.path = path;
  }

  /** Connects, unless that has been tried. Call it before a session is requested. */
  synchronized void connect() {
    if (path == null || path.isEmpty()) {
      return;
    }
    try {
      unsent = ByteBuffer.allocate(MAX_UNSENT_BYTES);
      channel = SocketChannel.open(StandardProtocolFamily.UNIX);
      channel.configureBlocking(false);
      if (!channel.connect(UnixDomainSocketAddress.of(path))) {
        disconnect();
      }
    } catch (IOException | RuntimeException e) {
      disconnect();
    }
    path = null;
  }

  /** Lists a session. Call it before the program can see a grant of that session. */
  void add(long session, ByteString nonce) {
    if (channel != null) {
      append("+" + Long.toUnsignedString(session) + " " + HexFormat.of().formatHex(nonce.toByteArray()) + "\n");
      flush();
    }
  }

  /** Takes a session off the list. The line waits for the next flush, so that a lock costs one write. */
  void remove(long session) {
    if (channel != null) {
      append("-" + Long.toUnsignedString(session) + "\n");
    }
  }

  /** Sends as much as fits into the socket's buffer. */
  synchronized void flush() {
    if (channel == null || unsent.position() == 0) {
      return;
    }
    try {
      channel.write(unsent.flip());
      unsent.compact();
    } catch (IOException e) {
      disconnect();
    }
  }

  private synchronized void append(String line) {
    if (line.length() <= unsent.remaining()) {
      unsent.put(line.getBytes(StandardCharsets.US_ASCII));
    }
  }

  private void disconnect() {
    try {
      if (channel != null) {
        channel.close();
      }
    } catch (IOException e) {
      // Nothing more is sent either way.
    }
    channel = null;
  }
}
