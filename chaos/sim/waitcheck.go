package sim

import (
	"fmt"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// waitCheck checks that a claim waits for as long as it asked to, in the cell's time, and that no lock is granted and no
// election led during a delay.
type waitCheck struct {
	now     sessions.Time                   // after this entry
	done    sessions.Time                   // up to then it ended what fell due
	before  sessions.Time                   // done after the entry before
	waiting map[locks.ClaimID]sessions.Time // until when; 0: for ever
	delays  map[locks.ClaimID]sessions.Duration
	ofToken map[locks.Token]sessions.Duration // the delay of a grant
	holders map[locks.Name]map[locks.Token]bool
	delayed map[locks.Name]sessions.Time // when the lock delay of each lock ends at the latest
	handed  map[locks.Token]bool         // leads that their leaders handed over
	told    map[locks.ClaimID]bool       // holders of kept locks that were asked to give them back

	causes map[locks.Name]map[locks.Token]sessions.Time // the delay after each holder that was lost

	graces   map[locks.ClaimID]gracePeriod // of waiting claims
	cachedBy map[locks.ClaimID]locks.Name  // the lock of each grant with a block of tokens
}

func newWaitCheck() waitCheck {
	return waitCheck{
		waiting: map[locks.ClaimID]sessions.Time{}, delays: map[locks.ClaimID]sessions.Duration{},
		ofToken: map[locks.Token]sessions.Duration{}, holders: map[locks.Name]map[locks.Token]bool{},
		delayed: map[locks.Name]sessions.Time{}, handed: map[locks.Token]bool{}, told: map[locks.ClaimID]bool{},
		causes: map[locks.Name]map[locks.Token]sessions.Time{},
		graces: map[locks.ClaimID]gracePeriod{}, cachedBy: map[locks.ClaimID]locks.Name{},
	}
}

// begin takes the cell's time in an entry, and up to when that entry ended what fell due.
func (c *waitCheck) begin(now, done sessions.Time) { c.before, c.now, c.done = c.done, now, done }

// waits takes a claim that was accepted and waits.
func (c *waitCheck) waits(id locks.ClaimID, wait uint64) {
	if _, again := c.waiting[id]; again {
		return
	}
	until := sessions.Time(0)
	if wait > 0 {
		until = c.now + sessions.Duration(wait)*sessions.Millisecond
	}
	c.waiting[id] = until
}

// over takes a claim that does not wait any more: it is granted, timed out or withdrawn.
func (c *waitCheck) over(id locks.ClaimID, granted bool, code machine.Code) error {
	until, known := c.waiting[id]
	latest, early := c.latest(id, until), c.refusedEarly(id, code)
	delete(c.waiting, id)
	delete(c.graces, id)
	if code == machine.Held { // a try that waited for a kept lock
		code = machine.WaitTimedOut
	}
	switch {
	case !known || until == 0 && code != machine.WaitTimedOut:
	case code == machine.WaitTimedOut && (until == 0 || c.now < until):
		return fmt.Errorf("claim %v was to wait until %v, and its time was over at %v", id, until, c.now)
	case granted && latest <= c.before: // an entry before this one was to end it
		return fmt.Errorf("claim %v was to wait until %v, and was granted after %v", id, latest, c.before)
	}
	return early
}

// overdue returns an error if a claim waits for longer than it asked to.
func (c *waitCheck) overdue() error {
	for id, until := range c.waiting {
		if until != 0 && c.latest(id, until) <= c.done {
			return fmt.Errorf("claim %v was to wait until %v, and still waits at %v", id, until, c.done)
		}
	}
	return nil
}

// asks notes what delay a claim asks for.
func (c *waitCheck) asks(id locks.ClaimID, delay uint64) {
	if delay > 0 {
		c.delays[id] = sessions.Duration(delay) * sessions.Millisecond
	}
}

// granted notes the token of a claim.
func (c *waitCheck) granted(id locks.ClaimID, t locks.Token) {
	if d := c.delays[id]; d > 0 {
		c.ofToken[t] = d
	}
}

// lock takes a change of who holds a lock.
func (c *waitCheck) lock(n locks.Name, r locks.Record) error {
	c.endGrace(n, false)
	for _, x := range r.Ended {
		c.ended(n, x.Token, x.Ended != locks.Released)
	}
	for _, h := range r.Holders {
		if err := c.begins(n, h.Token); err != nil {
			return err
		}
	}
	return nil
}

// election takes a change of who leads an election. A leader that hands over causes no delay. One that is pre-empted causes
// its own, and looks the same in the record.
func (c *waitCheck) election(n locks.Name, r elections.Record) error {
	if r.Ended {
		c.ended(n, r.Last.Token, r.Last.Ended != locks.Released && !c.handed[r.Last.Token])
	}
	if r.Leader == nil {
		return nil
	}
	return c.begins(n, r.Token)
}

// ended takes the end of a tenure. One that was lost causes the delay that its claim asked for.
func (c *waitCheck) ended(n locks.Name, t locks.Token, lost bool) {
	delete(c.holders[n], t)
	if d := c.ofToken[t]; d > 0 && lost {
		if c.causes[n] == nil {
			c.causes[n] = map[locks.Token]sessions.Time{}
		}
		c.causes[n][t] = c.now + d
		c.delayed[n] = max(c.delayed[n], c.now+d)
	}
}

// begins takes a tenure, which may have begun earlier.
func (c *waitCheck) begins(n locks.Name, t locks.Token) error {
	if c.holders[n][t] {
		return nil
	}
	if c.holders[n] == nil {
		c.holders[n] = map[locks.Token]bool{}
	}
	c.holders[n][t] = true
	if until := c.runsUntil(n); c.now < until {
		return fmt.Errorf("token %d was granted at %v, and a delay was to last until %v", t, c.now, until)
	}
	return nil
}
