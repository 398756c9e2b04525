package invariants

import (
	"fmt"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

var electionDelayed = coverage.Register("election delayed after its leader was lost")

// DelayChecker checks that no lock is granted, and no leader is elected, during a lock delay that began below level 7. It must
// follow HolderChecker.
type DelayChecker struct {
	now          sessions.Time // the time of the current entry
	keepsLost    bool          // LossChecker checks the losses of the current entry
	delayByClaim map[locks.ClaimID]sessions.Duration
	delayByToken map[locks.Token]sessions.Duration
	holders      map[locks.Name]map[locks.Token]bool // the current grants of each lock and election
	delayedUntil map[locks.Name]sessions.Time        // when each lock's delay ends at the latest
	transferred  map[locks.Token]bool                // the leaderships that their leaders handed over
	// lostHolders has the end of the delay for each lost grant whose holder may still be working.
	lostHolders map[locks.Name]map[locks.Token]sessions.Time
}

// NewDelayChecker returns a checker for an empty log.
func NewDelayChecker() *DelayChecker {
	return &DelayChecker{
		delayByClaim: map[locks.ClaimID]sessions.Duration{},
		delayByToken: map[locks.Token]sessions.Duration{},
		holders:      map[locks.Name]map[locks.Token]bool{},
		delayedUntil: map[locks.Name]sessions.Time{},
		transferred:  map[locks.Token]bool{},
		lostHolders:  map[locks.Name]map[locks.Token]sessions.Time{},
	}
}

// Check implements [Checker].
func (c *DelayChecker) Check(e *AppliedEntry) error {
	c.now, c.keepsLost = e.Machine.Now(), e.Machine.Level() >= lossLevel
	for r := range e.validResponses {
		switch o := r.Op.(type) {
		case *machine.Acquire:
			c.recordDelay(r.requestID(), o.Delay)
		case *machine.Campaign:
			c.recordDelay(r.requestID(), o.Delay)
		case *machine.Transfer:
			if r.succeeded() && r.isSessionRequest() {
				c.transferred[o.Token] = true
			}
		}
	}
	for _, g := range e.Grants {
		c.recordGrant(g.ID, g.Token)
	}
	for _, r := range e.lockRecords {
		if err := c.checkLockRecord(r.name, r.Record); err != nil {
			return r.annotate(err)
		}
	}
	for i := range e.Output.Changes {
		change := &e.Output.Changes[i]
		if change.Space != store.Elections || change.Deleted {
			continue
		}
		r, err := elections.ReadRecord([]byte(change.Record.Value))
		if err == nil {
			err = c.checkElectionRecord(locks.Name(change.Record.Key), r)
		}
		if err != nil {
			return fmt.Errorf("%s at revision %d: %w", change.Record.Key, change.Revision(), err)
		}
		if r.Delayed != 0 || r.Stopping != 0 {
			e.cover(electionDelayed)
		}
	}
	return nil
}

// recordDelay records the lock delay that a claim requests, in milliseconds.
func (c *DelayChecker) recordDelay(id locks.ClaimID, delay uint64) {
	if delay > 0 {
		c.delayByClaim[id] = sessions.Duration(delay) * sessions.Millisecond
	}
}

// recordGrant associates a claim's lock delay with its token.
func (c *DelayChecker) recordGrant(id locks.ClaimID, t locks.Token) {
	if d := c.delayByClaim[id]; d > 0 {
		c.delayByToken[t] = d
	}
}

// checkLockRecord checks a change of a lock's holders.
func (c *DelayChecker) checkLockRecord(n locks.Name, r locks.Record) error {
	for _, x := range r.Ended {
		c.endTenure(n, x.Token, x.Ended != locks.Released)
	}
	for _, h := range r.Holders {
		if err := c.beginTenure(n, h.Token); err != nil {
			return err
		}
	}
	return nil
}

// checkElectionRecord checks a change of an election's leader. A leader that hands over causes no delay. A preempted leader does,
// although its record looks the same.
func (c *DelayChecker) checkElectionRecord(n locks.Name, r elections.Record) error {
	if r.Ended {
		c.endTenure(n, r.Last.Token, r.Last.Ended != locks.Released && !c.transferred[r.Last.Token])
	}
	if r.Leader == nil {
		return nil
	}
	return c.beginTenure(n, r.Token)
}

// endTenure records the end of a tenure. A lost tenure starts the delay that its claim requested.
func (c *DelayChecker) endTenure(n locks.Name, t locks.Token, lost bool) {
	delete(c.holders[n], t)
	if d := c.delayByToken[t]; d > 0 && lost && !c.keepsLost {
		if c.lostHolders[n] == nil {
			c.lostHolders[n] = map[locks.Token]sessions.Time{}
		}
		c.lostHolders[n][t] = c.now + d
		c.delayedUntil[n] = max(c.delayedUntil[n], c.now+d)
	}
}

// beginTenure returns an error if a new tenure starts during a delay. It ignores tenures that started earlier.
func (c *DelayChecker) beginTenure(n locks.Name, t locks.Token) error {
	if c.holders[n][t] {
		return nil
	}
	if c.holders[n] == nil {
		c.holders[n] = map[locks.Token]bool{}
	}
	c.holders[n][t] = true
	if until := c.delayEnd(n); c.now < until {
		return fmt.Errorf("token %d was granted at %v, and a delay was to last until %v", t, c.now, until)
	}
	return nil
}

// HolderStopped records that the holder of a lost grant has stopped working. Other lost grants still delay the lock.
func (c *DelayChecker) HolderStopped(n locks.Name, t locks.Token) { delete(c.lostHolders[n], t) }

// delayEnd returns the time until which a holder of a lost grant of lock n may still be working.
func (c *DelayChecker) delayEnd(n locks.Name) (until sessions.Time) {
	for _, end := range c.lostHolders[n] {
		until = max(until, end)
	}
	return until
}
