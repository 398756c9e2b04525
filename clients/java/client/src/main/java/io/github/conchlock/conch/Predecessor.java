package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.EndReason;
import java.util.Locale;
import java.util.Optional;

/**
 * How the previous holder or leader ended.
 *
 * @param token its fencing token
 * @param ended released, closed, expired, ended (by an operator), broken or transferred
 * @param value the last value that it set
 * @param reason the reason, if an operator ended the hold, or how a leader's work ended
 * @param by the name of that operator
 */
public record Predecessor(long token, String ended, String value, String reason, String by) {
  static Optional<Predecessor> of(io.github.conchlock.conch.internal.api.Predecessor message) {
    if (message.getEnded() == EndReason.END_NONE) {
      return Optional.empty();
    }
    return Optional.of(new Predecessor(message.getToken(), nameOf(message.getEnded()), message.getValue().toStringUtf8(),
        message.getReason(), message.getBy()));
  }

  static String nameOf(EndReason reason) {
    return reason.name().replace("END_", "").toLowerCase(Locale.ROOT);
  }
}
