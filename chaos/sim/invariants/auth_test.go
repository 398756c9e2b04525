package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
)

// changes has a checker of rights take changes as one entry.
func (c *AuthChecker) changes(index uint64, items ...rbac.Item) {
	c.beginEntry()
	o := &machine.ChangeRights{}
	for _, x := range items {
		o.Changes = append(o.Changes, rbac.Change{Item: x})
	}
	c.applyChanges(index, o)
}

// takeBack removes a grant within an entry that has begun.
func (c *AuthChecker) takeBack(index uint64, g *rbac.Grant) {
	c.applyChanges(index, &machine.ChangeRights{Changes: []rbac.Change{{Item: g, Remove: true}}})
}

func TestAuthCheckerLetsOneIdentityTakeOverUnownedSession(t *testing.T) {
	c, open := NewAuthChecker(nil), &machine.OpenSession{}
	c.owners[1] = ""
	c.changes(2, &rbac.Settings{Mode: rbac.On})
	if err := c.checkOpen(open, 1, "team/a"); err != nil {
		t.Errorf("the checker found a violation when an identity took over an unowned session without permissions, want none: %v", err)
	}
	c.owners[1], c.adopted[1] = "team/a", true
	if err := c.checkOpen(open, 1, "team/a"); err != nil {
		t.Errorf("the checker found a violation when the identity retried the takeover of the session, want none: %v", err)
	}
	if c.checkOpen(open, 1, "team/b") == nil {
		t.Error("the checker found no violation when a second identity took over the session, want one")
	}
	if c.checkOpen(open, 2, "team/a") == nil {
		t.Error("the checker found no violation when an identity without permissions opened a new session, want one")
	}
}

// TestAuthCheckerDetectsUnauthorizedCommands checks that the checker detects a request that takes effect without permission, and
// accepts a request that had permission when it took effect.
func TestAuthCheckerDetectsUnauthorizedCommands(t *testing.T) {
	c := NewAuthChecker(nil)
	acquire := func(name locks.Name) error {
		return c.checkCommand(&machine.Acquire{Session: 1, Items: []locks.Item{{Name: name}}}, "team/a")
	}
	waited := func(name locks.Name) error {
		return c.checkGrant(locks.ClaimID{Session: 1}, rbac.Locks, []locks.Name{name})
	}
	c.owners[1] = "team/a"
	wantNoViolation(t, "an acquire while authentication is disabled", acquire("x"))
	c.changes(2, &rbac.Settings{Mode: rbac.On})
	opened := func() error { return c.checkCommand(&machine.OpenSession{}, "team/a") }
	c.beginEntry()
	wantViolation(t, "an acquire without a permission", acquire("x"))
	wantViolation(t, "a grant to a waiter without a permission", waited("x"))
	wantViolation(t, "a new session without a permission", opened())
	grant := &rbac.Grant{To: "team/", Role: "client", Within: rbac.Exactly("x")}
	c.changes(3, grant)
	wantNoViolation(t, "an acquire of x with a permission for x", acquire("x"))
	wantViolation(t, "an acquire of y with a permission for x", acquire("y"))
	wantNoViolation(t, "a new session with a permission for x", opened())
	broken := &machine.Break{Name: "x"}
	wantViolation(t, "a break without the operator role", c.checkCommand(broken, "team/a"))
	wantViolation(t, "a forced resignation without the operator role",
		c.checkCommand(&machine.Resign{Name: "x"}, "team/a"))
	c.beginEntry()
	c.takeBack(4, grant)
	wantViolation(t, "an acquire after a revocation in the same entry", acquire("x"))
	wantNoViolation(t, "a grant to a waiter in the entry of the revocation", waited("x"))
	c.beginEntry()
	wantViolation(t, "a grant to a waiter in an entry after the revocation", waited("x"))
	c.changes(5, grant, &rbac.Identity{Name: "team/a", Blocked: true})
	wantViolation(t, "an acquire of a blocked identity", acquire("x"))
	wantViolation(t, "a release of a blocked identity", c.checkCommand(&machine.Release{Session: 1}, "team/a"))
	c.changes(6, &rbac.Identity{Name: "team/a"}, &rbac.Grant{To: "team/a", Role: "operator"})
	wantNoViolation(t, "an acquire after the identity was unblocked", acquire("x"))
	wantNoViolation(t, "a break with the operator role", c.checkCommand(broken, "team/a"))
	delete(c.owners, 1)
	wantViolation(t, "an acquire of a session without an owner", acquire("x"))
	wantNoViolation(t, "a grant to a waiting session without an owner", waited("x"))
}

// TestAuthCheckerDetectsWronglyServedOrDeniedReads checks that the checker evaluates the reads that a node serves or denies against the
// permissions at the node's last applied entry.
func TestAuthCheckerDetectsWronglyServedOrDeniedReads(t *testing.T) {
	c := NewAuthChecker(nil)
	low := &rbac.Grant{To: "a", Role: "reader", Within: rbac.Range{From: "k1", To: "k3"}}
	high := &rbac.Grant{To: "a", Role: "reader", Within: rbac.Range{From: "k3"}}
	c.changes(10, &rbac.Settings{Mode: rbac.On}, low, high)
	c.beginEntry()
	c.takeBack(20, high)
	for _, x := range []struct {
		space         store.Space
		key, end      string
		applied       uint64
		shown, denied bool // whether serving the read is correct, and whether denying it is correct
	}{
		{store.Keys, "k0", "k2", 9, true, false},
		{store.Keys, "k0", "k2", 10, false, true},
		{store.Keys, "k1", "", 10, true, false},
		{store.Keys, "k1", "k9", 10, true, false},
		{store.Locks, "k2", store.Everything, 19, true, false},
		{store.Keys, "k1", "k3", 20, true, false},
		{store.Keys, "k1", "k9", 20, false, true},
		{store.Keys, "k2", store.Everything, 25, false, true},
	} {
		need := machine.ReadPermission(x.space, x.key, x.end)
		if err := c.CheckRead("a", need, x.applied, 0); (err == nil) != x.shown {
			t.Errorf("CheckRead of %v at entry %d returned the error %v, want %s", need, x.applied, err, describeVerdict(!x.shown))
		}
		err := c.CheckDenial("a", need, x.applied, func(b *Policy) error { return b.CheckPermission("a", need) })
		if (err == nil) != x.denied {
			t.Errorf("CheckDenial of %v at entry %d returned the error %v, want %s", need, x.applied, err, describeVerdict(!x.denied))
		}
	}
	c.RecordAcknowledgement(22)
	if c.CheckRead("a", machine.ReadPermission(store.Keys, "k1", ""), 19, c.AckedIndex) == nil {
		t.Error("CheckRead accepted a read that was authorized with permissions older than the last acknowledged change, want a violation")
	}
}
