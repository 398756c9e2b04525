package invariants

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

// The situations that this file counts.
var (
	RejectedByResize = coverage.Register("waiter rejected by a resize")
	HeldOverCapacity = coverage.Register("holders exceed a resized capacity")
	GrantedByResize  = coverage.Register("waiter granted by a resize")
)

// ResizeChecker checks the resizable semaphore against the capacity that the applied commands have set. It must follow
// FIFOChecker and HolderChecker. The zero value is a checker for an empty log.
type ResizeChecker struct {
	applied  []appliedResize // the resizes that changed the capacity, in order
	smallest uint32          // the smallest capacity during the current entry
}

type appliedResize struct {
	revision uint64
	capacity uint32
}

// Check implements [Checker].
func (c *ResizeChecker) Check(e *AppliedEntry) error {
	c.beginEntry()
	for r := range e.validResponses {
		switch o := r.Op.(type) {
		case *machine.Resize:
			if r.succeeded() {
				c.recordResize(o.Capacity, r.Reply.Revision)
			}
		case *machine.Acquire:
			if r.Reply.Code != machine.CapacityMismatch || r.isRetry || r.wasAccepted {
				continue
			}
			if err := c.checkRejection(o.Items); err != nil {
				return err
			}
		}
	}
	for _, items := range e.capacityRejections {
		e.cover(RejectedByResize)
		if err := c.checkRejection(items); err != nil {
			return err
		}
	}
	for _, r := range e.lockRecords {
		if r.name != ResizableSemaphore {
			continue
		}
		limit := c.capacityAt(r.revision)
		if heldPermits(r.Record) > limit {
			e.cover(HeldOverCapacity)
		}
		if n := len(r.Holders); n > 1 && r.Holders[n-1].Revision == r.revision && limit > c.capacityAt(r.revision-1) {
			e.cover(GrantedByResize)
		}
		if err := c.checkRecord(r.Record, r.revision); err != nil {
			return r.annotate(err)
		}
	}
	return nil
}

// capacityAt returns the capacity that a record with holders must have at a revision.
func (c *ResizeChecker) capacityAt(revision uint64) uint32 {
	for _, r := range slices.Backward(c.applied) {
		if r.revision <= revision {
			return r.capacity
		}
	}
	return InitialCapacity
}

// CurrentCapacity returns the capacity after the last applied resize.
func (c *ResizeChecker) CurrentCapacity() uint32 { return c.capacityAt(^uint64(0)) }

func (c *ResizeChecker) beginEntry() { c.smallest = c.CurrentCapacity() }

// recordResize notes a successful resize, and the revision of its reply.
func (c *ResizeChecker) recordResize(capacity uint32, revision uint64) {
	if capacity != c.CurrentCapacity() {
		c.applied, c.smallest = append(c.applied, appliedResize{revision, capacity}), min(c.smallest, capacity)
	}
}

// checkRejection returns an error if a claim was rejected for its capacity although it fitted throughout the current entry.
func (c *ResizeChecker) checkRejection(items []locks.Item) error {
	if len(items) != 1 || items[0].Name != ResizableSemaphore || items[0].Permits <= c.smallest {
		return fmt.Errorf("a claim for %+v was rejected for its capacity, and the capacity of %q was at least %d",
			items, ResizableSemaphore, c.smallest)
	}
	return nil
}

// checkRecord returns an error unless a record has the capacity of its revision, a grant keeps the holders within that
// capacity, and a resize ends no grant.
func (c *ResizeChecker) checkRecord(r locks.Record, revision uint64) error {
	if len(r.Holders) == 0 {
		return nil
	}
	want := c.capacityAt(revision)
	for _, h := range r.Holders {
		switch got := cmp.Or(r.Resized, h.Capacity); {
		case h.Mode != locks.Permits || got != want:
			return fmt.Errorf("token %d holds it in mode %v with a capacity of %d, want permits of %d", h.Token, h.Mode, got, want)
		case h.Revision == revision && heldPermits(r) > want:
			return fmt.Errorf("token %d was granted, and %d permits of %d are held", h.Token, heldPermits(r), want)
		}
	}
	if c.capacityAt(revision-1) != want && len(r.Ended) > 0 {
		return fmt.Errorf("the resize to %d ended the tenures %+v", want, r.Ended)
	}
	return nil
}

func heldPermits(r locks.Record) (sum uint32) {
	for _, h := range r.Holders {
		sum += h.Permits
	}
	return sum
}
