package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Code;
import java.util.Arrays;

/** The cluster has rejected a request, or no node responds. */
public class ConchException extends RuntimeException {
  static final String CLOSED = "CLOSED";
  static final String UNHEALTHY = "UNHEALTHY";
  private static final long serialVersionUID = 1;

  private final String code;
  private final String description;
  /** The error as the node sent it; null if the error arose in the client. */
  final transient io.github.conchlock.conch.internal.api.Error details;

  /** Creates an exception with a {@link #code} such as {@code UNAVAILABLE}, for example for a mock. */
  public ConchException(String code, String description) {
    this(code, description, null);
  }

  ConchException(String code, String description, io.github.conchlock.conch.internal.api.Error details) {
    super(description + " (" + code + ")");
    this.code = code;
    this.description = description;
    this.details = details;
  }

  ConchException(Code code, String description) {
    this(code.name(), description, null);
  }

  static ConchException of(io.github.conchlock.conch.internal.api.Error error) {
    String code = error.getCode() == Code.UNRECOGNIZED ? "CODE_" + error.getCodeValue() : error.getCode().name();
    return new ConchException(code, error.getMessage(), error);
  }

  static ConchException closed() {
    return new ConchException(CLOSED, "the client is closed", null);
  }

  static ConchException invalid(String description) {
    return new ConchException(Code.INVALID_ARGUMENT, description);
  }

  /** Returns the error code of the API, such as {@code HELD}, or the client's {@code CLOSED}, {@code CLOCK_SKEW} or {@code UNHEALTHY}. */
  public String code() {
    return code;
  }

  String description() {
    return description;
  }

  boolean is(Code... codes) {
    return Arrays.stream(codes).anyMatch(candidate -> candidate.name().equals(code));
  }

  /** Reports whether the same request may succeed later, or at another node. */
  boolean isRetryable() {
    return is(Code.UNKNOWN_OUTCOME, Code.NO_LEADER, Code.OVERLOADED, Code.UNAVAILABLE, Code.CELL_ELSEWHERE);
  }

  /** Reports whether the error of a handshake lies with the client's credential or settings, so that no other node would help. */
  boolean rejectsClient() {
    return details == null ? !isRetryable() : is(Code.UNAUTHENTICATED, Code.PERMISSION_DENIED, Code.CELL_NOT_FOUND, Code.INVALID_ARGUMENT);
  }

  /** Returns the same error with the stack trace of the current thread. */
  ConchException copy() {
    return new ConchException(code, description, details);
  }
}
