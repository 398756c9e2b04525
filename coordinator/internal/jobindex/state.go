package jobindex

import (
	"math/bits"
	"slices"
	"time"
)

// States is a set of the states of a job. For example, a job can have failed and be paused.
type States uint16

// The states, the most important first.
const (
	Failed States = 1 << iota
	Late
	Invalid
	Attention // the job has any [Job.Problem]; each state above implies this state
	Paused
	Running
	NeverRun
	OK // the job has no other state
)

// StateNames has the name of each state, in the order of the constants.
var StateNames = [...]string{"failed", "late", "invalid", "attention", "paused", "running", "new", "ok"}

// ParseState returns the state with a name, or the empty set if there is no such state.
func ParseState(name string) States {
	if i := slices.Index(StateNames[:], name); i >= 0 {
		return 1 << i
	}
	return 0
}

// Rank returns the index in [StateNames] of the set's most important state. The set must not be empty.
func (s States) Rank() int { return bits.TrailingZeros16(uint16(s)) }

// States returns the job's states, of which there is at least one.
func (j *Job) States(now time.Time) (s States) {
	if j.Invalid != nil {
		return Invalid | Attention
	}
	addIf := func(state States, applies bool) {
		if applies {
			s |= state
		}
	}
	addIf(Failed, j.IsFailing(j.Running))
	addIf(Late, j.IsOverdue(now))
	addIf(Attention, j.Problem(now) != "")
	addIf(Paused, j.Paused(now))
	addIf(Running, j.Running)
	addIf(NeverRun, j.Last() == nil)
	addIf(OK, s == 0)
	return s
}
