package io.github.conchlock.conch;

/** Another client may hold the lock now: stop the work that the lock protects. */
public final class LockLostException extends ConchException {
  private static final long serialVersionUID = 1;

  /** Creates an exception with a {@link #code} such as {@code SESSION_OVER}, for example for a mock. */
  public LockLostException(String code, String description) {
    super(code, description, null);
  }

  @Override
  LockLostException copy() {
    return new LockLostException(code(), description());
  }
}
