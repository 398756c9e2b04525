package raftnode

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// TestSmallEntriesCommitOnFullDiskWhileLargeEntriesWait fills disks at several ages of the log, and then proposes far more than the
// reserve. Small entries must still commit, and the large entries must follow once there is space.
func TestSmallEntriesCommitOnFullDiskWhileLargeEntriesWait(t *testing.T) {
	const writes = 12
	large := func() []byte { return make([]byte, 1500<<10) }
	for _, x := range []struct {
		age  int // the number of large entries that are written before the disks are filled
		full string
	}{{0, "followers"}, {0, "all"}, {3, "one follower, the other is down"}, {5, "followers"}} {
		t.Run(fmt.Sprint(x.age, " ", x.full), func(t *testing.T) {
			c := newSimCluster(t, 62, 3, Tuning{MaxProposal: 2 << 20})
			l := c.waitForLeader()
			l.machine.paced = true
			f, third := c.nodeByID(l.id%3+1), c.nodeByID((l.id+1)%3+1)
			for _, n := range c.nodes {
				n.machine.onApply = nil         // Comparing large entries is slow.
				n.replica.snapshots.files = nil // Snapshots are slow too, and no snapshot is due without a previous snapshot.
			}
			proposeLarge := func(n int) {
				for range n {
					l.machine.queue = append(l.machine.queue, large())
				}
				c.runFor(2 * time.Second)
			}
			proposeLarge(x.age)
			f.fs.SetFreeSpace(0)
			third.fs.SetFreeSpace(0)
			switch x.full {
			case "all":
				l.fs.SetFreeSpace(0)
			case "one follower, the other is down":
				third.crashNode(memdisk.DropUnsynced(), true)
			}
			proposeLarge(writes)
			if !f.replica.Status().Log.NoSpace || len(l.machine.queue) == 0 {
				t.Errorf("the follower has Log.NoSpace=%t and the leader has %d large entries queued, want true and at least 1",
					f.replica.Status().Log.NoSpace, len(l.machine.queue))
			}
			commit := func(v string) {
				l.proposeValues(v)
				c.runUntil("the commit of "+v, time.Second, func() bool { return slices.Contains(l.machine.values, v) })
			}
			for _, v := range numberedValues("keep-alive ", 100) {
				commit(v)
			}
			for _, n := range c.nodes {
				n.fs.SetFreeSpace(-1)
			}
			l.machine.queue = l.machine.queue[:1]
			c.runFor(3 * diskFullCheckInterval)
			commit("last keep-alive")
			c.runUntil("the large entry", 5*time.Second, func() bool { return len(l.machine.queue)+len(l.machine.proposed) == 0 })
		})
	}
}
