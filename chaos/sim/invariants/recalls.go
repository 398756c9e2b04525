package invariants

import (
	"fmt"

	"github.com/conch-lock/conch/locks"
)

// RecallChecker checks that the holder of a cached lock is notified when a claim waits for that lock. Otherwise the claim would wait
// for an idle lock. The checker must follow FIFOChecker and HolderChecker.
type RecallChecker struct {
	fifo     *FIFOChecker
	holders  *HolderChecker
	notified map[locks.ClaimID]bool // the holders that were asked to return their cached lock
}

// NewRecallChecker returns a checker for an empty log.
func NewRecallChecker(fifo *FIFOChecker, holders *HolderChecker) *RecallChecker {
	return &RecallChecker{fifo: fifo, holders: holders, notified: map[locks.ClaimID]bool{}}
}

// Check implements [Checker].
func (c *RecallChecker) Check(e *AppliedEntry) error {
	for _, w := range e.Output.Wanted {
		if w.Cached {
			c.notified[w.Claim] = true
		}
	}
	for name, q := range c.fifo.queues {
		for _, h := range c.holders.HoldersOf(name) {
			if h.Cached && len(q) > 0 && !c.notified[h.Claim] {
				return fmt.Errorf("claim %v waits for lock %q, which claim %v keeps without a notice", q[0], name, h.Claim)
			}
		}
	}
	return nil
}
