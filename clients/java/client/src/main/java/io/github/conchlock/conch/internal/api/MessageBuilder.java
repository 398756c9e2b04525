package io.github.conchlock.conch.internal.api;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;

/**
 * Collects the fields of a message. It can be changed and built again, which leaves the earlier messages unchanged.
 *
 * @param <M> the type of the message
 */
public class MessageBuilder<M extends Message> {
  private final M origin;
  /** As in a message, except that an ArrayList or a TreeMap belongs to this builder, and is copied by build. */
  private final Object[] values;

  /** Starts with the fields of a message. */
  MessageBuilder(M origin) {
    this.origin = origin;
    values = origin.values.clone();
  }

  /** Returns a message with the present fields. */
  @SuppressWarnings("unchecked") // withValues returns the type of its receiver.
  public final M build() {
    Object[] frozen = values.clone();
    for (int i = 0; i < frozen.length; i++) {
      if (frozen[i] instanceof ArrayList<?> list) {
        frozen[i] = List.copyOf(list);
      } else if (frozen[i] instanceof TreeMap<?, ?> map) {
        frozen[i] = Collections.unmodifiableMap(new TreeMap<>(map));
      }
    }
    return (M) origin.withValues(frozen);
  }

  /** Sets each field that the other message has. */
  public final void setAll(M other) {
    for (int i = 0; i < values.length; i++) {
      if (other.values[i] != null) {
        set(i, other.values[i]);
      }
    }
  }

  /** Sets a field. A member of the oneof replaces the other members. */
  final void set(int index, Object value) {
    Objects.requireNonNull(value);
    if (origin.fields[index].shape() == Field.Shape.ONEOF) {
      for (int i = 0; i < values.length; i++) {
        if (origin.fields[i].shape() == Field.Shape.ONEOF) {
          clear(i);
        }
      }
    }
    boolean isDefault = value.equals(0L) || value.equals("") || value.equals(ByteString.EMPTY);
    values[index] = isDefault ? null : value;
  }

  final void clear(int index) {
    values[index] = null;
  }

  @SuppressWarnings("unchecked") // The generated accessors of a field agree on its type.
  final void add(int index, Object element) {
    if (!(values[index] instanceof ArrayList)) {
      values[index] = values[index] == null ? new ArrayList<>() : new ArrayList<>((List<?>) values[index]);
    }
    ((List<Object>) values[index]).add(Objects.requireNonNull(element));
  }

  @SuppressWarnings("unchecked")
  final void put(int index, String key, String value) {
    if (!(values[index] instanceof TreeMap)) {
      values[index] = values[index] == null ? new TreeMap<>() : new TreeMap<>((Map<?, ?>) values[index]);
    }
    ((Map<String, String>) values[index]).put(key, Objects.requireNonNull(value));
  }
}
