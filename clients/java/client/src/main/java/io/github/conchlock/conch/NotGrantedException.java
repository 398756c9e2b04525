package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.StoppingHolder;
import java.util.Map;
import java.util.TreeMap;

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

  /** Returns the end of a message, which names the holder and a former holder that is still stopping. details may be null. */
  static String describeHolders(io.github.conchlock.conch.internal.api.Error details) {
    if (details == null) {
      return "";
    }
    String text = details.getHolderLabelsCount() > 0 ? ", " + new TreeMap<>(details.getHolderLabelsMap()) : "";
    if (!details.hasStopping()) {
      return text;
    }
    StoppingHolder stopping = details.getStopping();
    return text + "; session " + stopping.getSession() + " " + new TreeMap<>(stopping.getLabelsMap()) + " is still stopping, for up to "
        + (stopping.getRemainingMs() + 999) / 1000 + " s";
  }

  @Override
  NotGrantedException copy() {
    return new NotGrantedException(code(), description(), details);
  }
}
