package machine

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// newQuotaReplica returns a machine with quotas.
func newQuotaReplica(t *testing.T, list ...*rbac.Quota) *replica {
	r := &replica{m: New(Limits{})}
	t.Cleanup(func() { r.m.Close() })
	r.m.Begin()
	if err := r.m.Apply(1, 1, (&Header{Level: Newest}).Append(nil)); err != nil {
		t.Fatal(err)
	}
	r.m.Commit()
	for _, q := range list {
		r.setQuota(t, q)
	}
	return r
}

func (r *replica) setQuota(t *testing.T, q *rbac.Quota) {
	t.Helper()
	if p := applyOps(t, r.m, &ChangeRights{IsLocal: true, Changes: []rbac.Change{{Item: q}}}); p[0].Code != OK {
		t.Fatalf("setting the quota of %q was rejected: %s", q.Of, p[0].Message)
	}
}

// openSessionOp returns the command that opens the nth session of a test.
func openSessionOp(n byte, owner string) *OpenSession {
	return &OpenSession{Nonce: sessions.Nonce{n}, TTL: 10_000, Opener: owner}
}

// exceededQuota returns the quota that rejected a command, or "".
func exceededQuota(p Reply) string {
	switch {
	case p.Code == LimitReached:
		return fmt.Sprintf("%s: %d of %d %v", p.Key, p.Number, p.Limit, p.Resource)
	case p.Code != OK:
		return fmt.Sprintf("code %d: %s", p.Code, p.Message)
	}
	return ""
}

func expectQuotaResult(t *testing.T, p Reply, want string) {
	t.Helper()
	if got := exceededQuota(p); got != want {
		t.Errorf("the command's quota rejection is %q, want %q (empty if accepted)", got, want)
	}
}

// TestSessionsCountAgainstIdentityAndParentQuotas checks that a session counts against the quota of the identity that opened it,
// and against the quota of every parent path.
func TestSessionsCountAgainstIdentityAndParentQuotas(t *testing.T) {
	r := newQuotaReplica(t, &rbac.Quota{Of: "a/", Limits: rbac.Amounts{rbac.OpenSessions: 3}}, &rbac.Quota{
		Of: "a/x", Limits: rbac.Amounts{rbac.OpenSessions: 2},
	})
	p := applyOps(t, r.m, openSessionOp(1, "a/x"), openSessionOp(2, "a/x"), openSessionOp(3, "a/x"),
		openSessionOp(4, "a/y"), openSessionOp(5, "a/y"), openSessionOp(6, "b"), openSessionOp(7, ""), openSessionOp(1, "a/x"))
	for i, want := range []string{"", "", "a/x: 2 of 2 sessions", "", "a/: 3 of 3 sessions", "", "", ""} {
		expectQuotaResult(t, p[i], want)
	}
	if p[7].Session != p[0].Session {
		t.Errorf("the retried OpenSession returned session %d, want %d", p[7].Session, p[0].Session)
	}
	r.reloadSnapshot(t)
	expectQuotaResult(t, applyOps(t, r.m, openSessionOp(8, "a/z"))[0], "a/: 3 of 3 sessions")
	expectQuotaResult(t, applyOps(t, r.m, &EndSession{Session: p[0].Session, Why: locks.Closed})[0], "")
	expectQuotaResult(t, applyOps(t, r.m, openSessionOp(8, "a/z"))[0], "")

	// Lowering a quota does not end existing sessions.
	r.setQuota(t, &rbac.Quota{Of: "a/", Limits: rbac.Amounts{rbac.OpenSessions: 1}})
	if used := r.m.Used("a/")[rbac.OpenSessions]; used != 3 {
		t.Errorf("after its quota was lowered, a/ has %d sessions, want 3", used)
	}
	expectQuotaResult(t, applyOps(t, r.m, openSessionOp(9, "a/z"))[0], "a/: 3 of 1 sessions")
}

// TestGlobalQuotaAppliesToAnonymousClients checks that every client is anonymous while access control is disabled, and that the
// quota for all identities applies to it.
func TestGlobalQuotaAppliesToAnonymousClients(t *testing.T) {
	r := newQuotaReplica(t, &rbac.Quota{Of: rbac.Everybody, Limits: rbac.Amounts{rbac.OpenSessions: 3}}, &rbac.Quota{
		Of: rbac.Anonymous, Limits: rbac.Amounts{rbac.OpenSessions: 2},
	})
	p := applyOps(t, r.m, openSessionOp(1, ""), openSessionOp(2, ""), openSessionOp(3, ""), openSessionOp(4, "a/x"),
		openSessionOp(5, "a/x"))
	for i, want := range []string{"", "", "anonymous: 2 of 2 sessions", "", "/: 3 of 3 sessions"} {
		expectQuotaResult(t, p[i], want)
	}
	// An identity that presents a session's nonce becomes the owner of the session and of its locks.
	expectQuotaResult(t, applyOps(t, r.m, &Acquire{
		Session: p[0].Session, Sequence: 1, Items: []locks.Item{{Name: "l"}},
	})[0], "")
	expectQuotaResult(t, applyOps(t, r.m, openSessionOp(1, "b/x"))[0], "")
	if used := r.m.Used("b/"); used[rbac.OpenSessions] != 1 || used[rbac.HeldLocks] != 1 {
		t.Errorf("b/ uses %d sessions and %d locks, want 1 and 1", used[rbac.OpenSessions], used[rbac.HeldLocks])
	}
	if used := r.m.Used(rbac.Anonymous); used[rbac.OpenSessions] != 1 || used[rbac.HeldLocks] != 0 {
		t.Errorf("anonymous clients use %d sessions and %d locks, want 1 and 0", used[rbac.OpenSessions], used[rbac.HeldLocks])
	}
}

