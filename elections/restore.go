package elections

import (
	"fmt"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Restorer puts a table back from its records and rows.
type Restorer struct {
	// Amend, if it is set, applies to each record the changes of [Table.EndSurplus].
	Amend func(*Record)

	t       *Table
	now     sessions.Time
	queues  *locks.Restorer
	known   []*Election
	waiting []*Candidate
}

// NewRestorer fills an empty table, as it is at a cluster time, which is to have
// about so many elections.
func NewRestorer(t *Table, now sessions.Time, elections int) *Restorer {
	return &Restorer{t: t, now: now, queues: locks.NewRestorer(t.queues, elections)}
}

// Election takes the newest record of an election, in order of names.
func (r *Restorer) Election(n locks.Name, data []byte) error {
	rec, err := ReadRecord(data)
	if err != nil {
		return fmt.Errorf("election %q: %w", n, err)
	}
	if r.Amend != nil {
		r.Amend(&rec)
	}
	if rec.Leader == nil && rec.Delayed <= r.now {
		return nil
	}
	if r.t.byName[n] != nil {
		return fmt.Errorf("election %q stands twice", n)
	}
	e := newElection(n)
	e.term, e.heir, e.unused = rec.Term, rec.Heir, rec.unused()
	r.t.byName[n] = e
	r.known = append(r.known, e)
	queue := locks.Record{Token: rec.Token, Last: rec.Predecessor(), Delayed: rec.Delayed, Surplus: rec.Surplus}
	if l := rec.Leader; l != nil {
		if r.t.byID[l.Claim] != nil {
			return fmt.Errorf("election %q: claim %d of session %d stands twice", n, l.Claim.Sequence, l.Claim.Session)
		}
		// Until Finish, its claim only has an ID.
		e.leader = &Candidate{Election: n, Terms: l.Terms, Stood: l.Stood, Began: l.Began, place: -1, Claim: &locks.Claim{ID: l.Claim}}
		e.aging = l.Aging
		r.t.byID[l.Claim] = e.leader
		queue.Holders = []locks.Holder{{
			Claim: l.Claim, Order: l.Order, Token: rec.Token, Revision: l.Revision, Since: l.Since,
			Delay: l.Delay, Hold: l.Hold, Labels: l.Labels, Value: l.Value, Predecessor: rec.Predecessor(),
		}}
	}
	r.queues.Record(n, &queue)
	return nil
}

// Candidate takes the row of a waiting candidate, in order of acceptance.
func (r *Restorer) Candidate(order uint64, row []byte) error {
	c, claim, err := readRow(row)
	if err != nil {
		return fmt.Errorf("candidate %d: %w", order, err)
	}
	if c.Claim, err = r.queues.Ranked(order, claim, rankOf(c.Stood, c.Terms)); err != nil {
		return fmt.Errorf("candidate %d: %w", order, err)
	}
	items := c.Items()
	if len(items) != 1 || items[0].Mode != locks.Exclusive {
		return fmt.Errorf("candidate %d stands in %d elections, the first as %v", order, len(items), items[0].Mode)
	}
	c.Election = items[0].Name
	e := r.t.byName[c.Election]
	switch {
	case e == nil:
		return fmt.Errorf("candidate %d waits in election %q, which is neither led nor delayed", order, c.Election)
	case e.aging != 0 && e.aging != c.Aging:
		return fmt.Errorf("candidate %d has an aging interval of %d µs, election %q one of %d", order, c.Aging, c.Election, e.aging)
	case r.t.byID[c.ID] != nil:
		return fmt.Errorf("claim %d of session %d stands twice", c.ID.Sequence, c.ID.Session)
	}
	r.t.byID[c.ID], e.aging = c, c.Aging
	r.waiting = append(r.waiting, c)
	return nil
}

// Finish ties everything together; order is that of the newest candidate.
func (r *Restorer) Finish(order uint64) error {
	t := r.t
	if err := r.queues.Finish(order); err != nil {
		return err
	}
	for _, c := range r.waiting {
		if c.Preempt {
			t.byName[c.Election].challengers.Push(c)
		}
	}
	for _, e := range r.known {
		e.lock = t.queues.Get(e.Name)
		if e.leader != nil {
			e.leader.Claim = e.lock.Holder()
		}
		if heir := t.byID[e.heir]; heir != nil && heir.Election != e.Name {
			return fmt.Errorf("claim %d of session %d is to lead election %q, and stands in %q", heir.ID.Sequence, heir.ID.Session, e.Name, heir.Election)
		}
		t.schedule(e)
	}
	return nil
}
