package sim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"

	"github.com/conch-lock/conch/raftnode/wal"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// corruptNode kills a node and corrupts its data while the node is down. At most a minority of the voters is ever corrupted, because
// data that a majority has lost cannot be recovered.
func (w *world) corruptNode(kind Fault, rng *rand.Rand, n *node) {
	if !w.operator.canLoseData(n) {
		return
	}
	n.crash("to be damaged")
	if kind == faultLoseDisk {
		if !n.hasHadData {
			return
		}
		w.logf("the disk of node %v is lost", n.id)
		n.fs = memdisk.New()
		n.fs.SetHook(n.beforeFileOp)
		w.cover(damaged)
		n.corruptedSinceStart, n.mayHoldCorruption = true, true
		return
	}
	before, err := readLog(n.fs)
	if err != nil {
		w.fail(Damage, "node %v: its log does not open after a crash: %v", n.id, err)
		return
	}
	ways := 4
	if w.settings.work&Corruption != 0 {
		ways = 8
	}
	for range 1 + rng.IntN(3) {
		what := n.drive.corruptFile(rng, ways)
		if what == "" {
			continue
		}
		w.logf("node %v: %s", n.id, what)
		w.cover(damaged)
		n.corruptedSinceStart, n.mayHoldCorruption = true, true
	}
	after, err := readLog(n.fs)
	if err == nil && !after.New { // a replica that has begun refuses a log that is gone
		w.check(Damage, checkNoSilentLoss(before, after))
	}
}

// corruptWithBareQuorum stops all nodes and corrupts one node. It restarts only a bare quorum that includes that node, so that the
// remaining nodes cannot repair the loss.
func (w *world) corruptWithBareQuorum(rng *rand.Rand, n *node) {
	if !w.operator.canLoseData(n) {
		return
	}
	w.crashOthersToBareQuorum(rng, n, "with a node that is damaged")
	w.corruptNode(faultDamage, rng, n)
	if n.corruptedSinceStart {
		w.cover(damagedAlone)
	}
	for _, v := range w.knownVoters() {
		v.earlier = v.fs.Clone()
	}
}

// logIdentity is the identity in the log of the simulated group.
func logIdentity() uint64 {
	h := fnv.New64a()
	fmt.Fprintf(h, "%x/%x", uint64(clusterID), uint64(groupID))
	return h.Sum64()
}

// logContents is the contents of a log with the data of its entries.
type logContents struct {
	wal.Contents
	Entries []wal.Entry
}

// readLog reads a copy of a node's log.
func readLog(fs *memdisk.Disk) (logContents, error) {
	copied := fs.Clone()
	l, c, err := wal.Open(copied, logDir, wal.Options{SegmentBytes: wal.MinSegment, Identity: logIdentity()})
	if err != nil {
		return logContents{}, err
	}
	entries, err := l.Read(c.Entries)
	return logContents{c, entries}, errors.Join(err, l.Close())
}

// checkNoSilentLoss returns an error if a log that opened successfully after corruption has lost data.
func checkNoSilentLoss(before, after logContents) error {
	switch {
	case string(before.State) != string(after.State):
		return errors.New("damage changed the hard state, without an error")
	case before.Base != after.Base || before.BaseTerm != after.BaseTerm:
		return errors.New("damage changed the mark of the snapshot, without an error")
	case !slices.EqualFunc(uncompactedEntries(before), uncompactedEntries(after), func(a, b wal.Entry) bool {
		return a.Index == b.Index && a.Term == b.Term && a.Type == b.Type && string(a.Data) == string(b.Data)
	}):
		return fmt.Errorf("damage changed the log of %d entries into one of %d, without an error", len(before.Entries), len(after.Entries))
	}
	return nil
}

// uncompactedEntries returns the entries that no snapshot replaces.
func uncompactedEntries(c logContents) []wal.Entry {
	i := 0
	for i < len(c.Entries) && c.Entries[i].Index <= c.Base {
		i++
	}
	return c.Entries[i:]
}

// lastFrame returns the offset of the last frame with content. Corruption before that offset must be detected. Later frames only
// confirm that the earlier frames are durable.
func lastFrame(segment []byte) int64 {
	const header, align = 32, 8
	if len(segment) < header {
		return 0 // earlier damage cut it
	}
	magic := binary.LittleEndian.Uint32(segment)
	last, sealed := int64(0), false
	for at := int64(0); at+header <= int64(len(segment)); {
		if binary.LittleEndian.Uint32(segment[at:]) != magic {
			break
		}
		length := int64(binary.LittleEndian.Uint32(segment[at+4:]))
		durable := int64(binary.LittleEndian.Uint64(segment[at+24:]))
		if length == 0 && durable == at {
			sealed = true // the frame before it is proven
		} else {
			last, sealed = at, false
		}
		at += header + (length+align-1)/align*align
		if sealed {
			last = at - header
		}
	}
	return last
}
