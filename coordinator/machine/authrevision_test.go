package machine

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/locks"
)

// newEnforcingReplica returns a machine in which identities under a/ may do everything.
func newEnforcingReplica(t *testing.T) *replica {
	r := newQuotaReplica(t)
	var changes []rbac.Change
	for _, x := range []rbac.Item{
		&rbac.Credential{ID: "root", Identity: "root"}, &rbac.Grant{To: "root", Role: "admin"},
		&rbac.Grant{To: "a/", Role: "client"}, &rbac.Settings{Mode: rbac.On},
	} {
		changes = append(changes, rbac.Change{Item: x})
	}
	if p := applyOps(t, r.m, &ChangeRights{IsLocal: true, Changes: changes}); p[0].Code != OK {
		t.Fatalf("enabling access control was rejected: %s", p[0].Message)
	}
	return r
}

// applyAuthorizedAt applies a command that was authorized with the permissions of the revision at.
func (r *replica) applyAuthorizedAt(t *testing.T, at uint64, op Op) Reply {
	t.Helper()
	index, term := r.m.Applied()
	r.m.Begin()
	err := r.m.Apply(index+1, term, Command{Origin: 1, Request: 1, AuthRevision: at, Op: op}.Append((&Header{Level: Newest}).Append(nil)))
	if err != nil {
		t.Fatal(err)
	}
	return r.m.Commit().Results[0].Reply
}

// TestCommandAuthorizedBeforeRevocationIsRejected checks that a command has no effect if it was authorized before the latest
// restriction of permissions.
func TestCommandAuthorizedBeforeRevocationIsRejected(t *testing.T) {
	r := newEnforcingReplica(t)
	old := r.m.PermissionTable().AuthRevision()
	if p := r.applyAuthorizedAt(t, old, openSessionOp(1, "a/x")); p.Code != OK {
		t.Fatalf("opening a session returned code %d (%s), want OK", p.Code, p.Message)
	}
	restrict := &ChangeRights{By: "root", Changes: []rbac.Change{{Item: &rbac.Grant{To: "a/", Role: "client"}, Remove: true}}}
	if p := r.applyAuthorizedAt(t, old, restrict); p.Code != OK {
		t.Fatalf("revoking the role returned code %d (%s), want OK", p.Code, p.Message)
	}
	claim := &Acquire{Session: 1, Sequence: 1, Items: []locks.Item{{Name: "l"}}}
	if p := r.applyAuthorizedAt(t, old, claim); p.Code != Outdated || r.m.Locks().Get("l") != nil {
		t.Errorf("an acquire authorized before the revocation returned code %d and left the lock %v, want Outdated and no lock",
			p.Code, r.m.Locks().Get("l"))
	}
}

// TestBlockingAnIdentityEndsItsWaitsButKeepsItsLocks checks that blocking an identity ends its waiting claims, but not the locks that
// it holds.
func TestBlockingAnIdentityEndsItsWaitsButKeepsItsLocks(t *testing.T) {
	r := newEnforcingReplica(t)
	now := r.m.PermissionTable().AuthRevision()
	mine := r.applyAuthorizedAt(t, now, openSessionOp(1, "a/x")).Session
	other := r.applyAuthorizedAt(t, now, openSessionOp(2, "a/y")).Session
	held := &Acquire{Session: mine, Sequence: 1, Items: []locks.Item{{Name: "mine"}}}
	taken := &Acquire{Session: other, Sequence: 1, Items: []locks.Item{{Name: "taken"}}}
	awaited := &Acquire{Session: mine, Sequence: 2, Items: []locks.Item{{Name: "taken"}}}
	stands := &Campaign{Session: mine, Sequence: 3, Name: "e"}
	for _, op := range []Op{held, taken, &Campaign{Session: other, Sequence: 2, Name: "e"}, awaited, stands} {
		if p := r.applyAuthorizedAt(t, now, op); p.Code != OK {
			t.Fatalf("%T returned code %d (%s), want OK", op, p.Code, p.Message)
		}
	}
	block := &ChangeRights{By: "root", Changes: []rbac.Change{{Item: &rbac.Identity{Name: "a/x", Blocked: true}}}}
	if p := r.applyAuthorizedAt(t, now, block); p.Code != OK {
		t.Fatalf("blocking the identity returned code %d (%s), want OK", p.Code, p.Message)
	}
	id := func(q Request) locks.ClaimID { return locks.ClaimID{Session: q.Session, Sequence: q.Sequence} }
	if r.m.Locks().Find(id(awaited.Request)) != nil || r.m.Elections().Find(id(stands.Request)) != nil {
		t.Errorf("the blocked identity has the lock request %v and the candidacy %v, want neither",
			r.m.Locks().Find(id(awaited.Request)), r.m.Elections().Find(id(stands.Request)))
	}
	if r.m.Locks().Find(id(held.Request)) == nil || r.m.Locks().Find(id(taken.Request)) == nil {
		t.Errorf("after the block, the blocked identity has the grant %v and the other identity %v, want both to keep their locks",
			r.m.Locks().Find(id(held.Request)), r.m.Locks().Find(id(taken.Request)))
	}
}
