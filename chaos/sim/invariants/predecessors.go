package invariants

import (
	"fmt"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

var PredecessorInherited = coverage.Register("cancelled grant passed its predecessor on")

// PredecessorChecker checks that a grant names the last tenure of its primary lock as its predecessor. Cancelled grants
// do not count: simulated clients cancel only grants that they have not used. The checker must follow TokenChecker,
// FIFOChecker and HolderChecker.
type PredecessorChecker struct {
	tokens *TokenChecker

	last    map[locks.Name]locks.Tenure
	primary map[locks.ClaimID]locks.Name // only for claims whose primary lock is not their first lock
	unused  map[locks.Token]bool         // the grants that were cancelled
	cancels []locks.ClaimID              // the grants that the current entry cancelled
	grants  []*machine.ClaimState        // the grants of the current entry
}

// NewPredecessorChecker returns a checker for an empty log.
func NewPredecessorChecker(tokens *TokenChecker) *PredecessorChecker {
	return &PredecessorChecker{
		tokens:  tokens,
		last:    map[locks.Name]locks.Tenure{},
		primary: map[locks.ClaimID]locks.Name{},
		unused:  map[locks.Token]bool{},
	}
}

// Check implements [Checker].
func (c *PredecessorChecker) Check(e *AppliedEntry) error {
	for r := range e.validResponses {
		switch o := r.Op.(type) {
		case *machine.Acquire:
			if r.Reply.Claim != nil && !r.wasAccepted && o.Primary > 0 {
				c.primary[r.Reply.Claim.ID] = o.Items[o.Primary].Name
			}
		case *machine.Cancel:
			if r.succeeded() && r.Reply.WasGranted {
				c.cancels = append(c.cancels, locks.ClaimID{Session: o.Session, Sequence: o.Claim})
			}
		}
	}
	c.recordGrants(e.Grants, c.tokens.byClaim)
	for _, r := range e.lockRecords {
		if r.created { // the history of a free lock is deleted with its record
			delete(c.last, r.name)
		}
		skipped, err := c.checkLockRecord(r.name, r.revision, r.Record)
		if err != nil {
			return err
		}
		if skipped {
			e.cover(PredecessorInherited)
		}
	}
	return nil
}

// recordGrants stores the grants of an entry, and marks the grants that the entry cancelled as unused.
func (c *PredecessorChecker) recordGrants(grants []*machine.ClaimState, tokens map[locks.ClaimID]locks.Token) {
	for _, id := range c.cancels {
		c.unused[tokens[id]] = true
	}
	c.cancels, c.grants = c.cancels[:0], grants
}

// checkLockRecord checks the grants that a revision made on lock n. skipped reports whether the revision ended a cancelled grant.
func (c *PredecessorChecker) checkLockRecord(n locks.Name, revision uint64, r locks.Record) (skipped bool, err error) {
	for _, t := range r.Ended {
		if c.unused[t.Token] {
			skipped = true
		} else {
			c.last[n] = t
		}
	}
	for _, g := range c.grants {
		primary, named := c.primary[g.ID]
		if !named {
			primary = g.Names[0]
		}
		if g.Election || g.Revision != revision || primary != n {
			continue
		}
		if got, want := g.Predecessor, c.last[n]; got.Token != want.Token || got.Ended != want.Ended ||
			got.Note.String() != want.Note.String() {
			return skipped, fmt.Errorf("claim %v received the predecessor %+v, and the last holder was %+v", g.ID, got, want)
		}
	}
	return skipped, nil
}
