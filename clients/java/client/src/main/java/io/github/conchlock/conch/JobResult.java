package io.github.conchlock.conch;

import java.util.Optional;

/**
 * The outcome of {@link Conch#once}.
 *
 * @param ran whether this call ran the job successfully
 * @param paused whether {@code conch jobs pause} caused the skip
 * @param run this call's run, or after a skip the period's run, if it has one
 * @param recordError why the result could not be recorded, so that the run counts as lost
 */
public record JobResult(boolean ran, boolean paused, Optional<JobRun> run, Optional<ConchException> recordError) {}
