package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.OutputStream;
import java.net.ProtocolException;
import java.util.Arrays;
import org.junit.jupiter.api.Test;

/** The framing, with valid and invalid input. */
class DrpcTest {
  private static Drpc reading(int... bytes) {
    ByteArrayOutputStream input = new ByteArrayOutputStream();
    Arrays.stream(bytes).forEach(input::write);
    return new Drpc(new ByteArrayInputStream(input.toByteArray()), OutputStream.nullOutputStream());
  }

  @Test
  void framesOfAMessageAreJoined() throws IOException {
    assertArrayEquals(new byte[] {7, 8, 9}, reading(0x89, 1, 1, 0, 4, 1, 2, 2, 7, 8, 5, 1, 2, 1, 9).readMessage());
  }

  @Test
  void errorHasItsCode() {
    Drpc drpc = reading(7, 1, 1, 10, 0, 0, 0, 0, 0, 0, 0, 32, 'n', 'o');
    assertEquals("no (UNAUTHENTICATED)", assertThrows(ConchException.class, drpc::readMessage).getMessage());
  }

  @Test
  void invalidInputIsRejected() {
    assertThrows(ProtocolException.class, reading(5, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x07)::readMessage);
    assertThrows(EOFException.class, reading(5, 1, 1, 2, 7)::readMessage);
    Drpc proxy = reading("HTTP/1.1 400 Bad Request".chars().toArray());
    assertTrue(assertThrows(ProtocolException.class, proxy::readMessage).getMessage().contains("HTTP proxy"));
  }
}
