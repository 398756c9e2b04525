package check

import (
	"cmp"
	"math"
	"slices"
)

// checkRealTimeOrder checks that an operation has a higher revision than every operation that returned before its invocation. A read
// may have the same revision.
func checkRealTimeOrder(h *History, r *reporter) {
	checkRevisionOrder(h.operationsWithRevision(), func() { r.countCase(orderedPairs) }, r)
}

// operationsWithRevision returns the successful operations with a known revision, except for stale reads.
func (h *History) operationsWithRevision() []*Operation {
	var list []*Operation
	for i := range h.Operations {
		if o := &h.Operations[i]; o.Outcome == Done && o.Revision != 0 && !o.Stale {
			list = append(list, o)
		}
	}
	return list
}

// checkRevisionOrder checks the real-time order of operations with known revisions. It calls onCase for each operation that was
// invoked after another operation had returned.
func checkRevisionOrder(list []*Operation, onCase func(), r *reporter) {
	forEachSuccessor(list, func(o *Operation) uint64 { return o.Revision }, func(o, latest *Operation) {
		onCase()
		if o.Revision < latest.Revision || (o.Revision == latest.Revision && o.createdRevision()) {
			r.failf("%v was invoked after %v had returned, and has no later revision", o, latest)
		}
	})
}

// forEachSuccessor calls visit for each operation that was invoked after other operations had returned. The argument latest is the
// earlier operation with the highest number.
func forEachSuccessor(list []*Operation, number func(*Operation) uint64, visit func(o, latest *Operation)) {
	byInvoke := slices.SortedStableFunc(slices.Values(list), func(a, b *Operation) int { return cmp.Compare(a.Invoke, b.Invoke) })
	byReturn := slices.SortedStableFunc(slices.Values(list), func(a, b *Operation) int { return cmp.Compare(a.Return, b.Return) })
	var latest *Operation
	n := 0
	for _, o := range byInvoke {
		for ; n < len(byReturn) && byReturn[n].Return < o.Invoke; n++ {
			if latest == nil || number(byReturn[n]) > number(latest) {
				latest = byReturn[n]
			}
		}
		if latest != nil {
			visit(o, latest)
		}
	}
}

// createdRevision reports whether the operation created its revision, and did not just read it.
func (o *Operation) createdRevision() bool {
	if o.Kind == Keys {
		return o.Txn != nil && ((o.Result == nil && o.Txn.mayWrite()) || (o.Result != nil && o.changedKeys()))
	}
	return true
}

// changedKeys reports whether a transaction put a key or deleted an existing key.
func (o *Operation) changedKeys() bool {
	for i, x := range o.Txn.executedOps(o.Result.Succeeded) {
		if x.Action == Put || (x.Action == Delete && i < len(o.Result.Results) && o.Result.Results[i].Deleted > 0) {
			return true
		}
	}
	return false
}

// revisionTimeline bounds the cluster's revision at any time, using the revisions that operations observed.
type revisionTimeline struct {
	returns []Time   // Return times, in ascending order.
	highest []uint64 // For each return time, the highest revision of the operations that had returned.
	invokes []Time   // Invocation times, in ascending order.
	lowest  []uint64 // For each invocation time, the lowest revision of the operations invoked then or later.
}

func newRevisionTimeline(h *History) *revisionTimeline {
	list := h.operationsWithRevision()
	s := &revisionTimeline{}
	slices.SortFunc(list, func(a, b *Operation) int { return cmp.Compare(a.Return, b.Return) })
	highest := uint64(0)
	for _, o := range list {
		highest = max(highest, o.Revision)
		s.returns, s.highest = append(s.returns, o.Return), append(s.highest, highest)
	}
	slices.SortFunc(list, func(a, b *Operation) int { return cmp.Compare(a.Invoke, b.Invoke) })
	s.lowest = make([]uint64, len(list))
	lowest := uint64(math.MaxUint64)
	for i := len(list) - 1; i >= 0; i-- {
		lowest = min(lowest, list[i].Revision)
		s.lowest[i] = lowest
	}
	for _, o := range list {
		s.invokes = append(s.invokes, o.Invoke)
	}
	return s
}

// highestBefore returns the highest revision of the operations that returned before t.
func (s *revisionTimeline) highestBefore(t Time) uint64 {
	i, _ := slices.BinarySearch(s.returns, t)
	if i == 0 {
		return 0
	}
	return s.highest[i-1]
}

// lowestAfter returns the lowest revision of the operations that were invoked after t.
func (s *revisionTimeline) lowestAfter(t Time) uint64 {
	i := len(s.invokes)
	if t != Forever {
		i, _ = slices.BinarySearch(s.invokes, t+1)
	}
	if i == len(s.invokes) {
		return math.MaxUint64
	}
	return s.lowest[i]
}
