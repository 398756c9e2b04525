package io.github.conchlock.conch.internal.api;

import java.net.ProtocolException;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;

/**
 * Reads a message in the wire format of protobuf. It drops unknown fields, and replaces invalid UTF-8. If a single field occurs twice,
 * which no node sends, the last value counts. Malformed input causes a ProtocolException, and no other exception.
 */
final class Decoder {
  /** The limit for nested messages, which is that of the protobuf runtimes. */
  static final int MAX_DEPTH = 100;

  private final byte[] input;
  private final int end;
  private final int depth;
  private int position;

  private Decoder(byte[] input, int start, int end, int depth) {
    this.input = input;
    this.end = end;
    this.depth = depth;
    position = start;
  }

  /** Returns a message with the type of the empty message. */
  static <M extends Message> M decode(M empty, byte[] input) throws ProtocolException {
    return new Decoder(input, 0, input.length, 0).readMessage(empty);
  }

  private <M extends Message> M readMessage(M empty) throws ProtocolException {
    if (depth > MAX_DEPTH) {
      throw invalid("it is nested more than " + MAX_DEPTH + " levels deep");
    }
    if (position == end) {
      return empty;
    }
    MessageBuilder<M> builder = new MessageBuilder<>(empty);
    while (position < end) {
      long tag = readTag();
      int index = indexOf(empty.fields, tag >>> 3);
      if (index < 0) {
        skip(tag);
      } else {
        readField(builder, empty, index, tag);
      }
    }
    return builder.build();
  }

  private static int indexOf(Field[] fields, long number) {
    for (int i = 0; i < fields.length; i++) {
      if (fields[i].number() == number) {
        return i;
      }
    }
    return -1;
  }

  private void readField(MessageBuilder<?> builder, Message empty, int index, long tag) throws ProtocolException {
    Field field = empty.fields[index];
    boolean isRepeated = field.shape() == Field.Shape.REPEATED;
    if (isRepeated && field.type().wireType() == Field.VARINT && wireTypeOf(tag) == Field.DELIMITED) {
      Decoder packed = readDelimited();
      while (packed.position < packed.end) {
        builder.add(index, packed.readValue(empty, index));
      }
      return;
    }
    checkWireType(tag, field.type().wireType());
    if (field.shape() == Field.Shape.MAP) {
      readDelimited().readMapEntry(builder, index);
    } else if (isRepeated) {
      builder.add(index, readValue(empty, index));
    } else {
      builder.set(index, readValue(empty, index));
    }
  }

  private Object readValue(Message parent, int index) throws ProtocolException {
    return switch (parent.fields[index].type()) {
      case BOOL -> readVarint() == 0 ? 0L : 1L;
      case INT32, UINT32 -> (long) (int) readVarint();
      case SINT32 -> {
        int zigzag = (int) readVarint();
        yield (long) ((zigzag >>> 1) ^ -(zigzag & 1));
      }
      case INT64, UINT64 -> readVarint();
      case STRING -> readString();
      case BYTES -> {
        int start = advance(readVarint());
        yield new ByteString(Arrays.copyOfRange(input, start, position));
      }
      case MESSAGE -> readDelimited().readMessage(parent.emptyValueOf(index));
    };
  }

  /** An entry is a message with the key in field 1, and the value in field 2. */
  private void readMapEntry(MessageBuilder<?> builder, int index) throws ProtocolException {
    String[] pair = {"", ""};
    while (position < end) {
      long tag = readTag();
      int number = (int) (tag >>> 3);
      if (number <= pair.length) {
        checkWireType(tag, Field.DELIMITED);
        pair[number - 1] = readString();
      } else {
        skip(tag);
      }
    }
    builder.put(index, pair[0], pair[1]);
  }

  private void skip(long tag) throws ProtocolException {
    switch (wireTypeOf(tag)) {
      case Field.VARINT -> readVarint();
      case Field.FIXED64 -> advance(Long.BYTES);
      case Field.DELIMITED -> advance(readVarint());
      case Field.FIXED32 -> advance(Integer.BYTES);
      default -> throw invalid("the field " + (tag >>> 3) + " has the unsupported wire type " + wireTypeOf(tag));
    }
  }

  private String readString() throws ProtocolException {
    int start = advance(readVarint());
    return new String(input, start, position - start, StandardCharsets.UTF_8);
  }

  /** Returns a decoder for the bytes of a nested value. */
  private Decoder readDelimited() throws ProtocolException {
    int start = advance(readVarint());
    return new Decoder(input, start, position, depth + 1);
  }

  /** Returns a field's number, shifted by three bits, with its wire type. */
  private long readTag() throws ProtocolException {
    long tag = readVarint();
    if ((tag >>> 3) == 0 || (tag >>> Integer.SIZE) != 0) {
      throw invalid("the field number " + (tag >>> 3) + " is out of range");
    }
    return tag;
  }

  private long readVarint() throws ProtocolException {
    long value = 0;
    for (int shift = 0; shift < Long.SIZE; shift += 7) {
      byte next = input[advance(1)];
      value |= (long) (next & 0x7f) << shift;
      if (next >= 0) {
        return value;
      }
    }
    throw invalid("a number has more than 64 bits");
  }

  /** Consumes bytes, and returns the position of the first. */
  private int advance(long count) throws ProtocolException {
    if (count < 0 || count > end - position) {
      throw invalid("it is truncated");
    }
    int start = position;
    position += (int) count;
    return start;
  }

  private void checkWireType(long tag, int expected) throws ProtocolException {
    if (wireTypeOf(tag) != expected) {
      throw invalid("the field " + (tag >>> 3) + " has the wire type " + wireTypeOf(tag) + " instead of " + expected);
    }
  }

  private static int wireTypeOf(long tag) {
    return (int) (tag & 7);
  }

  private ProtocolException invalid(String problem) {
    return new ProtocolException("the message is invalid at byte " + position + ": " + problem);
  }
}
