package machine

import (
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
)

// TestSessionUseNeedsOwnershipOrPermission checks that a session may be used by its owner and by identities with a sufficient permission on
// it. A session without an owner may release what it holds, but may acquire nothing.
func TestSessionUseNeedsOwnershipOrPermission(t *testing.T) {
	var none rbac.Permissions
	own, takes, breaks := UsedSession{ID: 1}, UsedSession{ID: 1, Acquires: true}, UsedSession{ID: 1, Others: rbac.Break}
	for _, x := range []struct {
		what  string
		s     UsedSession
		owner string
		held  *rbac.Permissions
		want  Verdict
	}{
		{"the owner acquires a lock", takes, "me", &none, Allowed},
		{"the owner ends the session", breaks, "me", &none, Allowed},
		{"another identity releases a lock", own, "other", rbac.All(), Foreign},
		{"another identity ends the session", breaks, "other", &none, Foreign},
		{"an operator ends the session", breaks, "other", rbac.All(), Allowed},
		{"a session without an owner releases a lock", own, "", &none, Allowed},
		{"a session without an owner acquires a lock", takes, "", rbac.All(), Unowned},
	} {
		if got := x.s.Authorize(x.owner, "me", x.held); got != x.want {
			t.Errorf("%s: Authorize = verdict %d, want %d", x.what, got, x.want)
		}
	}
}

// TestTxnNeedsPermissionsOfBothBranches checks that a transaction needs the permissions and the sessions of both branches, at every nesting
// depth.
func TestTxnNeedsPermissionsOfBothBranches(t *testing.T) {
	put := func(key string, session uint64) store.Op {
		return store.Op{Put: &store.PutOp{Key: key, Session: session}}
	}
	inner := store.Txn{Success: []store.Op{put("a", 1)}, Failure: []store.Op{put("b", 2), {Delete: &store.DeleteOp{Key: "c", Prev: true}}}}
	n := (&Txn{Txn: store.Txn{Failure: []store.Op{{Txn: &inner}}}}).Access()
	write := func(key string) rbac.Need {
		return rbac.Need{Kind: rbac.Keys, Verb: rbac.Write, Names: rbac.Exactly(key)}
	}
	if want := []rbac.Need{write("a"), write("b"), write("c"), ReadPermission(store.Keys, "c", "")}; !slices.Equal(n.Needs, want) {
		t.Errorf("the transaction needs the permissions %v, want %v", n.Needs, want)
	}
	if want := []UsedSession{{ID: 1, Acquires: true}, {ID: 2, Acquires: true}}; !slices.Equal(n.Sessions, want) {
		t.Errorf("the transaction needs the sessions %v, want %v", n.Sessions, want)
	}
}

// TestSequentialKeyPutNeedsKeyAndCounterPermissions checks that a numbered put needs write permission for every key that it may
// create, and read and write permission for its counter.
func TestSequentialKeyPutNeedsKeyAndCounterPermissions(t *testing.T) {
	n := (&Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "q", Counter: "n", Numbered: true}}}}}).Access()
	want := []rbac.Need{
		{Kind: rbac.Keys, Verb: rbac.Write, Names: rbac.OfKeys("q0", "q:")},
		{Kind: rbac.Keys, Verb: rbac.Write, Names: rbac.Exactly("n")}, ReadPermission(store.Keys, "n", ""),
	}
	if !slices.Equal(n.Needs, want) {
		t.Errorf("the put of a sequential key needs the permissions %v, want %v", n.Needs, want)
	}
}
