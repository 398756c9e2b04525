// Package conchcron provides a distributed elector and a distributed locker for gocron. Any number of processes can
// run the same schedule, and each tick (one scheduled run of a job) runs in only one of them:
//
//	locker, err := conchcron.NewLocker(client, conchcron.LockerConfig{Every: time.Second})
//	if err != nil {
//		return err
//	}
//	defer locker.Close(context.Background())
//	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
//	if err != nil {
//		return err
//	}
//	_, err = scheduler.NewJob(gocron.DurationJob(time.Second), gocron.NewTask(report), gocron.WithName("report"))
//	if err != nil {
//		return err
//	}
//	scheduler.Start() // and so in every process: one of them runs each report
//
// The client comes from package sdk. Import this package as
//
//	import conchcron "github.com/conch-lock/conch/sdk/gocron"
//
// It is a separate module, so that the Conch client does not depend on gocron.
//
// # Elector or locker
//
//   - With an [Elector], the processes elect a leader, which runs every tick of every job. Another process takes
//     over immediately if the leader resigns, and within 15.5 s by default (the session's TTL and lock delay) if the leader is
//     killed without conch supervise. Pass it to gocron.WithDistributedElector.
//   - With a [Locker], the processes compete for a lock on each tick of each job, and the winner runs the job. This
//     spreads the jobs over the processes. Pass it to gocron.WithDistributedLocker, or to
//     gocron.WithDistributedJobLocker for one job.
//
// A scheduler that has an elector ignores its locker.
//
// # What is guaranteed
//
// No tick runs twice. A leadership or lock alone does not ensure this: after one process has run a tick and
// released the lock, a process with a slower clock can find the same tick due. So each run is recorded in the
// cluster before it starts, in one key per job. Only the leader or lock holder can record a start. A tick is
// rejected if it, or a later tick, is already recorded.
//
// gocron does not report which tick is due, so this package identifies a tick by the time of the request. Set Every
// to the shortest interval between two ticks of a job, such as one hour for a job that runs at minute 29 of each
// hour. A request within half of Every after the last run counts as the same tick, so a scheduler must be less late
// than that.
//
// A gocron.DurationJob counts from the start of its process, so the processes request it at different times. The
// job still runs once per interval. A new leader whose clock is behind skips the ticks that its predecessor has
// run. Clock skew against the cluster is capped at 2 minutes, or 10% of Every if that is less, so one wrong clock
// cannot block a job.
//
// If a job ends during an outage, but before its lock or leadership is lost, Task waits for the cluster and records the
// result. It waits for half of Every, between 5 s and 10 minutes, or for 5 s once the scheduler stops.
//
// # Logging
//
// gocron discards errors by default. So this package logs a warning if a tick cannot start, as with a rejected
// credential, or if the function of a Task fails or panics. It uses [sdk.Client.Logger], at most every 30 s for each job.
//
// # What is not guaranteed
//
// A tick may be missed. It is not repeated if it is due while there is no leader, or if its process dies.
//
// A process that is paused during a job may write after another process has taken over. [Elector.Task] and
// [Locker.Task] pass a fencing token to the job, so that the resource can reject such stale writes. See package
// sdk/fence.
package conchcron
