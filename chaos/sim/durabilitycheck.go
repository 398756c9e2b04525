package sim

import (
	"fmt"

	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/wal"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// durabilityCheck checks that an entry is synced on a quorum before any node applies it, and thus before any client gets its result.
// It reads what a power cut would leave of each disk.
type durabilityCheck struct {
	// quorums has the newest applied membership and its predecessor. A leader commits with the membership that it has applied, so
	// an entry that follows a change may have been committed with the predecessor.
	quorums   []*quorums
	quorumsAt uint64 // the applied index at which quorums was recorded
	batches   uint64 // the batches of new entries so far
}

// durabilitySampleOneIn means that one in this many batches is checked although the node that applies it has synced it. Reading the
// disks for every batch would double the time of a run.
const durabilitySampleOneIn = 16

// isDue reports whether a new batch that ends with the given entry is to be checked.
func (c *durabilityCheck) isDue(n *node, last raftnode.Entry) bool {
	c.batches++
	return c.batches%durabilitySampleOneIn == 0 || n.replica.Status().Synced < last.Index
}

// checkQuorumHas returns an error unless a quorum has synced an entry. The same logs then have all earlier entries too.
func (c *durabilityCheck) checkQuorumHas(w *world, e raftnode.Entry) error {
	synced := map[raftnode.NodeID]bool{}
	for _, n := range w.nodes {
		synced[n.id] = n.hasSynced(e.Index, e.Term)
		for _, q := range c.quorums {
			if q.isQuorum(func(id raftnode.NodeID) bool { return synced[id] }) {
				return nil
			}
		}
	}
	return fmt.Errorf("entry %d of term %d is applied, and no quorum of %+v has synced it: %v", e.Index, e.Term, *c.quorums[0], synced)
}

// recordQuorums is called for each membership change of a batch that a node has applied, even if the node crashes between two changes.
// The last call has the membership as of the batch's end.
func (c *durabilityCheck) recordQuorums(n *node, next *quorums) {
	if index, _ := n.cell.Applied(); n.quorums != nil && index >= c.quorumsAt && index == n.replica.Status().Applied {
		c.quorums, c.quorumsAt = []*quorums{next, n.quorums}, index
	}
}

// checkMembershipSynced returns an error if a node applies a membership change that its own disk lacks.
func checkMembershipSynced(n *node) error {
	if index, term := n.cell.Applied(); !n.hasSynced(index, term) {
		return fmt.Errorf("node %v applies a membership change before it has synced entry %d", n.id, index)
	}
	return nil
}

// hasSynced reports whether an entry would survive a power cut. A disk that a fault has damaged may have had the entry, and counts too.
func (d *drive) hasSynced(index, term uint64) bool {
	if d.mayHoldCorruption {
		return true
	}
	survivor := d.fs.Clone()
	survivor.Crash(memdisk.DropUnsynced())
	survivor.SetFreeSpace(-1)
	log, found, err := wal.Open(survivor, logDir, wal.Options{
		SegmentBytes: wal.MinSegment, Identity: logIdentity(), Background: func(func()) {},
	})
	if err != nil {
		return false
	}
	defer log.Close()
	if index <= found.Base {
		return true
	}
	for _, e := range found.Entries {
		if e.Index == index {
			return e.Term == term
		}
	}
	return false
}
