package io.github.conchlock.conch.internal.api;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.List;
import java.util.Map;

/** Writes a message in the wire format of protobuf. */
final class Encoder {
  private static final int MAX_VARINT_BYTES = 10;

  private byte[] buffer = new byte[64];
  private int size;

  private Encoder() {}

  static byte[] encode(Message message) {
    Encoder encoder = new Encoder();
    for (int i = 0; i < message.fields.length; i++) {
      if (message.values[i] != null) {
        encoder.writeField(message, i);
      }
    }
    return encoder.finish();
  }

  private void writeField(Message message, int index) {
    Field field = message.fields[index];
    switch (field.shape()) {
      case REPEATED -> writeList(field, message.list(index));
      case MAP -> writeMap(field, message.map(index));
      default -> writeValue(field, message.values[index]);
    }
  }

  private void writeList(Field field, List<Object> elements) {
    if (field.type().wireType() == Field.DELIMITED) {
      for (Object element : elements) {
        writeValue(field, element);
      }
      return;
    }
    Encoder packed = new Encoder();
    for (Object element : elements) {
      packed.writeNumber(field.type(), (Long) element);
    }
    writeDelimited(field.number(), packed.finish());
  }

  /** Each entry is a message with the key in field 1, and the value in field 2. */
  private void writeMap(Field field, Map<String, String> map) {
    for (Map.Entry<String, String> entry : map.entrySet()) {
      Encoder pair = new Encoder();
      pair.writeDelimited(1, entry.getKey().getBytes(StandardCharsets.UTF_8));
      pair.writeDelimited(2, entry.getValue().getBytes(StandardCharsets.UTF_8));
      writeDelimited(field.number(), pair.finish());
    }
  }

  private void writeValue(Field field, Object value) {
    switch (field.type()) {
      case STRING -> writeDelimited(field.number(), ((String) value).getBytes(StandardCharsets.UTF_8));
      case BYTES -> writeDelimited(field.number(), ((ByteString) value).bytes);
      case MESSAGE -> writeDelimited(field.number(), ((Message) value).encoded());
      default -> {
        writeTag(field.number(), Field.VARINT);
        writeNumber(field.type(), (Long) value);
      }
    }
  }

  private void writeNumber(Field.Type type, long value) {
    writeVarint(switch (type) {
      case UINT32 -> Integer.toUnsignedLong((int) value);
      case SINT32 -> (value << 1) ^ (value >> 63);
      default -> value;
    });
  }

  private void writeDelimited(int number, byte[] bytes) {
    writeTag(number, Field.DELIMITED);
    writeVarint(bytes.length);
    reserve(bytes.length);
    System.arraycopy(bytes, 0, buffer, size, bytes.length);
    size += bytes.length;
  }

  private void writeTag(int number, int wireType) {
    writeVarint(((long) number << 3) | wireType);
  }

  private void writeVarint(long value) {
    reserve(MAX_VARINT_BYTES);
    long rest = value;
    while ((rest >>> 7) != 0) {
      buffer[size++] = (byte) (rest | 0x80);
      rest >>>= 7;
    }
    buffer[size++] = (byte) rest;
  }

  private void reserve(int count) {
    if (count > buffer.length - size) {
      buffer = Arrays.copyOf(buffer, Math.max(Math.addExact(size, count), 2 * buffer.length));
    }
  }

  private byte[] finish() {
    return Arrays.copyOf(buffer, size);
  }
}
