package machine

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

func TestTxnWithUnlocksWritesKeyAndReleasesLocksInOneRevision(t *testing.T) {
	m := newQuotaReplica(t).m
	id := applyOps(t, m, openSessionOp(1, ""))[0].Session
	var sequence sessions.Sequence
	acquire := func(name locks.Name, client string, mode locks.Mode) {
		sequence++
		applyOps(t, m, &Acquire{
			Session: id, Sequence: sequence, Items: []locks.Item{{Name: name, Mode: mode}},
			Labels: sessions.Labels{{Key: "client", Value: client}}, Delay: 5000,
		})
	}
	acquire("a/1", "consul", locks.Exclusive)
	acquire("a/2", "consul", locks.Exclusive)
	acquire("a/2", "go", locks.Exclusive) // waits
	acquire("a/other-client", "go", locks.Exclusive)
	acquire("a/shared", "consul", locks.Shared)
	acquire("b", "consul", locks.Exclusive)
	op := &Txn{
		Txn: store.Txn{
			Success:  []store.Op{{Put: &store.PutOp{Key: "k"}}},
			Compares: []store.Compare{{Target: store.TargetMod, Key: "k", Number: 1}},
		},
		Unlocks: []Unlock{{Name: "a/", End: "a0", Client: "consul"}, {Name: "a/1", Client: "consul"}},
	}
	before := m.Store().Revision()
	if p := applyOps(t, m, op)[0]; p.Txn.Succeeded || m.Store().Revision() != before {
		t.Fatalf("with a false comparison, Succeeded = %v at revision %d, want false at %d", p.Txn.Succeeded, m.Store().Revision(), before)
	}

	op.Txn.Compares, m.limits.Together = nil, 1
	if p := applyOps(t, m, op)[0]; p.Code != LimitReached || m.Store().Revision() != before {
		t.Fatalf("unlocking too many grants returned code %d at revision %d, want LimitReached at %d", p.Code, m.Store().Revision(), before)
	}

	m.limits.Together = 2
	if p := applyOps(t, m, op)[0]; p.Code != OK || p.Revision != before+1 {
		t.Fatalf("the transaction with unlocks returned code %d (%q) at revision %d, want OK at revision %d",
			p.Code, p.Message, p.Revision, before+1)
	}
	if m.Store().Revision() != before+1 {
		t.Fatalf("the store's revision is %d, want %d: the key and the locks must change in one revision", m.Store().Revision(), before+1)
	}
	if l := m.Locks().Get("a/1"); l != nil {
		t.Errorf("after the unlock, lock a/1 has the record %+v, want no holder and no lock delay", l.Record())
	}
	if c := m.Locks().Get("a/2").Holder(); c.ID.Sequence != 3 {
		t.Errorf("lock a/2 is held by the request %+v, want its waiter, sequence number 3", c.ID)
	}
	for _, name := range []locks.Name{"a/other-client", "a/shared", "b"} {
		if m.Locks().Get(name) == nil {
			t.Errorf("lock %s was released, although no unlock matches it", name)
		}
	}
}

func TestTxnThatReleasesLocksNeedsPermissionsAndFeatureLevel5(t *testing.T) {
	op := &Txn{Unlocks: []Unlock{{Name: "a", Client: "consul", Break: true}}}
	if err := op.check(); !strings.Contains(fmt.Sprint(err), "with unlocks must put or delete a key") {
		t.Errorf("check of a read-only transaction with unlocks = %v, want an error that requires a put or delete", err)
	}
	n := op.Access().Needs
	if len(n) != 2 {
		t.Fatalf("the unlock needs the permissions %+v, want exactly two: Observe and Break", n)
	}
	if n[0].Verb != rbac.Observe || n[1].Verb != rbac.Break {
		t.Errorf("the unlock needs the permissions %+v, want Observe and Break", n)
	}
	if l := MinLevel(op.WithoutRanges().WithScanLimit(1)); l != 5 {
		t.Errorf("MinLevel of a transaction with unlocks = %d, want 5", l)
	}
}

func TestOverlappingUnlocksSelectParkedLockOnce(t *testing.T) {
	m := New(Limits{AwakeLocks: -1})
	defer m.Close()
	id := applyOps(t, m, openSessionOp(1, ""))[0].Session
	for i, name := range []locks.Name{"a", "b"} {
		applyOps(t, m, &Acquire{
			Session: id, Sequence: sessions.Sequence(i + 1), Items: []locks.Item{{Name: name}},
			Labels: sessions.Labels{{Key: "client", Value: "consul"}},
		})
	}
	selected, _ := m.selectGrants([]Unlock{{Name: "a", End: "c", Client: "consul"}, {Name: "a", Client: "consul"}})
	if len(selected) != 2 || m.Locks().ParkedCount() != 2 {
		t.Errorf("the unlocks select %d grants of %d parked locks, want 2 of 2", len(selected), m.Locks().ParkedCount())
	}
}
