package invariants

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
)

// The situations that this file counts.
var (
	sharedTogether   = coverage.Register("lock shared by several")
	permitsTogether  = coverage.Register("permits of one capacity held by several")
	sharedByHundreds = coverage.Register("lock shared by hundreds")
)

// HolderChecker checks that the holders of each lock are compatible. It decodes the entry's lock records for later checkers.
type HolderChecker struct {
	held map[locks.Name][]locks.Holder
	rows holderRows
}

// lockRecord is one version of a lock's record, with all its holders.
type lockRecord struct {
	locks.Record
	name     locks.Name
	revision uint64
	created  bool // whether this revision created the record
}

// annotate adds the lock and revision to an error about the record.
func (r *lockRecord) annotate(err error) error {
	return fmt.Errorf("lock %q at revision %d: %w", r.name, r.revision, err)
}

// NewHolderChecker returns a checker for an empty log.
func NewHolderChecker() *HolderChecker {
	return &HolderChecker{held: map[locks.Name][]locks.Holder{}, rows: holderRows{}}
}

// HoldersOf returns the holders of a lock according to its newest record.
func (c *HolderChecker) HoldersOf(n locks.Name) []locks.Holder { return c.held[n] }

// Check implements [Checker].
func (c *HolderChecker) Check(e *AppliedEntry) (err error) {
	for i := range e.Output.Changes {
		switch change := &e.Output.Changes[i]; change.Space {
		case store.Holders:
			err = c.rows.applyChange(change)
		case store.Locks:
			err = c.checkLockChange(e, change)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *HolderChecker) checkLockChange(e *AppliedEntry, change *store.Event) error {
	name := locks.Name(change.Record.Key)
	if change.Deleted {
		delete(c.held, name)
		return nil
	}
	r, err := locks.ReadRecord([]byte(change.Record.Value))
	if err == nil {
		err = c.rows.fillHolders(name, &r)
	}
	if err != nil {
		return fmt.Errorf("the record of lock %q: %w", name, err)
	}
	c.held[name] = r.Holders
	record := lockRecord{Record: r, name: name, revision: change.Revision(), created: change.Record.Create == change.Revision()}
	e.lockRecords = append(e.lockRecords, record)
	if len(r.Holders) > 1 {
		if r.Holders[0].Mode == locks.Shared {
			e.cover(sharedTogether)
		} else {
			e.cover(permitsTogether)
		}
	}
	if len(r.Holders) > 200 {
		e.cover(sharedByHundreds)
	}
	if name == ResizableSemaphore {
		return nil // ResizeChecker checks its holders, which may exceed a reduced capacity
	}
	if err := checkCompatible(r); err != nil {
		return record.annotate(err)
	}
	return nil
}

// checkCompatible returns an error if the holders of a lock may not hold the lock together.
func checkCompatible(r locks.Record) error {
	used := uint64(0)
	for i, h := range r.Holders {
		first := r.Holders[0]
		switch {
		case h.Mode != first.Mode:
			return fmt.Errorf("sessions %d and %d hold it, one %v and one %v", first.Claim.Session, h.Claim.Session, first.Mode, h.Mode)
		case i > 0 && h.Mode == locks.Exclusive:
			return fmt.Errorf("sessions %d and %d hold it, both exclusively", first.Claim.Session, h.Claim.Session)
		case h.Capacity != first.Capacity:
			return fmt.Errorf("it is held with capacities %d and %d", first.Capacity, h.Capacity)
		}
		used += uint64(h.Permits)
	}
	if len(r.Holders) > 0 && r.Holders[0].Mode == locks.Permits && used > uint64(r.Holders[0].Capacity) {
		return fmt.Errorf("%d permits of %d are held", used, r.Holders[0].Capacity)
	}
	return nil
}

// holderRows tracks the holders that are stored in separate rows instead of in their lock's record.
type holderRows map[locks.Name][]locks.Holder

// applyChange adds or deletes a row. A new row must have a higher token than the lock's other rows.
func (h holderRows) applyChange(e *store.Event) error {
	row := e.Record
	if e.Deleted {
		row = e.Prev
	}
	name := locks.Name(store.HeldLock(row))
	x, err := locks.ReadHolder([]byte(row.Value))
	if err != nil {
		return err
	}
	at, had := slices.BinarySearchFunc(h[name], x.Token, func(x locks.Holder, t locks.Token) int { return cmp.Compare(x.Token, t) })
	switch {
	case had != e.Deleted:
		return fmt.Errorf("lock %q: the row of token %d changes, deleted %v, and there was one: %v", name, x.Token, e.Deleted, had)
	case e.Deleted:
		h[name] = slices.Delete(h[name], at, at+1)
	case at < len(h[name]):
		return fmt.Errorf("lock %q: token %d gets a row after newer ones", name, x.Token)
	default:
		h[name] = append(h[name], x)
	}
	return nil
}

// fillHolders adds the holders from the rows to a record, which only counts them.
func (h holderRows) fillHolders(n locks.Name, r *locks.Record) error {
	if len(h[n]) != r.Apart {
		return fmt.Errorf("it counts %d holders with rows, and there are %d", r.Apart, len(h[n]))
	}
	if r.Apart > 0 {
		r.Holders = slices.Clone(h[n])
	}
	return nil
}
