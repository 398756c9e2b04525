package invariants

import (
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// TestQuotaCheck checks that the checker detects usage above a quota, and a wrong usage count.
func TestQuotaCheck(t *testing.T) {
	limits := rights.Amounts{rights.OpenSessions: 2, rights.HeldLocks: 2, rights.WaitingClaims: 1}
	for name, x := range map[string]struct {
		before, after rights.Amounts
		turned        uint64
		miscounted    bool
		right         bool
	}{
		"room":               {rights.Amounts{}, limits, 0, false, true},
		"a session too many": {rights.Amounts{rights.OpenSessions: 2}, rights.Amounts{rights.OpenSessions: 3}, 0, false, false},
		"more than before":   {rights.Amounts{rights.OpenSessions: 5}, rights.Amounts{rights.OpenSessions: 6}, 0, false, false},
		"lowered":            {rights.Amounts{rights.OpenSessions: 5}, rights.Amounts{rights.OpenSessions: 5}, 0, false, true},
		"its turn comes": {rights.Amounts{
			rights.HeldLocks: 2, rights.WaitingClaims: 1,
		}, rights.Amounts{rights.HeldLocks: 3}, 1, false, true},
		"it was not its turn": {rights.Amounts{rights.HeldLocks: 2}, rights.Amounts{rights.HeldLocks: 3}, 0, false, false},
		"more than both": {rights.Amounts{rights.HeldLocks: 3}, rights.Amounts{
			rights.HeldLocks: 3, rights.WaitingClaims: 1,
		}, 0, false, false},
		"the cell counts less": {rights.Amounts{}, rights.Amounts{rights.HeldLocks: 1}, 0, true, false},
	} {
		c := NewQuotaChecker(UsageSources{})
		c.limits["team/"], c.before["team/"] = limits, x.before
		c.grantedFromQueue["team/a"] = x.turned
		counted := x.after
		if x.miscounted {
			counted = rights.Amounts{}
		}
		err := c.checkUsage(func(string) rights.Amounts { return x.after }, func(string) rights.Amounts { return counted })
		if (err == nil) != x.right {
			t.Errorf("%s: %v", name, err)
		}
	}
	put, remove := store.Op{Put: &store.PutOp{Key: "k"}}, store.Op{Delete: &store.DeleteOp{Key: "k"}}
	takes := []machine.Op{&machine.Acquire{}, &machine.OpenSession{}, &machine.Txn{Txn: store.Txn{Success: []store.Op{remove, put}}}}
	gives := []machine.Op{
		&machine.Release{}, &machine.EndSession{Session: sessions.ID(1)}, &machine.Txn{Txn: store.Txn{Success: []store.Op{remove}}},
	}
	if slices.ContainsFunc(takes, onlyReleases) || !onlyReleases(gives[0]) || !onlyReleases(gives[1]) || !onlyReleases(gives[2]) {
		t.Error("what gives back is taken for what takes, or the reverse")
	}
}
