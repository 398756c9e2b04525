package io.github.conchlock.conch.internal.api;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.ProtocolException;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The codec with unusual and malformed input. TestJavaCodec in cmd/conch/e2e compares it with the Go encoding. */
class CodecTest {
  /** Set the properties fuzz.seed and fuzz.rounds for other or more inputs. */
  private static final long SEED = Long.getLong("fuzz.seed", 1);
  private static final int ROUNDS = Integer.getInteger("fuzz.rounds", 300);
  private static final List<Message> ROOTS =
      List.of(Response.getDefaultInstance(), Request.getDefaultInstance(), ElectionInfo.getDefaultInstance());

  private final Random random = new Random(SEED);

  private static byte[] hex(String text) {
    return HexFormat.of().parseHex(text.replace(" ", ""));
  }

  @ParameterizedTest
  @CsvSource({
    "08, truncated", "08 80, truncated", "12 05 08 01, truncated", "12 01 08 01, truncated", "79 00, truncated", "7d 00, truncated",
    "12 ffffffff07, truncated", "12 8080808010, truncated", "12 ffffffffffffffffff01, truncated",
    "08 80808080808080808080 01, more than 64 bits", "00 00, out of range", "8880808010 01, out of range",
    "0a 00, wire type 2 instead of 0", "10 01, wire type 0 instead of 2", "12 04 42 02 08 01, wire type 0 instead of 2",
    "7b, unsupported wire type 3", "7f, unsupported wire type 7",
  })
  void malformedInputIsRejected(String input, String problem) {
    String message = assertThrows(ProtocolException.class, () -> Response.parseFrom(hex(input))).getMessage();
    assertTrue(message.contains(problem), message);
  }

  @Test
  void unknownFieldsOfEveryWireTypeAreSkipped() throws ProtocolException {
    assertEquals(7, Response.parseFrom(hex("f87f 8001  f97f 0102030405060708  fa7f 02 ffff  fd7f 01020304  08 07")).getId());
  }

  @Test
  void unknownEnumValueKeepsItsNumber() throws ProtocolException {
    Error error = Error.parseFrom(hex("08 e807"));
    assertEquals(Code.UNRECOGNIZED, error.getCode());
    assertEquals(1000, error.getCodeValue());
  }

  @Test
  void repeatedNumbersMayBePackedOrNot() throws ProtocolException {
    assertEquals(List.of(1L, 2L, 3L), AcquireRequest.parseFrom(hex("68 01  6a 02 02 03")).getUnderList());
  }

  @Test
  void invalidUtf8IsReplaced() throws ProtocolException {
    assertEquals("a\uFFFD", Error.parseFrom(hex("12 02 61 c3")).getMessage());
  }

  @Test
  void nestingIsLimited() throws ProtocolException {
    Op.Builder operation = Op.newBuilder();
    for (int depth = 0; depth < Decoder.MAX_DEPTH; depth += 2) {
      operation.setTxn(TxnRequest.newBuilder().addSuccess(operation));
    }
    assertTrue(Op.parseFrom(operation.build().toByteArray()).hasTxn());
    byte[] deeper = TxnRequest.newBuilder().addSuccess(operation).build().toByteArray();
    assertTrue(assertThrows(ProtocolException.class, () -> TxnRequest.parseFrom(deeper)).getMessage().contains("nested"));
  }

  @Test
  void memberOfAOneofReplacesTheOthers() {
    assertFalse(Request.newBuilder().setHello(Hello.newBuilder()).setTxn(TxnRequest.newBuilder()).build().hasHello());
  }

  @Test
  void builderLeavesEarlierMessagesUnchanged() {
    AcquireRequest.Builder builder = AcquireRequest.newBuilder().addUnder(1L).putAllLabels(Map.of("a", "1"));
    AcquireRequest first = builder.build();
    builder.addUnder(2L).putAllLabels(Map.of("b", "2")).setSession(2);
    first.toBuilder().addUnder(3L).putAllLabels(Map.of("c", "3")).setSession(3);
    assertArrayEquals(hex("42 06 0a0161 120131  6a 01 01"), first.toByteArray());
  }

