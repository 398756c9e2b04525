package io.github.conchlock.conch.internal.api;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.HexFormat;

/** The immutable value of a field of the type bytes. */
public final class ByteString {
  static final ByteString EMPTY = new ByteString(new byte[0]);

  final byte[] bytes;

  /** The caller gives the array up. */
  ByteString(byte[] bytes) {
    this.bytes = bytes;
  }

  /** Returns a copy of the bytes. */
  public static ByteString copyFrom(byte[] bytes) {
    return new ByteString(bytes.clone());
  }

  /** Returns the UTF-8 encoding of the text. */
  public static ByteString copyFromUtf8(String text) {
    return new ByteString(text.getBytes(StandardCharsets.UTF_8));
  }

  /** Reports whether there are no bytes. */
  public boolean isEmpty() {
    return bytes.length == 0;
  }

  /** Returns a copy of the bytes. */
  public byte[] toByteArray() {
    return bytes.clone();
  }

  /** Decodes the bytes as UTF-8, and replaces invalid sequences. */
  public String toStringUtf8() {
    return new String(bytes, StandardCharsets.UTF_8);
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof ByteString that && Arrays.equals(bytes, that.bytes);
  }

  @Override
  public int hashCode() {
    return Arrays.hashCode(bytes);
  }

  /** Returns the bytes in hexadecimal. */
  @Override
  public String toString() {
    return HexFormat.of().formatHex(bytes);
  }
}
