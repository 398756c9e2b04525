package io.github.conchlock.conch;

import java.util.Map;

/** Another client holds the lock, and the time for waiting is over. The code is {@code HELD} or {@code WAIT_TIMED_OUT}. */
public final class NotGrantedException extends ConchException {
  private static final long serialVersionUID = 1;

  NotGrantedException(String code, String description, io.github.conchlock.conch.internal.api.Error details) {
    super(code, description, details);
  }

  /** Returns the holder's labels, such as {@code host} and {@code pid}. The map is empty if they are unknown. */
  public Map<String, String> holderLabels() {
    return details == null ? Map.of() : details.getHolderLabelsMap();
  }

  @Override
  NotGrantedException copy() {
    return new NotGrantedException(code(), description(), details);
  }
}
