package elections

import (
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Election is an election that is led, or delayed after its leader was lost; the
// table forgets the others.
type Election struct {
	Name locks.Name

	lock   *locks.Lock
	term   uint64            // of the newest leader
	leader *Candidate        // nil during a delay, and within the step that ends the last tenure
	heir   locks.ClaimID     // of the candidate that leads after the delay, if it still waits; zero: the first in the queue
	aging  sessions.Duration // of the leader and of all that wait; 0: there are none
	unused locks.Tenure      // the newest tenure whose caller never led; zero: none

	// challengers wait and may pre-empt, the one that would lead first on top.
	challengers *sessions.Deadlines[*Candidate, *Candidate]

	due     sessions.Time // when the leader will be pre-empted
	index   int32         // among the table's pre-emptions, -1 when there is none to come
	touched bool          // this step looked at it
}

func newElection(n locks.Name) *Election {
	return &Election{Name: n, index: -1, challengers: sessions.NewDeadlines(
		func(c *Candidate) *Candidate { return c },
		func(a, b *Candidate) bool { return a.before(b) },
		func(c *Candidate) *int32 { return &c.place })}
}

// Term is that of the newest leader.
func (e *Election) Term() uint64 { return e.term }

// Leader returns the leader; nil during a delay.
func (e *Election) Leader() *Candidate { return e.leader }

// Waiting is how many candidates wait.
func (e *Election) Waiting() int { return e.lock.Waiting() }

// First is the claim of the first candidate in the queue, nil when none waits.
func (e *Election) First() *locks.Claim { return e.lock.First() }

// Preemption returns the cluster time at which the leader will be pre-empted, unless
// something changes before. ok is false if no candidate will.
func (e *Election) Preemption() (at sessions.Time, ok bool) { return e.due, e.index >= 0 }

// challenger returns the candidate that will pre-empt the leader; nil for none.
func (e *Election) challenger() *Candidate {
	c, _ := e.challengers.First()
	return c
}

// Record is the election as it stands now.
func (e *Election) Record() Record {
	held := e.lock.Record()
	r := Record{Term: e.term, Token: held.Token, Last: held.Last, Ended: len(held.Ended) > 0, Delayed: held.Delayed, Surplus: held.Surplus, Heir: e.heir}
	if e.unused.Token > held.Last.Token {
		found := held.Last
		r.Last, r.PassedOn = e.unused, &found
	}
	if c := e.leader; c != nil {
		r.Leader = &Leader{
			Claim: c.ID, Order: c.Order, Revision: c.Revision, Since: c.Since, Labels: c.Labels, Value: c.Value,
			Delay: c.Delay, Hold: c.Hold, Terms: c.Terms, Stood: c.Stood, Began: c.Began,
		}
	}
	return r
}