// TestLockRequestsCountAgainstLockAndWaiterQuotas checks that an immediately granted claim counts against the quota of held locks, and
// a waiting claim against the quota of waiting claims. A release is never rejected.
func TestLockRequestsCountAgainstLockAndWaiterQuotas(t *testing.T) {
	r := newQuotaReplica(t, &rbac.Quota{Of: "a/", Limits: rbac.Amounts{rbac.HeldLocks: 2, rbac.WaitingClaims: 1}})
	a, b := applyOps(t, r.m, openSessionOp(1, "a/x"))[0].Session, applyOps(t, r.m, openSessionOp(2, "b"))[0].Session
	sequence := map[sessions.ID]sessions.Sequence{}
	ask := func(id sessions.ID, try bool, names ...locks.Name) Reply {
		sequence[id]++
		o := &Acquire{Session: id, Sequence: sequence[id], Try: try}
		for _, n := range names {
			o.Items = append(o.Items, locks.Item{Name: n})
		}
		return applyOps(t, r.m, o)[0]
	}
	stand := func(id sessions.ID, name locks.Name) Reply {
		sequence[id]++
		return applyOps(t, r.m, &Campaign{Session: id, Sequence: sequence[id], Name: name})[0]
	}
	expectQuotaResult(t, ask(b, false, "1", "2", "3"), "")
	expectQuotaResult(t, ask(a, false, "4", "5", "6"), "a/: 0 of 2 locks")
	expectQuotaResult(t, ask(a, false, "1", "4"), "a/: 0 of 1 places in queues")
	held := ask(a, false, "4")
	expectQuotaResult(t, held, "")
	expectQuotaResult(t, stand(a, "e"), "")
	expectQuotaResult(t, stand(a, "f"), "a/: 2 of 2 locks")
	expectQuotaResult(t, ask(a, false, "1"), "") // waits
	expectQuotaResult(t, ask(a, false, "2"), "a/: 1 of 1 places in queues")
	expectQuotaResult(t, stand(a, "e"), "a/: 1 of 1 places in queues")
	if p := ask(a, true, "2"); p.Code != Held {
		t.Errorf("a try-lock with a full waiter quota returned code %d (%q), want %d (Held)", p.Code, exceededQuota(p), Held)
	}
	r.reloadSnapshot(t)
	expectQuotaResult(t, ask(a, false, "5"), "a/: 2 of 2 locks")

	// The waiting claim is granted, although two locks are already held.
	expectQuotaResult(t, applyOps(t, r.m, &EndSession{Session: b, Why: locks.Closed})[0], "")
	if used := r.m.Used("a/"); used[rbac.HeldLocks] != 3 || used[rbac.WaitingClaims] != 0 {
		t.Errorf("a/ has %d held locks and %d waiting lock requests, want 3 and 0", used[rbac.HeldLocks], used[rbac.WaitingClaims])
	}
	expectQuotaResult(t, ask(a, false, "4"), "a/: 3 of 2 locks") // another waiting claim could lead to four held locks
	sequence[a]++
	expectQuotaResult(t, applyOps(t, r.m, &Release{
		Session: a, Sequence: sequence[a], Name: "4", Token: held.Claim.Token,
	})[0], "")
	expectQuotaResult(t, ask(a, false, "5"), "a/: 2 of 2 locks")
}

