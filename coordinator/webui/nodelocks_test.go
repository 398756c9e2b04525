package webui

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

func TestLocksViewShowsZooKeeperLocks(t *testing.T) {
	s := newPageHarness(t)
	for _, p := range []store.PutOp{
		{Key: "zk/jobs//b-lock-", Value: []byte("node\ntwo"), Session: 2}, {Key: "zk/jobs//a-lock-", Session: 1},
	} {
		p.Counter, p.Numbered = "zk/jobs//", true
		s.applyOps(&machine.Txn{Txn: store.Txn{Success: []store.Op{{Put: &p}}}})
	}
	want := keyLockRow{Name: "zk/jobs/", Session: 2, Value: "two", Waiting: 1}
	if rows := s.nextFrame(Request{View: "locks"}).tables[KeyLocks].rows; len(rows) != 1 || rows[0] != want {
		t.Errorf("the key-based locks are %+v, want only %+v", rows, want)
	}
}
