package io.github.conchlock.conch.internal.api;

import java.util.List;
import java.util.Map;

/** An immutable message. The getter of an absent field returns zero, or an empty value. */
public abstract class Message {
  /** The declarations, in the order of their numbers. */
  final Field[] fields;
  /** The value of each field, at the index of its declaration; null if the field is absent. */
  final Object[] values;
  private volatile byte[] encoded; // null until it is needed

  Message(Field[] fields, Object[] values) {
    this.fields = fields;
    this.values = values;
  }

  /** Returns a message of the same type. The caller gives the array up. */
  abstract Message withValues(Object[] newValues);

  /** Returns the empty message of a field's type. A message with such fields overrides this method. */
  Message emptyValueOf(int index) {
    throw new IllegalArgumentException("the field " + fields[index].number() + " is not a message");
  }

  /** Returns the length of the encoding in bytes. */
  public final int getSerializedSize() {
    return encoded().length;
  }

  /** Returns the encoding. */
  public final byte[] toByteArray() {
    return encoded().clone();
  }

  /** Returns the encoding, which the caller must not change. A message is encoded once, however many others contain it. */
  final byte[] encoded() {
    if (encoded == null) {
      encoded = Encoder.encode(this);
    }
    return encoded;
  }

  final long number(int index) {
    return values[index] == null ? 0 : (Long) values[index];
  }

  final String string(int index) {
    return values[index] == null ? "" : (String) values[index];
  }

  final ByteString bytes(int index) {
    return values[index] == null ? ByteString.EMPTY : (ByteString) values[index];
  }

  final Message message(int index) {
    return values[index] == null ? emptyValueOf(index) : (Message) values[index];
  }

  @SuppressWarnings("unchecked") // The generated accessors of a field agree on its type.
  final <T> List<T> list(int index) {
    return values[index] == null ? List.of() : (List<T>) values[index];
  }

  @SuppressWarnings("unchecked")
  final Map<String, String> map(int index) {
    return values[index] == null ? Map.of() : (Map<String, String>) values[index];
  }
}
