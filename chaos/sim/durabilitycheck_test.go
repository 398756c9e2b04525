package sim

import (
	"testing"

	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/wal"
)

func TestDurabilityCheckCountsOnlySyncedCopiesOfSameEntry(t *testing.T) {
	w := &world{}
	check := durabilityCheck{quorums: []*quorums{{voters: []raftnode.NodeID{1, 2, 3}}}}
	addNode := func(term uint64, sync bool) *wal.Log {
		n := &node{id: raftnode.NodeID(len(w.nodes) + 1), drive: newDrive()}
		w.nodes = append(w.nodes, n)
		if err := n.fs.MkdirAll(logDir); err != nil {
			t.Fatal(err)
		}
		log, _, err := wal.Open(n.fs, logDir, wal.Options{SegmentBytes: wal.MinSegment, Identity: logIdentity()})
		if err == nil {
			err = log.Append(wal.Batch{Entries: []wal.Entry{{Index: 1, Term: term}}, Sync: sync})
		}
		if err != nil {
			t.Fatal(err)
		}
		return log
	}
	addNode(2, true)
	addNode(1, true)
	unsynced := addNode(2, false)
	entry := raftnode.Entry{Index: 1, Term: 2}
	wantViolation(t, "one synced copy, another term and an unsynced copy", check.checkQuorumHas(w, entry))
	if err := unsynced.Close(); err != nil {
		t.Fatal(err)
	}
	wantNoViolation(t, "two synced copies", check.checkQuorumHas(w, entry))
}