// TestKeysCountAgainstTheQuotaOfTheirPrefix checks that all keys under a path count against its quota, including keys of other
// identities and keys that are older than the quota. A command that leaves fewer or smaller keys is never rejected.
func TestKeysCountAgainstTheQuotaOfTheirPrefix(t *testing.T) {
	r := newQuotaReplica(t)
	r.m.limits.Counted = 2
	put := func(key string, size int) store.Op {
		return store.Op{Put: &store.PutOp{Key: key, Value: make([]byte, size)}}
	}
	do := func(ops ...store.Op) Reply { return applyOps(t, r.m, &Txn{Txn: store.Txn{Success: ops}})[0] }
	expectQuotaResult(t, do(put("a/1", 7), put("a/2", 7), put("a/3", 7), put("a/b/4", 5), put("a2", 100)), "")
	r.setQuota(t, &rbac.Quota{Of: "a/", Limits: rbac.Amounts{rbac.StoredKeys: 5, rbac.KeyBytes: 60}})
	if at, more := r.m.NextDue(); !more || at != r.m.Now() {
		t.Errorf("while keys remain to be counted, NextDue = %d, %v, want %d (now), true", at, more, r.m.Now())
	}
	r.reloadSnapshot(t)
	for range 3 {
		applyOps(t, r.m)
	}
	if _, more := r.m.NextDue(); more {
		t.Error("NextDue still reports pending work after 3 log entries, want the existing keys to be counted for the quota by then")
	}
	if used := r.m.Used("a/"); used[rbac.StoredKeys] != 4 || used[rbac.KeyBytes] != 40 {
		t.Errorf("a/ uses %d keys and %d bytes, want 4 and 40", used[rbac.StoredKeys], used[rbac.KeyBytes])
	}
	expectQuotaResult(t, do(put("a/5", 0), put("a/6", 0)), "a/: 4 of 5 keys")
	expectQuotaResult(t, do(put("a/5", 20)), "a/: 40 of 60 bytes of keys and values")
	expectQuotaResult(t, do(put("a/5", 0), put("b", 1000)), "")
	expectQuotaResult(t, do(put("a/6", 0)), "a/: 5 of 5 keys")
	r.setQuota(t, &rbac.Quota{Of: "a/", Limits: rbac.Amounts{rbac.StoredKeys: 1, rbac.KeyBytes: 1}})
	expectQuotaResult(t, do(put("a/1", 7), put("a/2", 3)), "") // one value keeps its size, and the other shrinks
	expectQuotaResult(t, do(put("a/2", 4)), "a/: 39 of 1 bytes of keys and values")
	expectQuotaResult(t, do(store.Op{Delete: &store.DeleteOp{Key: "a/", End: "a0"}}), "")
	if used := r.m.Used("a/"); used[rbac.StoredKeys] != 0 || used[rbac.KeyBytes] != 0 {
		t.Errorf("after the deletion a/ uses %d keys and %d bytes, want 0 and 0", used[rbac.StoredKeys], used[rbac.KeyBytes])
	}
	r.setQuota(t, &rbac.Quota{Of: "a/", Limits: rbac.Amounts{rbac.OpenSessions: 1}})
	expectQuotaResult(t, do(put("a/1", 7), put("a/2", 7)), "")
}

// TestPerIdentityQuotaRejectsOnlyTheIdentityThatExceedsIt checks that an identity that would exceed the per-identity quota is rejected,
// while other identities are not affected.
func TestPerIdentityQuotaRejectsOnlyTheIdentityThatExceedsIt(t *testing.T) {
	r := newQuotaReplica(t, &rbac.Quota{Of: rbac.Everybody, Each: rbac.Amounts{rbac.OpenSessions: 2, rbac.HeldLocks: 1}},
		&rbac.Quota{Of: "big", Limits: rbac.Amounts{rbac.OpenSessions: 3}})
	p := applyOps(t, r.m, openSessionOp(1, "a"), openSessionOp(2, "a"), openSessionOp(3, "a"), openSessionOp(4, "b"),
		openSessionOp(5, "big"), openSessionOp(6, "big"), openSessionOp(7, "big"), openSessionOp(8, "big"),
		openSessionOp(9, ""), openSessionOp(10, ""), openSessionOp(11, ""))
	for i, want := range []string{"", "", "a: 2 of 2 sessions", "", "", "", "", "big: 3 of 3 sessions", "", "", ""} {
		expectQuotaResult(t, p[i], want)
	}
	lock := func(s sessions.ID, n sessions.Sequence, name string) *Acquire {
		return &Acquire{Session: s, Sequence: n, Items: []locks.Item{{Name: locks.Name(name)}}}
	}
	p = applyOps(t, r.m, lock(1, 1, "x"), lock(2, 1, "y"), lock(3, 1, "y"))
	for i, want := range []string{"", "a: 1 of 1 locks", ""} {
		expectQuotaResult(t, p[i], want)
	}
}

// TestOnlyANewCellGetsTheDefaultQuota checks that a new cell starts with a per-identity quota, and that an existing cell does not get one.
func TestOnlyANewCellGetsTheDefaultQuota(t *testing.T) {
	for _, x := range []struct {
		level Level
		age   sessions.Duration
		want  bool
	}{{Newest, sessions.Second, true}, {4, sessions.Second, true}, {3, sessions.Second, false}, {Newest, 2 * newCellMaxAge, false}} {
		m := New(Limits{})
		m.Begin()
		entry := Command{Op: &Configure{QuotaBytes: MinQuota, Initial: true}}.Append((&Header{Level: x.level, Elapsed: x.age}).Append(nil))
		if err := m.Apply(1, 1, entry); err != nil {
			t.Fatal(err)
		}
		m.Commit()
		if got := m.PermissionTable().ForEach("a", rbac.OpenSessions) > 0; got != x.want || m.PermissionTable().Quotas() != 0 {
			t.Errorf("a cell of feature level %d and age %d µs has a per-identity session quota of %d and Quotas() = %d, want %s and 0",
				x.level, x.age, m.PermissionTable().ForEach("a", rbac.OpenSessions), m.PermissionTable().Quotas(),
				map[bool]string{true: "a positive quota", false: "0"}[x.want])
		}
	}
}
