package io.github.conchlock.conch;

import java.lang.System.Logger.Level;
import java.util.Optional;

/** Receives the values of a {@link Watch}. The calls for one watch come one at a time and in order, on a thread that may block. */
@FunctionalInterface
public interface WatchListener {
  /** Receives the value at the start of the watch, and each change. The value is empty if there is no such key, or no leader. */
  void onValue(Optional<String> value);

  /** Receives false after 3 s without a node that has a quorum, and true when the watch resumes. */
  default void onConnection(boolean connected) {}

  /** Receives the error that has ended the watch, such as PERMISSION_DENIED. The default logs it. */
  default void onError(ConchException error) {
    Core.LOG.log(Level.WARNING, "a watch has ended", error);
  }
}
