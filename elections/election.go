package elections

import (
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Election is the in-memory state of an election that has a leader, or is in the delay after losing its leader. The table does
// not keep other elections.
type Election struct {
	Name locks.Name

	lock         *locks.Lock
	term         uint64        // term of the newest leader
	leader       *Candidate    // nil during a delay, and within the step that ends the last tenure
	successor    locks.ClaimID // the candidate that leads after the delay if it still waits; zero means the head of the queue
	unusedTenure locks.Tenure  // the newest tenure whose caller never acted as leader; zero if there is none

	// preemptingCandidates holds the waiting candidates that asked for pre-emption, best first.
	preemptingCandidates *sessions.Deadlines[*Candidate, *Candidate]

	preemptAt     sessions.Time // when the leader will be pre-empted
	heapIndex     int32         // index in the table's heap of pre-emptions; -1 if none is scheduled
	changedInStep bool          // the election is in Table.touched for the current step
}

func newElection(n locks.Name) *Election {
	return &Election{Name: n, heapIndex: -1, preemptingCandidates: sessions.NewDeadlines(
		func(c *Candidate) *Candidate { return c },
		func(a, b *Candidate) bool { return a.outranks(b) },
		func(c *Candidate) *int32 { return &c.challengerIndex })}
}

// Term returns the term of the newest leader.
func (e *Election) Term() uint64 { return e.term }

// Leader returns the leader; nil during a delay.
func (e *Election) Leader() *Candidate { return e.leader }

// WaitingCount returns the number of waiting candidates, without the candidates that are set aside.
func (e *Election) WaitingCount() int { return e.lock.WaitingCount() }

// First is the claim of the first candidate in the queue, nil when none waits.
func (e *Election) First() *locks.Claim { return e.lock.First() }

// Preemption returns the cluster time at which the leader is scheduled to be pre-empted. ok is false if no pre-emption is
// scheduled.
func (e *Election) Preemption() (at sessions.Time, ok bool) { return e.preemptAt, e.heapIndex >= 0 }

// Preemptor returns the candidate that would preempt the waiting candidate c after a transfer to c, or nil. That is the best challenger,
// or else the current leader, provided that the leader campaigns again with the same terms.
func (e *Election) Preemptor(c *Candidate) *Candidate {
	for _, d := range []*Candidate{e.topChallenger(), e.leader} {
		if d.canPreempt(c) {
			return d
		}
	}
	return nil
}

// topChallenger returns the best waiting candidate that asked for pre-emption, or nil.
func (e *Election) topChallenger() *Candidate {
	c, _ := e.preemptingCandidates.First()
	return c
}

// Record returns the current state of the election as a Record.
func (e *Election) Record() Record {
	held := e.lock.Record()
	r := Record{
		Term:      e.term,
		Token:     held.Token,
		Last:      held.Last,
		Ended:     len(held.Ended) > 0,
		Delayed:   held.Delayed,
		Surplus:   held.Surplus,
		Stopping:  held.Stopping,
		Successor: e.successor,
	}
	if e.unusedTenure.Token > held.Last.Token {
		found := held.Last
		r.Last, r.PassedOn = e.unusedTenure, &found
	}
	if c := e.leader; c != nil {
		r.Leader = &Leader{
			Claim: c.ID, Order: c.Order, Revision: c.Revision, Since: c.Since, Labels: c.Labels, Value: c.Value,
			Delay: c.Delay, Hold: c.Hold, Terms: c.Terms, CampaignedAt: c.CampaignedAt, ElectedAt: c.ElectedAt,
		}
	}
	return r
}
