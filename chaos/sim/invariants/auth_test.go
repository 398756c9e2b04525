package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/rights"
)

// changes has a checker of rights take changes as one entry.
func (c *AuthChecker) changes(index uint64, items ...rights.Item) {
	c.beginEntry()
	o := &machine.ChangeRights{}
	for _, x := range items {
		o.Changes = append(o.Changes, rights.Change{Item: x})
	}
	c.applyChanges(index, o)
}

// takeBack removes a grant within an entry that has begun.
func (c *AuthChecker) takeBack(index uint64, g *rights.Grant) {
	c.applyChanges(index, &machine.ChangeRights{Changes: []rights.Change{{Item: g, Remove: true}}})
}

func TestAdoptionCheck(t *testing.T) {
	c, open := NewAuthChecker(nil), &machine.OpenSession{}
	c.owners[1] = ""
	c.changes(2, &rights.Settings{Mode: rights.On})
	if err := c.checkOpen(open, 1, "team/a"); err != nil {
		t.Errorf("adoption without permissions: %v", err)
	}
	c.owners[1], c.adopted[1] = "team/a", true
	if err := c.checkOpen(open, 1, "team/a"); err != nil {
		t.Errorf("retry of the adoption: %v", err)
	}
	if c.checkOpen(open, 1, "team/b") == nil {
		t.Error("a second identity adopts the session, and the checker accepts that")
	}
	if c.checkOpen(open, 2, "team/a") == nil {
		t.Error("the nonce opens a new session without permissions, and the checker accepts that")
	}
}

// TestRightsCheck checks that the checker detects a request that takes effect without permission, and accepts a request that had
// permission when it took effect.
func TestRightsCheck(t *testing.T) {
	c := NewAuthChecker(nil)
	acquire := func(name locks.Name) error {
		return c.checkCommand(&machine.Acquire{Request: machine.Request{Session: 1}, Items: []locks.Item{{Name: name}}}, "team/a")
	}
	waited := func(name locks.Name) error {
		return c.checkGrant(locks.ClaimID{Session: 1}, rights.Locks, []locks.Name{name})
	}
	c.owners[1] = "team/a"
	if acquire("x") != nil {
		t.Error("rights are off, and an acquire needs one")
	}
	c.changes(2, &rights.Settings{Mode: rights.On})
	opened := func() error { return c.checkCommand(&machine.OpenSession{}, "team/a") }
	c.beginEntry()
	if acquire("x") == nil || waited("x") == nil || opened() == nil {
		t.Error("an acquire or a session without a grant is not noticed")
	}
	grant := &rights.Grant{To: "team/", Role: "client", Within: rights.Exactly("x")}
	c.changes(3, grant)
	if acquire("x") != nil || acquire("y") == nil || opened() != nil {
		t.Error("a grant for x counts for y, or not for x")
	}
	broken := &machine.Break{Name: "x"}
	if c.checkCommand(broken, "team/a") == nil ||
		c.checkCommand(&machine.Resign{Leadership: machine.Leadership{Name: "x"}}, "team/a") == nil {
		t.Error("an operator's command without the right to it is not noticed")
	}
	c.beginEntry()
	c.takeBack(4, grant)
	if acquire("x") == nil || waited("x") != nil {
		t.Error("in the entry that takes a grant back, a command after it is allowed, or a claim before it is not")
	}
	c.beginEntry()
	if waited("x") == nil {
		t.Error("a claim is granted in a later entry, and that is not noticed")
	}
	c.changes(5, grant, &rights.Identity{Name: "team/a", Blocked: true})
	if acquire("x") == nil || c.checkCommand(&machine.Release{Request: machine.Request{Session: 1}}, "team/a") == nil {
		t.Error("a blocked identity takes or gives back something, and that is not noticed")
	}
	c.changes(6, &rights.Identity{Name: "team/a"}, &rights.Grant{To: "team/a", Role: "operator"})
	if acquire("x") != nil || c.checkCommand(broken, "team/a") != nil {
		t.Error("what a grant allows is taken for forbidden")
	}
	delete(c.owners, 1)
	if acquire("x") == nil || waited("x") != nil {
		t.Error("a session from before takes something new, or what it waited for is forbidden")
	}
}

// TestShownAndRefused checks that the checker evaluates the reads that a node serves or denies against the permissions at the node's
// last applied entry.
func TestShownAndRefused(t *testing.T) {
	c := NewAuthChecker(nil)
	low := &rights.Grant{To: "a", Role: "reader", Within: rights.Range{From: "k1", To: "k3"}}
	high := &rights.Grant{To: "a", Role: "reader", Within: rights.Range{From: "k3"}}
	c.changes(10, &rights.Settings{Mode: rights.On}, low, high)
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
			t.Errorf("%v at entry %d is shown: %v", need, x.applied, err)
		}
		err := c.CheckDenial("a", need, x.applied, func(b *Policy) error { return b.CheckPermission("a", need) })
		if (err == nil) != x.denied {
			t.Errorf("%v at entry %d is refused: %v", need, x.applied, err)
		}
	}
	c.RecordAcknowledgement(22)
	if c.CheckRead("a", machine.ReadPermission(store.Keys, "k1", ""), 19, c.AckedIndex) == nil {
		t.Error("a read is answered by older rights than were acknowledged, and that is not noticed")
	}
}
