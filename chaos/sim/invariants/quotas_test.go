package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// TestQuotaCheckerDetectsExceededQuotaAndWrongUsageCount checks that the checker detects usage above a quota, and a wrong usage count.
func TestQuotaCheckerDetectsExceededQuotaAndWrongUsageCount(t *testing.T) {
	limits := rights.Amounts{rights.OpenSessions: 2, rights.HeldLocks: 2, rights.WaitingClaims: 1}
	for name, x := range map[string]struct {
		before, after rights.Amounts
		turned        uint64
		miscounted    bool
		right         bool
	}{
		"within the limits":  {rights.Amounts{}, limits, 0, false, true},
		"a session too many": {rights.Amounts{rights.OpenSessions: 2}, rights.Amounts{rights.OpenSessions: 3}, 0, false, false},
		"more than before":   {rights.Amounts{rights.OpenSessions: 5}, rights.Amounts{rights.OpenSessions: 6}, 0, false, false},
		"lowered":            {rights.Amounts{rights.OpenSessions: 5}, rights.Amounts{rights.OpenSessions: 5}, 0, false, true},
		"a waiter is granted": {rights.Amounts{
			rights.HeldLocks: 2, rights.WaitingClaims: 1,
		}, rights.Amounts{rights.HeldLocks: 3}, 1, false, true},
		"a new lock too many": {rights.Amounts{rights.HeldLocks: 2}, rights.Amounts{rights.HeldLocks: 3}, 0, false, false},
		"a waiter too many": {rights.Amounts{rights.HeldLocks: 3}, rights.Amounts{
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
			t.Errorf("%s: checkUsage returned the error %v, want %s", name, err, describeVerdict(!x.right))
		}
	}
	put, remove := store.Op{Put: &store.PutOp{Key: "k"}}, store.Op{Delete: &store.DeleteOp{Key: "k"}}
	takes := []machine.Op{&machine.Acquire{}, &machine.OpenSession{}, &machine.Txn{Txn: store.Txn{Success: []store.Op{remove, put}}}}
	gives := []machine.Op{
		&machine.Release{}, &machine.EndSession{Session: sessions.ID(1)}, &machine.Txn{Txn: store.Txn{Success: []store.Op{remove}}},
	}
	for _, op := range takes {
		if onlyReleases(op) {
			t.Errorf("onlyReleases = true for a %T that takes resources, want false", op)
		}
	}
	for _, op := range gives {
		if !onlyReleases(op) {
			t.Errorf("onlyReleases = false for a %T that only releases resources, want true", op)
		}
	}
}
