// Package once runs a job once per period, however many machines try to start it. It implements conch once, and
// sdk/gocron uses its record and rules.
//
//	nightly := once.Schedule{Every: 24 * time.Hour, At: 2*time.Hour + 30*time.Minute}
//	now := time.Date(2026, 3, 14, 1, 0, 0, 0, time.UTC)
//	fmt.Println("this call is for the run that was due at", nightly.Period(now).Begin)
//
// # Periods
//
// A [Schedule] divides time into periods. Periods of up to an hour have equal length. Longer periods follow the
// wall clock, so a day that starts at 02:30 does so even if it has 23 or 25 hours.
//
// With [ParseCron], a period lasts from one due time to the next, so Friday's period of a weekday job lasts until
// Monday. A call up to 2 s before a due time counts for the coming period. A job is reported as late if no run has
// started within the schedule's Grace.
//
// The calling machine's clock determines the period of a call, because cron uses that clock too. At its own 02:30,
// every machine requests the period that starts at 02:30, even if its clock is early or late. Clock skew against
// the cluster is capped at 2 minutes, or 10% of the period for periods under 20 minutes. If a skew of more than
// 2 minutes moves a call into another period, the call returns a [ClockSkewError].
//
// A floating schedule has no fixed times. Each period starts with its run, and calls within half a period after the
// last run belong to the same period.
//
// # One run per period
//
// A call takes these steps:
//
//  1. It acquires the lock. If another call is running the command in this period, it stops here. With an
//     [Abortable] Cell, it also stops if that run starts while the call is waiting.
//  2. It reads the [Record], which is stored in one key. If the job has a [Pause], it stops here.
//  3. It continues only if its period starts at or after the end of the last started period. So a late clock cannot
//     repeat a period, and an early clock cannot start the next period twice.
//  4. It records the run, and then starts the command. Only the lock holder can record a start, so a call that
//     has lost the lock starts nothing.
//  5. It records how the command ended, and releases the lock. With an [Amendable] Lock, it waits through an outage
//     for that, unless the lock was lost before the command ended.
//
// After a schedule change, step 3 could skip a run, so the next period may start earlier. A shorter Every counts
// from the start of the last period. With a different At, half of Every after that start is enough. A cron period
// must start after the last run was called, and over half of the shorter Every after the last period began.
// A due time that this rule leaves without a run is noted in the record, so that monitoring reports it.
//
// With [Caller.Retry], a call waits for the lock, and step 3 also repeats the last period's run until a run
// succeeds, the period ends, or [Caller.Attempts] runs have started. The caller of a failed run backs off without the
// lock. With Attempts, so do all other callers, counting from the recorded end of that run.
//
// With [Caller.Join], a call also waits for the lock. It then reports the run of the period in which it was called,
// and never starts a later period's run.
//
// # What is not guaranteed
//
// With Retry, a command may succeed more than once, because a machine can die between the end of the command and
// step 5. A paused machine may not notice in time that it has lost the lock, so the resource must check the fencing
// token.
package once
