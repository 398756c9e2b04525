package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

func TestFIFOCheckerDetectsGrantsOutOfQueueOrder(t *testing.T) {
	id := func(n int) locks.ClaimID { return locks.ClaimID{Session: sessions.ID(n), Sequence: 1} }
	a, b := locks.Item{Name: "a"}, locks.Item{Name: "b"}
	begin := func() *FIFOChecker {
		f := NewFIFOChecker(nil, NewPresenceChecker())
		f.enqueueClaim(id(1), []locks.Item{a})
		wantNoViolation(t, "an immediate grant", f.checkGrant(id(1)))
		f.enqueueClaim(id(2), []locks.Item{a, b})
		f.enqueueClaim(id(3), []locks.Item{b})
		f.enqueueClaim(id(4), []locks.Item{a})
		f.enqueueClaim(id(2), []locks.Item{a, b}) // repeated
		return f
	}
	f := begin()
	wantNoViolation(t, "a grant to the first waiter", f.checkGrant(id(2)))
	wantNoViolation(t, "a grant to the next waiter for a", f.checkGrant(id(4)))
	wantNoViolation(t, "a grant to the last waiter", f.checkGrant(id(3)))
	wantNoViolation(t, "a repeated grant to the first waiter", f.checkGrant(id(2)))
	f = begin()
	wantViolation(t, "the second waiter for b goes first", f.checkGrant(id(3)))
	f = begin()
	wantViolation(t, "the second waiter for a goes first", f.checkGrant(id(4)))
	f = begin()
	f.enqueueClaim(id(5), []locks.Item{b})
	wantViolation(t, "a new lock request overtakes the waiters", f.checkGrant(id(5)))
	f = begin()
	f.removeClaim(id(2))
	wantNoViolation(t, "a grant to the second waiter after the first has cancelled", f.checkGrant(id(3)))
	f = begin()
	f.ending[2] = true
	f.removeEndedSessions(func(locks.ClaimID) bool { return false })
	wantNoViolation(t, "a grant to the second waiter after the first waiter's session has ended", f.checkGrant(id(4)))
}

// TestFIFOCheckerLetsLockHolderOvertakeOnlyWaitersThatItBlocks checks that a claim may, and must, overtake exactly the waiters that its
// caller blocks.
func TestFIFOCheckerLetsLockHolderOvertakeOnlyWaitersThatItBlocks(t *testing.T) {
	held := map[locks.Name][]locks.Holder{"a": {{Token: 1}}, "z": {{Token: 2}}}
	holders := func(n locks.Name) []locks.Holder { return held[n] }
	for name, test := range map[string]struct {
		ahead  [][]locks.Name
		under  locks.Token
		passes bool
	}{
		"blocked directly":         {[][]locks.Name{{"a", "c"}}, 1, true},
		"blocked through a waiter": {[][]locks.Name{{"a", "b"}, {"b", "c"}}, 1, true},
		"blocked by another grant": {[][]locks.Name{{"a", "c"}}, 2, false},
		"only the second blocked":  {[][]locks.Name{{"c", "z"}, {"a", "c"}}, 1, false},
	} {
		f := NewFIFOChecker(nil, NewPresenceChecker())
		accept := func(id locks.ClaimID, o *machine.Acquire, names ...locks.Name) {
			for _, n := range names {
				o.Items = append(o.Items, locks.Item{Name: n})
			}
			f.enqueueClaim(id, o.Items)
			f.addToGraph(id, o)
		}
		for i, names := range test.ahead {
			accept(claimNumber(i+1), &machine.Acquire{}, names...)
		}
		id := claimNumber(9)
		accept(id, &machine.Acquire{Under: []locks.Token{test.under}}, "c")
		waits := f.checkNestedClaims(holders, func(locks.Item) bool { return false })
		f.promoteIfPassing(id, holders)
		if granted := f.checkGrant(id); test.passes {
			wantViolation(t, name+", waiting", waits)
			wantNoViolation(t, name+", granted", granted)
		} else {
			wantNoViolation(t, name+", waiting", waits)
			wantViolation(t, name+", granted", granted)
		}
	}
}
