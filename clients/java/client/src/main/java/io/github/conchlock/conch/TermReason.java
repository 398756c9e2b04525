package io.github.conchlock.conch;

/** How a leader tells the cluster whether its work has failed. docs/wire-protocol.md describes the reasons. */
final class TermReason {
  private static final String FAILED = "failed: ";
  private static final String STOPPED = "stopped";
  /** Keeps a reason within the cluster's 256 bytes. */
  private static final int MAX_TYPE_CHARS = 70;

  private TermReason() {}

  /** Runs a leader's task, and notes its outcome for the resignation. */
  static void runAndNote(Leadership leadership, Conch.Task<Leadership, ?> task) throws Exception {
    try {
      task.run(leadership);
    } catch (Exception | Error e) {
      note(leadership.claim, e);
      throw e;
    }
    note(leadership.claim, null);
  }

  /** The reason has only the type of the error, because its message may contain secrets. error is null if the task has returned. */
  private static void note(Claim claim, Throwable error) {
    synchronized (claim.core) {
      ConchException loss = claim.loss();
      if (claim.isClosing() || (loss != null && !loss.code().equals(ConchException.CLOSED))) {
        return;
      }
      boolean wasStopped = loss != null || error instanceof InterruptedException || Thread.currentThread().isInterrupted();
      if (error != null && !wasStopped) {
        String type = error.getClass().getName();
        type = type.substring(Math.max(type.lastIndexOf('.') + 1, type.length() - MAX_TYPE_CHARS));
        claim.resignWith(FAILED + "the function threw " + type);
      } else if (claim.grant.predecessor().filter(TermReason::mayHaveFailures).isPresent()) {
        claim.resignWith(wasStopped ? STOPPED : "");
      }
    }
  }

  /** Reports whether the cluster may be counting failures, which only a success ends. */
  private static boolean mayHaveFailures(Predecessor previous) {
    return previous.reason().startsWith(FAILED) || previous.reason().equals(STOPPED) || previous.ended().equals("expired");
  }
}
