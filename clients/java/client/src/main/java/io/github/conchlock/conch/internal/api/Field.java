package io.github.conchlock.conch.internal.api;

/** The declaration of a field in a message. */
record Field(int number, Type type, Shape shape) {
  // The wire types of protobuf. The protocol has no fields of fixed size, but a later version may add some.
  static final int VARINT = 0;
  static final int FIXED64 = 1;
  static final int DELIMITED = 2;
  static final int FIXED32 = 5;

  /** The type of a value. A number, a boolean or an enum is stored as a Long. An enum has the type INT32. */
  enum Type {
    BOOL, INT32, UINT32, SINT32, INT64, UINT64, STRING, BYTES, MESSAGE;

    int wireType() {
      return this == STRING || this == BYTES || this == MESSAGE ? DELIMITED : VARINT;
    }
  }

  /** How many values a field has. A message has at most one oneof, whose members are messages. A map has strings as keys and values. */
  enum Shape { SINGLE, ONEOF, REPEATED, MAP }
}
