package webui

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/testkit/cost"
)

func TestCatalogPinsNoBlockOfTheStore(t *testing.T) {
	s := newPageHarness(t)
	s.applyOps(acquireOp(1, 1, "scanned"))
	s.nextFrame(Request{View: "locks"})
	put := &store.PutOp{Key: locks.EtcdLockKey("changed", 2), Value: []byte("value"), Session: 2}
	s.applyOps(&machine.Txn{Txn: store.Txn{Success: []store.Op{{Put: put}}}})
	s.nextFrame(Request{View: "locks"})
	if native, byKeys := s.catalog.locks.Len(), s.catalog.keyLocks.Len(); native != 1 || byKeys != 1 {
		t.Fatalf("the catalog has %d locks and %d key locks, want 1 of each", native, byKeys)
	}
	s.applyOps() // releases the events of the last entry
	cost.NoSharedStrings(t, s.catalog, s.m.Store())
}
