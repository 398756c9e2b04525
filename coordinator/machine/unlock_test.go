package machine

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

func TestUnlocks(t *testing.T) {
	m := newQuotaReplica(t).m
	id := applyOps(t, m, openSessionOp(1, ""))[0].Session
	var sequence sessions.Sequence
	acquire := func(name locks.Name, client string, mode locks.Mode) {
		sequence++
		applyOps(t, m, &Acquire{
			Request: Request{Session: id, Sequence: sequence}, Items: []locks.Item{{Name: name, Mode: mode}},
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
		t.Fatalf("a failed compare has changed the state: %+v", p)
	}

	op.Txn.Compares, m.limits.Together = nil, 1
	if p := applyOps(t, m, op)[0]; p.Code != LimitReached || m.Store().Revision() != before {
		t.Fatalf("with too many grants: %+v", p)
	}

	m.limits.Together = 2
	if p := applyOps(t, m, op)[0]; p.Code != OK || p.Revision != before+1 || m.Store().Revision() != before+1 {
		t.Fatalf("the key and the locks must change in revision %d: %+v", before+1, p)
	}
	if l := m.Locks().Get("a/1"); l != nil {
		t.Errorf("a/1 is still held or delayed: %+v", l.Record())
	}
	if c := m.Locks().Get("a/2").Holder(); c.ID.Sequence != 3 {
		t.Errorf("a/2 did not go to its waiter: %+v", c.ID)
	}
	for _, name := range []locks.Name{"a/other-client", "a/shared", "b"} {
		if m.Locks().Get(name) == nil {
			t.Errorf("%s was released", name)
		}
	}
}

func TestUnlocksNeedPermissionsAndLevel(t *testing.T) {
	op := &Txn{Unlocks: []Unlock{{Name: "a", Client: "consul", Break: true}}}
	if err := op.check(); !strings.Contains(fmt.Sprint(err), "with unlocks must put or delete a key") {
		t.Errorf("unlocks in a read-only transaction, which bypasses the log: got the error %v", err)
	}
	if n := op.Access().Rights; len(n) != 2 || n[0].Verb != rights.Observe || n[1].Verb != rights.Break {
		t.Errorf("permissions: %+v", n)
	}
	if l := MinLevel(op.WithoutRanges().WithScanLimit(1)); l != 5 {
		t.Errorf("level %d, want 5", l)
	}
}