  @Test
  void truncatedMessageIsRejectedOrIsAPrefix() throws ProtocolException {
    for (int round = 0; round < ROUNDS; round++) {
      Message message = randomMessage(ROOTS.get(round % ROOTS.size()), 0);
      byte[] whole = message.toByteArray();
      assertArrayEquals(whole, decode(message, whole).toByteArray(), describe(whole));
      for (int length = 0; length < whole.length; length++) {
        byte[] prefix = Arrays.copyOf(whole, length);
        Message decoded = decodeOrNull(message, prefix);
        if (decoded != null) { // The cut lies between two fields.
          assertArrayEquals(prefix, decoded.toByteArray(), describe(prefix));
        }
      }
    }
  }

  @Test
  void damagedMessageIsRejectedOrEncodesStably() throws ProtocolException {
    int accepted = 0;
    int total = 50 * ROUNDS;
    for (int round = 0; round < total; round++) {
      Message message = randomMessage(ROOTS.get(round % ROOTS.size()), 0);
      byte[] input = damage(message.toByteArray());
      Message decoded = decodeOrNull(message, input);
      if (decoded != null) {
        accepted++;
        assertArrayEquals(decoded.toByteArray(), decode(message, decoded.toByteArray()).toByteArray(), () -> describe(input));
      }
    }
    assertTrue(accepted > total / 20 && accepted < total * 19 / 20, accepted + " of " + total + " inputs are valid, want both kinds");
  }

  private static Message decode(Message like, byte[] input) throws ProtocolException {
    return Decoder.decode(like.withValues(new Object[like.fields.length]), input);
  }

  private static Message decodeOrNull(Message like, byte[] input) {
    try {
      return decode(like, input);
    } catch (ProtocolException rejected) {
      return null;
    } catch (RuntimeException e) {
      throw new AssertionError(describe(input), e);
    }
  }

  private static String describe(byte[] input) {
    return "seed " + SEED + ", input " + HexFormat.of().formatHex(input);
  }

  /** Overwrites a few bytes with random values, or with a run of continuation bits, which makes huge numbers and lengths. */
  private byte[] damage(byte[] valid) {
    byte[] input = Arrays.copyOf(valid, Math.max(1, valid.length));
    for (int count = 1 + random.nextInt(3); count > 0; count--) {
      int at = random.nextInt(input.length);
      if (random.nextInt(4) == 0) {
        Arrays.fill(input, at, Math.min(input.length, at + 1 + random.nextInt(11)), (byte) 0xff);
      } else {
        input[at] = (byte) random.nextInt();
      }
    }
    return input;
  }

  private Message randomMessage(Message empty, int depth) {
    MessageBuilder<Message> builder = new MessageBuilder<>(empty);
    for (int count = depth > 3 ? 0 : 2 + random.nextInt(5); count > 0; count--) {
      int index = random.nextInt(empty.fields.length);
      switch (empty.fields[index].shape()) {
        case MAP -> builder.put(index, randomText(), randomText());
        case REPEATED -> builder.add(index, randomValue(empty, index, depth));
        default -> builder.set(index, randomValue(empty, index, depth));
      }
    }
    return builder.build();
  }

  private Object randomValue(Message parent, int index, int depth) {
    return switch (parent.fields[index].type()) {
      case BOOL -> 1L;
      case INT32, UINT32, SINT32 -> (long) (random.nextInt() >> random.nextInt(Integer.SIZE));
      case INT64, UINT64 -> random.nextLong() >> random.nextInt(Long.SIZE);
      case STRING -> randomText();
      case BYTES -> ByteString.copyFromUtf8(randomText());
      case MESSAGE -> randomMessage(parent.emptyValueOf(index), depth + 1);
    };
  }

  private String randomText() {
    return List.of("", "a", "\u00e4\u20ac", "\uD83D\uDC1A").get(random.nextInt(4)).repeat(random.nextInt(3));
  }
}
