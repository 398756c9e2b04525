package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/sessions"
)

// TestQuotaCheckerDetectsExceededQuotaAndWrongUsageCount checks that the checker detects usage above a quota, and a wrong usage count.
func TestQuotaCheckerDetectsExceededQuotaAndWrongUsageCount(t *testing.T) {
	limits := rbac.Amounts{rbac.OpenSessions: 2, rbac.HeldLocks: 2, rbac.WaitingClaims: 1}
	for name, x := range map[string]struct {
		before, after rbac.Amounts
		turned        uint64
		miscounted    bool
		right         bool
	}{
		"within the limits":  {rbac.Amounts{}, limits, 0, false, true},
		"a session too many": {rbac.Amounts{rbac.OpenSessions: 2}, rbac.Amounts{rbac.OpenSessions: 3}, 0, false, false},
		"more than before":   {rbac.Amounts{rbac.OpenSessions: 5}, rbac.Amounts{rbac.OpenSessions: 6}, 0, false, false},
		"lowered":            {rbac.Amounts{rbac.OpenSessions: 5}, rbac.Amounts{rbac.OpenSessions: 5}, 0, false, true},
		"a waiter is granted": {rbac.Amounts{
			rbac.HeldLocks: 2, rbac.WaitingClaims: 1,
		}, rbac.Amounts{rbac.HeldLocks: 3}, 1, false, true},
		"a new lock too many": {rbac.Amounts{rbac.HeldLocks: 2}, rbac.Amounts{rbac.HeldLocks: 3}, 0, false, false},
		"a waiter too many": {rbac.Amounts{rbac.HeldLocks: 3}, rbac.Amounts{
			rbac.HeldLocks: 3, rbac.WaitingClaims: 1,
		}, 0, false, false},
		"the cell counts less": {rbac.Amounts{}, rbac.Amounts{rbac.HeldLocks: 1}, 0, true, false},
	} {
		c := NewQuotaChecker(UsageSources{})
		c.limits["team/"], c.before["team/"] = limits, x.before
		c.grantedFromQueue["team/a"] = x.turned
		counted := x.after
		if x.miscounted {
			counted = rbac.Amounts{}
		}
		err := c.checkUsage(func(string) rbac.Amounts { return x.after }, func(string) rbac.Amounts { return counted })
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
