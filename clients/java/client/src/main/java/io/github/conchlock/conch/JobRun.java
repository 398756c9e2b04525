package io.github.conchlock.conch;

import java.time.Instant;

/**
 * A run of a periodic job.
 *
 * @param begin the start of the run's period
 * @param end the end of that period, which is the next due time
 * @param attempt numbers the runs within the period, starting at 1
 * @param missed the number of periods without a run before this one
 * @param host the machine of the run
 */
public record JobRun(Instant begin, Instant end, int attempt, int missed, String host) {
  static JobRun of(io.github.conchlock.conch.internal.api.JobRun run) {
    return new JobRun(Instant.ofEpochMilli(run.getBeginUnixMs()), Instant.ofEpochMilli(run.getEndUnixMs()), run.getAttempt(),
        run.getMissed(), run.getHost());
  }
}
