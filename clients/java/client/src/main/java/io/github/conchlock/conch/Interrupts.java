package io.github.conchlock.conch;

import java.io.InterruptedIOException;
import java.nio.channels.ClosedByInterruptException;
import java.nio.channels.FileLockInterruptionException;
import java.util.Objects;
import java.util.concurrent.TimeoutException;
import java.util.stream.Stream;

/** Recognizes an interrupt or a timeout in the exception that has ended a function. */
final class Interrupts {
  /** Ends the search in a chain of causes that is a cycle. */
  private static final int MAX_CAUSES = 32;

  private Interrupts() {}

  /**
   * Reports whether the current thread's interrupt flag is set, or the failure or one of its causes reports an interrupt. A library that
   * wraps an interrupt leaves at least one of these signs. The failure may be null.
   */
  static boolean hasCaused(Throwable failure) {
    return Thread.currentThread().isInterrupted() || withCauses(failure).anyMatch(Interrupts::isInterrupt);
  }

  /** Reports whether the failure or one of its causes is the timeout of a wait for a task, which may still run. */
  static boolean isTimeout(Throwable failure) {
    return withCauses(failure).anyMatch(TimeoutException.class::isInstance);
  }

  private static Stream<Throwable> withCauses(Throwable failure) {
    return Stream.iterate(failure, Objects::nonNull, Throwable::getCause).limit(MAX_CAUSES);
  }

  /** The subclasses of InterruptedIOException are timeouts of I/O. */
  private static boolean isInterrupt(Throwable error) {
    return error instanceof InterruptedException || error instanceof ClosedByInterruptException
        || error instanceof FileLockInterruptionException || error.getClass() == InterruptedIOException.class;
  }
}
