package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Code;
import java.lang.System.Logger.Level;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;

/** Notices a lock and an election of the same name, which do not exclude each other. One process may hold both on purpose. */
final class NameConflicts {
  /** The tokens that the clients of this process hold. */
  private static final Set<Long> HELD = ConcurrentHashMap.newKeySet();
  /** The tokens of the conch commands that this process runs under. In CONCH_UNDER, they follow a process ID and a checksum. */
  private static final List<String> INHERITED = Stream.concat(readWords("CONCH_TOKEN"), readWords("CONCH_UNDER").skip(2)).toList();

  private NameConflicts() {}

  private static Stream<String> readWords(String variable) {
    return Stream.of(System.getenv().getOrDefault(variable, "").split(" "));
  }

  static void addHeld(long token) {
    HELD.add(token);
  }

  static void removeHeld(long token) {
    HELD.remove(token);
  }

  static boolean isOwn(long token) {
    return HELD.contains(token) || INHERITED.contains(Long.toString(token));
  }

  /** Ends a newly granted claim, or logs a warning, if another process holds the other kind. The caller holds the lock of the core. */
  static void check(Claim claim) {
    long token = claim.grant.conflictToken();
    if (token == 0 || isOwn(token)) {
      return;
    }
    String conflict = claim.spec.isElection() ? "a lock of that name is held" : "an election of that name has a leader";
    String text = conflict + " (token " + token + "), and a lock does not exclude a leader: rename the lock";
    if (claim.spec.allowsLeader()) {
      claim.core.workers.log(Level.WARNING, String.join(", ", claim.names()) + ": " + text);
    } else {
      claim.end(new ConchException(Code.INVALID_ARGUMENT, text));
    }
  }
}
