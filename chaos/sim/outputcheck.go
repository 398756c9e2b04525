package sim

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"

	"github.com/conch-lock/conch/coordinator/machine"
)

// The values of machine.Limits.AwakeLocks in the simulation.
const (
	parkEveryLock = -1
	parkNoLock    = math.MaxInt
)

// machineLimits returns the limits of a node's state machine. Half of the nodes park every lock at once, and the others, like the
// witness, park none. A node changes sides at each restart.
func (n *node) machineLimits() machine.Limits {
	limits := n.w.settings.limits
	if (uint64(n.id)+uint64(n.starts))%2 == 0 {
		limits.AwakeLocks = parkEveryLock
	}
	return limits
}

// outputCheck verifies that every node computes the same responses and events as the witness. Equal states do not show that, because
// most responses are not stored.
type outputCheck struct {
	results outputLog[machine.Result]
	events  outputLog[machine.Event]
	wanted  outputLog[machine.Wanted]
}

// record keeps the witness's output for an entry.
func (c *outputCheck) record(index uint64, out machine.Output) {
	c.results.record(index, withoutNodeNames(out.Results))
	c.events.record(index, out.Events)
	c.wanted.record(index, out.Wanted)
}

// compare checks a node's output for the entries from first to last.
func (c *outputCheck) compare(first, last uint64, out machine.Output) error {
	return cmp.Or(
		c.results.compare(first, last, withoutNodeNames(out.Results)),
		c.events.compare(first, last, out.Events),
		c.wanted.compare(first, last, out.Wanted))
}

// withoutNodeNames copies results without the node names in their audit events. The node that responds has already added its own name.
func withoutNodeNames(results []machine.Result) []machine.Result {
	results = slices.Clone(results)
	for i := range results {
		audit := slices.Clone(results[i].Reply.Audit)
		for j := range audit {
			audit[j].Sender.Node = ""
		}
		results[i].Reply.Audit = audit
	}
	return results
}

// outputLog has one kind of output of all entries.
type outputLog[T any] struct {
	items []T
	ends  []int // for each index, the number of items up to and including that entry
}

func (l *outputLog[T]) record(index uint64, items []T) {
	for uint64(len(l.ends)) < index { // The entries in the first snapshot have no output.
		l.ends = append(l.ends, len(l.items))
	}
	l.items = append(l.items, items...)
	l.ends = append(l.ends, len(l.items))
}

func (l *outputLog[T]) compare(first, last uint64, got []T) error {
	want := l.items[l.ends[first-1]:l.ends[last]]
	if len(got) != len(want) {
		return fmt.Errorf("the output has %d items in its %T, and the witness's has %d", len(got), got, len(want))
	}
	for i := range got {
		if !reflect.DeepEqual(&got[i], &want[i]) {
			return fmt.Errorf("the output %+v, or a value that it points to, differs from the witness's %+v", got[i], want[i])
		}
	}
	return nil
}

// compareOutput checks the output of the entries that a node has just applied, and the node's parked locks.
func (x *witness) compareOutput(n *node, out machine.Output) {
	if x.w.failed != nil {
		return
	}
	m := n.cell.Machine()
	first := n.batchStart
	last, _ := m.Applied()
	n.batchStart = last + 1
	if err := x.outputs.compare(first, last, out); err != nil {
		x.w.fail(Equal, "node %v, entries %d to %d: %v", n.id, first, last, err)
	}
	if m.Locks().ParkedCount() > 0 && last%16 == 0 {
		x.w.cover(lockParked)
		x.w.check(Invariants, m.Locks().Check(m.ExpiredUpTo(), m.Owns))
	}
}
