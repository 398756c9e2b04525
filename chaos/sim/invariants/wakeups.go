package invariants

import (
	"fmt"
	"maps"
	"slices"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/locks"
)

var longQueue = coverage.Register("more than 1,000 waiters")

// WakeupChecker checks that no connected claim keeps waiting when it could be granted, so that no free lock has a waiter that could
// take it. It must follow FIFOChecker, HolderChecker,
// LossChecker and ResizeChecker, whose models it reads.
type WakeupChecker struct {
	FIFO    *FIFOChecker
	Holders *HolderChecker
	Losses  *LossChecker
	Resizes *ResizeChecker
}

// Check implements [Checker].
func (c *WakeupChecker) Check(e *AppliedEntry) error {
	if e.Machine.Locks().WaitingCount() > 1000 {
		e.cover(longQueue)
	}
	if err := c.applyCurrentCapacity(); err != nil {
		return err
	}
	delayed := func(it locks.Item) bool { return c.Losses.blocks(it, c.Holders.HoldersOf(it.Name)) }
	if err := c.FIFO.checkQueueHeads(c.Holders.HoldersOf, delayed); err != nil {
		return err
	}
	return c.FIFO.checkNestedClaims(c.Holders.HoldersOf, delayed)
}

// applyCurrentCapacity gives the holders and waiters of the resizable semaphore its current capacity, so that the queue checks apply
// to that semaphore too. It returns an error if a claim waits for more permits than the capacity.
func (c *WakeupChecker) applyCurrentCapacity() error {
	current := c.Resizes.CurrentCapacity()
	for i := range c.Holders.held[ResizableSemaphore] {
		c.Holders.held[ResizableSemaphore][i].Capacity = current
	}
	for _, id := range slices.AppendSeq(slices.Clone(c.FIFO.queues[ResizableSemaphore]), maps.Keys(c.FIFO.aside)) {
		it := c.FIFO.open[id][0]
		if it.Name != ResizableSemaphore {
			continue
		}
		it.Capacity = current
		if it.Permits > current {
			return fmt.Errorf("claim %v waits for %d permits of %d", id, it.Permits, current)
		}
		c.FIFO.open[id] = []locks.Item{it}
	}
	return nil
}

// checkQueueHeads returns an error if a claim is at the head of all its queues, and neither holders nor lost grants prevent its
// grant. holders lists a lock's holders, and delayed reports whether a lost grant is in the way.
func (f *FIFOChecker) checkQueueHeads(holders func(locks.Name) []locks.Holder, delayed func(locks.Item) bool) error {
	for name, q := range f.queues {
		if len(q) == 0 {
			continue
		}
		waits := func(x locks.Item) bool {
			return f.queues[x.Name][0] != q[0] || delayed(x) || !fitsWithHolders(x, holders(x.Name))
		}
		items := f.open[q[0]]
		if f.anyOf[q[0]] {
			items = slices.DeleteFunc(slices.Clone(items), func(x locks.Item) bool { return x.Name != name })
		}
		if !slices.ContainsFunc(items, waits) {
			return fmt.Errorf("claim %v waits for %+v, all of which it could have", q[0], items)
		}
	}
	return nil
}

// checkNestedClaims returns an error if a claim waits only for waiters that its own caller blocks.
func (f *FIFOChecker) checkNestedClaims(holders func(locks.Name) []locks.Holder, delayed func(locks.Item) bool) error {
	f.pruneGraph()
	g := f.waitGraph(holders)
	for _, c := range g.claims {
		if len(c.under) == 0 {
			continue
		}
		decides := func(x locks.Item) bool {
			return (!delayed(x) && fitsWithHolders(x, holders(x.Name)) && f.mayPass(&g, c, x.Name)) == c.any
		}
		if slices.ContainsFunc(c.items, decides) == c.any {
			return fmt.Errorf("claim %v waits for %+v behind claims that wait for its caller's grants %v", c.id, c.items, c.under)
		}
	}
	return nil
}
