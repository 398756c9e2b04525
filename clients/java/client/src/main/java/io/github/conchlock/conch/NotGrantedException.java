package io.github.conchlock.conch;

import java.util.Map;

/** Another client holds the lock, and the time for waiting is over. The code is {@code HELD} or {@code WAIT_TIMED_OUT}. */
public final class NotGrantedException extends ConchException {
  private static final long serialVersionUID = 1;

  /** Creates an exception without the holder's labels, for example for a mock. */
  public NotGrantedException(String code, String description) {
    super(code, description);
  }

  /** Creates an exception with the holder's labels, for example for a mock. */
  public NotGrantedException(String code, String description, Map<String, String> holderLabels) {
    super(code, description, io.github.conchlock.conch.internal.api.Error.newBuilder().putAllHolderLabels(holderLabels).build());
  }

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
