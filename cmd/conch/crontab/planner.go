package crontab

import (
	"time"

	"github.com/conch-lock/conch/sdk/once"
)

// tickInterval is how often the scheduler reads the file and calls the jobs that are due. All due times are multiples of it.
const tickInterval = time.Minute

// Call is a request to start conch once for a job.
type Call struct {
	Job    *Job
	Period once.Period
	// CatchUp is set if the due time passed before this process knew the job. The call must not run a job that has never run: nothing
	// was missed, and a new yearly job would otherwise start at once.
	CatchUp bool
	// Timeout is how long the call may wait for the cluster: the rest of the grace time, within the period. It can be negative.
	Timeout time.Duration
}

// Planner decides which jobs to call as time passes. The zero value is a scheduler that has just started.
type Planner struct {
	lastPlan time.Time       // the time of the previous Plan
	known    map[string]bool // the names of the jobs in the previous Plan
}

// Plan returns the calls for the due times since the previous Plan, at most one for each job. A job that is new to the Planner is
// also called for an earlier due time, if its grace time has not passed.
//
// overdue has the calls that are left out because their grace time has passed, as after a suspension of the machine.
func (p *Planner) Plan(jobs []Job, now time.Time) (calls, overdue []Call) {
	known := make(map[string]bool, len(jobs))
	for i := range jobs {
		job := &jobs[i]
		known[job.Name] = true
		period, grace := job.Schedule.Period(now), job.Schedule.Grace
		delay := now.Sub(period.Begin)
		call := Call{Job: job, Period: period, Timeout: min(grace-delay, period.End.Sub(now))}
		becameDue := !p.lastPlan.IsZero() && period.Begin.After(p.lastPlan)
		switch {
		case becameDue && delay <= max(grace, tickInterval): // A busy machine must not drop a job with a short grace time.
			calls = append(calls, call)
		case becameDue:
			overdue = append(overdue, call)
		case !p.known[job.Name] && delay <= grace:
			call.CatchUp = true
			calls = append(calls, call)
		}
	}
	p.lastPlan, p.known = now, known
	return calls, overdue
}
