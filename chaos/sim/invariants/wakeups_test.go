package invariants

import (
	"testing"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// TestCheckerDetectsWaiterLeftWaitingForAvailableLock checks that a claim at the head of its queues does not keep waiting for available
// locks.
func TestCheckerDetectsWaiterLeftWaitingForAvailableLock(t *testing.T) {
	id := func(n int) locks.ClaimID { return locks.ClaimID{Session: sessions.ID(n), Sequence: 1} }
	shared := locks.Item{Name: "a", Mode: locks.Shared}
	permits := locks.Item{Name: "a", Mode: locks.Permits, Permits: 2, Capacity: 5}
	holder := func(x locks.Item) locks.Holder {
		return locks.Holder{Mode: x.Mode, Permits: x.Permits, Capacity: x.Capacity}
	}
	for name, c := range map[string]struct {
		waiting [][]locks.Item
		holders map[locks.Name][]locks.Holder
		delayed locks.Name
		sound   bool
	}{
		"no claim":                {nil, nil, "", true},
		"a free lock":             {[][]locks.Item{{{Name: "a"}}}, nil, "", false},
		"a held lock":             {[][]locks.Item{{{Name: "a"}}}, map[locks.Name][]locks.Holder{"a": {{}}}, "", true},
		"a delayed lock":          {[][]locks.Item{{{Name: "a"}}}, nil, "a", true},
		"shared beside shared":    {[][]locks.Item{{shared}}, map[locks.Name][]locks.Holder{"a": {holder(shared)}}, "", false},
		"shared beside exclusive": {[][]locks.Item{{shared}}, map[locks.Name][]locks.Holder{"a": {{}}}, "", true},
		"enough permits":          {[][]locks.Item{{permits}}, map[locks.Name][]locks.Holder{"a": {holder(permits)}}, "", false},
		"too few permits": {[][]locks.Item{{permits}}, map[locks.Name][]locks.Holder{
			"a": {holder(permits), holder(permits)},
		}, "", true},
		"one of two is held": {[][]locks.Item{{{Name: "a"}, {Name: "b"}}}, map[locks.Name][]locks.Holder{"b": {{}}}, "", true},
		"both are free":      {[][]locks.Item{{{Name: "a"}, {Name: "b"}}}, nil, "", false},
		"behind a waiter for b": {[][]locks.Item{{{Name: "a"}, {Name: "b"}}, {{Name: "a"}}}, map[locks.Name][]locks.Holder{
			"b": {{}},
		}, "", true},
	} {
		f := NewFIFOChecker(nil, NewPresenceChecker())
		for i, items := range c.waiting {
			f.enqueueClaim(id(i+1), items)
		}
		err := f.checkQueueHeads(func(n locks.Name) []locks.Holder { return c.holders[n] }, func(it locks.Item) bool {
			return it.Name == c.delayed
		})
		if c.sound {
			wantNoViolation(t, name, err)
		} else {
			wantViolation(t, name, err)
		}
	}
}
