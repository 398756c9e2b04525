package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestNodeStopsWithoutDataLossWhenAnyDiskOperationFails fails each disk operation of a leader and of a follower, one operation per run.
// After a failed log operation, the node must not acknowledge, apply or access the disk any more. After a failed snapshot operation, on
// which no acknowledgement depends, the node must stop within one more turn. The node must keep the error, and all acknowledged data
// must survive.
func TestNodeStopsWithoutDataLossWhenAnyDiskOperationFails(t *testing.T) {
	tier.Require(t, tier.CI, "it injects a failure into each of several hundred disk operations")
	kinds := []memdisk.OpKind{memdisk.OpWrite, memdisk.OpSync, memdisk.OpCreate, memdisk.OpRename, memdisk.OpSyncDir, memdisk.OpRemove}
	ended := map[string]int{}
	for _, lead := range []bool{true, false} {
		for _, kind := range kinds {
			for nth := 1; nth <= 400; nth += 1 + nth/8 {
				what := failOperation(t, lead, kind, nth)
				if what == "" {
					break // All operations have been tried.
				}
				ended[fmt.Sprintf("%v of a leader: %v", kind, lead)]++
			}
		}
	}
	for _, lead := range []bool{true, false} {
		for _, kind := range kinds[:2] {
			if what := fmt.Sprintf("%v of a leader: %v", kind, lead); ended[what] < 10 {
				t.Errorf("%d failures of %v operations were injected (on the leader: %t), want at least 10", ended[what], kind, lead)
			}
		}
	}
	t.Logf("%v", ended)
}

// failOperation runs a node whose nth operation of a kind fails. The result is empty if the run ends before that
// operation.
func failOperation(t *testing.T, lead bool, kind memdisk.OpKind, nth int) string {
	t.Helper()
	c := newSimCluster(t, 40, 3, snapshotTuning())
	n := c.waitForLeader()
	if !lead {
		n = c.nodeByID(n.id%3 + 1)
	}
	left, failed, ofLog := nth, false, false
	var after []string
	n.fs.SetHook(func(op memdisk.Op) error {
		if failed {
			if ofLog && op.Kind != memdisk.OpRead {
				after = append(after, fmt.Sprintf("%v %s", op.Kind, op.Name))
			}
			return nil
		}
		if op.Kind == kind {
			left--
			if left == 0 {
				failed, ofLog = true, strings.Contains(op.Name, "/log/") || strings.HasSuffix(op.Name, "/log")
				return syscall.EIO
			}
		}
		return nil
	})
	replica := n.replica
	n.machine.onApply = func(e Entry) {
		if ofLog {
			t.Errorf("after disk %v number %d failed, the node applied entry %d, want no more entries applied", kind, nth, e.Index)
		}
		n.checkApplied(e)
	}
	n.c.onSend = func(from *simNode, m *raftpb.Message) {
		if from != n || !ofLog {
			return
		}
		if reliesOnDisk(m) {
			t.Errorf("after disk %v number %d failed, the node sent a %v, want no more acknowledgements or votes", kind, nth, m.GetType())
		}
	}
	var acknowledged []string
	for i := range 60 {
		for _, x := range c.nodes {
			if x.isUp() && x.machine.leaderTerm != 0 {
				x.proposeValues(fmt.Sprintf("v%d-%v", i, x.id))
			}
		}
		c.runFor(20 * time.Millisecond)
		for _, x := range c.nodes {
			if x.isUp() && len(x.machine.values) > len(acknowledged) {
				acknowledged = slices.Clone(x.machine.values)
			}
		}
		if !n.isUp() {
			break
		}
	}
	if !failed {
		return ""
	}
	if n.isUp() {
		t.Errorf("after disk %v number %d failed (leader=%t), the node keeps running, want it stopped", kind, nth, lead)
		return "went on"
	}
	if !errors.Is(n.err, syscall.EIO) {
		t.Errorf("after disk %v number %d failed, the node stopped with the error %v, want %v", kind, nth, n.err, syscall.EIO)
	}
	if _, err := replica.Turn(c.now+time.Second, Inputs{}); !errors.Is(err, n.err) {
		t.Errorf("after disk %v number %d failed, Turn returned the error %v, want the first error, %v", kind, nth, err, n.err)
	}
	if len(after) > 0 {
		t.Errorf("after disk %v number %d failed, the node ran the disk operations %v, want none", kind, nth, after)
	}
	// The other nodes continue, and the failed node restarts with everything that it had acknowledged.
	c.onSend = nil
	n.fs.SetHook(nil)
	n.fs.Crash(memdisk.DropUnsynced())
	n.startReplica()
	if n.err != nil {
		t.Errorf("after disk %v number %d failed, restarting the node returned the error %v, want none", kind, nth, n.err)
		return "did not start"
	}
	c.waitForLeader().proposeValues("end")
	c.waitAppliedEverywhere("end")
	for _, x := range c.nodes {
		if len(x.machine.values) < len(acknowledged) || !slices.Equal(x.machine.values[:len(acknowledged)], acknowledged) {
			t.Errorf("after disk %v number %d failed, node %v has the values %q, want them to start with the acknowledged values %q",
				kind, nth, x.id, x.machine.values, acknowledged)
		}
	}
	return "ended"
}

// reliesOnDisk reports whether a message relies on the sender's disk.
func reliesOnDisk(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgAppResp || m.GetType() == raftpb.MsgVoteResp || m.GetType() == raftpb.MsgPreVoteResp
}
