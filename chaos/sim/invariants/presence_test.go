package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// TestCheckersAllowPassingOnlyWhileWaiterIsDisconnected queues the claims of sessions 1 and 2, and grants one of them at revision 5.
func TestCheckersAllowPassingOnlyWhileWaiterIsDisconnected(t *testing.T) {
	leaves := func(after uint64) presenceChange {
		return presenceChange{afterRevision: after, session: 1, asideUpTo: 2}
	}
	returns := func(after uint64) presenceChange { return presenceChange{afterRevision: after, session: 1} }
	for name, test := range map[string]struct {
		changes []presenceChange
		next    sessions.ID
	}{
		"connected":                    {nil, 1},
		"disconnected":                 {[]presenceChange{leaves(4)}, 2},
		"disconnected after the grant": {[]presenceChange{leaves(5)}, 1},
		"back before the grant":        {[]presenceChange{leaves(3), returns(4)}, 1},
		"back after the grant":         {[]presenceChange{leaves(3), returns(5)}, 2},
	} {
		for _, granted := range []int{1, 2} {
			presence := NewPresenceChecker()
			f := NewFIFOChecker(nil, presence)
			for n := 1; n <= 2; n++ {
				presence.accepted[claimNumber(n)] = uint64(n)
				f.enqueueClaim(claimNumber(n), []locks.Item{{Name: "a"}})
			}
			g := &machine.ClaimState{ID: claimNumber(granted), Granted: true, Names: []locks.Name{"a"}, Revision: 5}
			e := &AppliedEntry{Grants: []*machine.ClaimState{g}, presenceChanges: test.changes}
			e.Output.Events = []machine.Event{{Kind: machine.ClaimGranted, Reply: &machine.Reply{Claim: g}}}
			if err, wrong := f.checkGrants(e), g.ID.Session != test.next; (err != nil) != wrong {
				t.Errorf("%s, granted to session %d: FIFOChecker returned %v, want %s", name, granted, err, describeVerdict(wrong))
			}
			err := e.eachGrantInOrder(presence.applyChange, func(g *machine.ClaimState) error { return presence.checkGrant(e, g) })
			if wrong := granted == 1 && test.next == 2; (err != nil) != wrong {
				t.Errorf("%s, granted to session %d: PresenceChecker returned %v, want %s", name, granted, err, describeVerdict(wrong))
			}
		}
	}
}

func TestWakeupCheckerDetectsFreeLockWithConnectedWaiter(t *testing.T) {
	presence := NewPresenceChecker()
	f := NewFIFOChecker(nil, presence)
	presence.accepted[claimNumber(1)] = 1
	f.enqueueClaim(claimNumber(1), []locks.Item{{Name: "a"}})
	check := func() error {
		return f.checkQueueHeads(func(locks.Name) []locks.Holder { return nil }, func(locks.Item) bool { return false })
	}
	f.applyPresenceChange(presenceChange{session: 1, asideUpTo: 1})
	wantNoViolation(t, "a free lock whose waiter is disconnected", check())
	f.applyPresenceChange(presenceChange{session: 1})
	wantViolation(t, "a free lock whose waiter is back", check())
}
