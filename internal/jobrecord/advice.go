package jobrecord

import (
	"fmt"
	"time"
)

// Advice says what an operator should do about a job. The CLI and the web UI show the same advice, and add their commands or buttons.
// A text is empty if it does not apply.
type Advice struct {
	StartReplica  string // the job has lost its last replica
	StartStandby  string // the job has lost all replicas but one
	AllowJobs     string // a replica is denied other jobs of its crontab
	AlignReplicas string // the replicas have different lines
	Run           string // what to know before the job gets the successful run that it lacks

	ShouldStop bool // the run in progress may hang, and a break of its lock stops it
	ShouldRun  bool // the job lacks a successful run, and none is in progress
}

// Advise returns the advice for a job. running says that the last run still holds its lock.
func (s *Summary) Advise(now time.Time, running bool) (a Advice) {
	if s.LacksReplica(now) {
		a.StartReplica = "start conch cron with its line or, if the job is retired, remove it"
	}
	if s.LacksStandby(now) {
		a.StartStandby = "start a second replica or, if one is enough, restart the remaining replica"
	}
	if s.HasRejectedCrontab(now) {
		if _, isDenial := s.notes.Rejected.deniedJobs(); isDenial {
			a.AllowJobs = "name each job under the path of the replica's identity, or give the replica a credential that allows the job"
		}
	}
	if s.Coverage.ForeignHost != "" {
		a.AlignReplicas = "give each crontab its own --crontab-name"
	} else if s.Coverage.Disagrees {
		a.AlignReplicas = "give all replicas the same crontab"
	}
	isOverdue, isFailing := s.IsOverdue(now), s.IsFailing(running)
	if !isOverdue && !isFailing && s.SkippedDue(now).IsZero() {
		return a
	}
	a.ShouldRun = !running
	switch last := s.Last(); {
	case running && isOverdue && last.Under == "":
		a.ShouldStop = true
		a.Run = "a run is in progress on " + last.Host + ", and the next run waits for it: wait for its result or, if it hangs, stop it"
	case running:
		a.Run = fmt.Sprintf("a run is in progress on %s: wait for its result", last.Host)
	case isOverdue:
		a.Run = "no machine has started the job in time: check that its scheduler is running and can reach the cluster"
	case s.MayRetry(now, running):
		a.Run = fmt.Sprintf("that was attempt %d of %d, so a retry may still follow", last.Attempt, last.MaxAttempts)
	}
	return a
}
