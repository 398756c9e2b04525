package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Code;
import java.io.BufferedInputStream;
import java.io.BufferedOutputStream;
import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;

/** The framing of DRPC, for a connection with a single stream. One thread may read while another writes. */
final class Drpc {
  /** The limit of the protocol for one message. */
  static final int MAX_MESSAGE_BYTES = 4 << 20;
  static final byte[] HEADER = "DRPC!!!1".getBytes(StandardCharsets.US_ASCII);
  static final int INVOKE = 1;
  static final int MESSAGE = 2;
  static final int ERROR = 3;
  private static final int DONE_BIT = 0x01;
  private static final int CONTROL_BIT = 0x80;
  private static final int STREAM_ID = 1;
  /** For how long the rest of a packet may pause. */
  private static final long MAX_GAP_MILLIS = 1_000;

  private final DataInputStream in;
  private final OutputStream out;
  private long lastMessageId;
  private volatile long receivingUntil;

  /** The frames with one message ID, joined. */
  record Packet(int kind, byte[] data) {}

  Drpc(InputStream in, OutputStream out) {
    this.in = new DataInputStream(new BufferedInputStream(in));
    this.out = new BufferedOutputStream(out);
  }

  /** Starts the stream. The bytes are sent with the first message. */
  void invoke(String method) throws IOException {
    out.write(HEADER);
    writeFrame(INVOKE, method.getBytes(StandardCharsets.US_ASCII));
  }

  void write(int kind, byte[] data) throws IOException {
    writeFrame(kind, data);
    out.flush();
  }

  /** Returns the next message. If the node has ended the stream with an error code, this throws a ConchException. */
  byte[] readMessage() throws IOException {
    Packet packet = readPacket();
    byte[] data = packet.data();
    if (packet.kind() == MESSAGE) {
      return data;
    }
    if (packet.kind() != ERROR || data.length < Long.BYTES) {
      throw new EOFException("the node has closed the stream");
    }
    Code code = Code.forNumber(ByteBuffer.wrap(data).getLong());
    String message = new String(data, Long.BYTES, data.length - Long.BYTES, StandardCharsets.UTF_8);
    throw new ConchException(code == Code.UNRECOGNIZED || code == Code.OK ? Code.UNAVAILABLE : code, message);
  }

  Packet readPacket() throws IOException {
    ByteArrayOutputStream data = new ByteArrayOutputStream();
    while (true) {
      int control = in.readUnsignedByte();
      if (control == 'H') { // "HTTP/" begins with no valid kind of frame.
        throw new ProtocolException("the response is HTTP: the Java client needs a TCP connection to the nodes, not an HTTP proxy");
      }
      long stream = readVarint();
      readVarint(); // The message ID.
      long length = readVarint();
      if (stream != STREAM_ID || length < 0 || length > MAX_MESSAGE_BYTES - data.size()) {
        throw new ProtocolException("the response is not a valid frame: check the port, and whether the node requires TLS");
      }
      byte[] part = new byte[(int) length];
      readPart(part, (control & DONE_BIT) != 0);
      if ((control & CONTROL_BIT) != 0) {
        continue;
      }
      data.writeBytes(part);
      if ((control & DONE_BIT) != 0) {
        return new Packet(control >> 1, data.toByteArray());
      }
    }
  }

  /** Reports whether a large packet is arriving, or has just arrived. */
  boolean isReceiving(long now) {
    return now < receivingUntil;
  }

  private void readPart(byte[] part, boolean isLast) throws IOException {
    for (int filled = 0; filled < part.length; ) {
      int count = in.read(part, filled, part.length - filled);
      if (count < 0) {
        throw new EOFException("the node has closed the stream");
      }
      filled += count;
      if (filled < part.length || !isLast) {
        receivingUntil = Clock.now() + MAX_GAP_MILLIS;
      }
    }
  }

  private void writeFrame(int kind, byte[] data) throws IOException {
    lastMessageId++;
    out.write(kind << 1 | DONE_BIT);
    writeVarint(STREAM_ID);
    writeVarint(lastMessageId);
    writeVarint(data.length);
    out.write(data);
  }

  private void writeVarint(long value) throws IOException {
    long rest = value;
    while (rest > 0x7f) {
      out.write((int) (rest & 0x7f) | 0x80);
      rest >>>= 7;
    }
    out.write((int) rest);
  }

  private long readVarint() throws IOException {
    long value = 0;
    for (int shift = 0; shift < Long.SIZE; shift += 7) {
      int next = in.readUnsignedByte();
      value |= (long) (next & 0x7f) << shift;
      if (next < 0x80) {
        return value;
      }
    }
    throw new ProtocolException("the response has a number of more than 64 bits");
  }
}
