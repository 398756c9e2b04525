package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// levelCheck checks that the cell's feature level rises when all members support the new level, and never earlier.
type levelCheck struct {
	incompatible []incompatibleNode
	ready        time.Duration // since when all members have supported the newest level; 0 if they do not
}

// incompatibleNode is a node that met an entry or state that its version does not support.
type incompatibleNode struct {
	node raftnode.NodeID
	at   uint64
}

func (c *levelCheck) recordIncompatible(n raftnode.NodeID, at uint64) {
	c.incompatible = append(c.incompatible, incompatibleNode{n, at})
}

// checkMembers returns an error if an incompatible node is still a member after the entry that it does not support. A removed node
// may still receive entries that follow its removal.
func (c *levelCheck) checkMembers(applied uint64, members []raftnode.Member) error {
	for _, s := range c.incompatible {
		if applied >= s.at && slices.ContainsFunc(members, func(m raftnode.Member) bool { return m.ID == s.node }) {
			return fmt.Errorf("node %v runs the release, is a member, and does not know what is at entry %d", s.node, s.at)
		}
	}
	return nil
}

// maxLevelRiseTime is how long the level may take to rise once all members run under one leader without faults.
const maxLevelRiseTime = 2 * time.Second

// checkRiseTime returns an error if a cell stays below the highest level for too long. led is when the newest leader was elected,
// and ready reports whether all members are running.
func (c *levelCheck) checkRiseTime(now, led time.Duration, l machine.Level, ready bool) error {
	switch {
	case !ready || l >= machine.Newest:
		c.ready = 0
	case c.ready == 0:
		c.ready = now
	case now-max(c.ready, led) > maxLevelRiseTime:
		return fmt.Errorf("the cell is at level %d %v after all members were able to go along with level %d",
			l, now-max(c.ready, led), machine.Newest)
	}
	return nil
}

// watchLevel checks every 50 ms whether the level of a healed cell rises.
func (w *world) watchLevel() {
	ready := false
	if l := w.currentLeader(); l != nil {
		members, changing := l.currentMembers()
		ready = !changing && !slices.ContainsFunc(members, func(id raftnode.NodeID) bool {
			n := w.nodeByID(id)
			if !n.up {
				return true
			}
			index, _ := n.cell.Applied()
			return index == 0 // it still waits for the state, and does not know the members
		})
	}
	w.check(Levels, w.witness.levels.checkRiseTime(w.now, w.witness.stable, w.witness.machine.Level(), ready))
	w.after(50*time.Millisecond, w.watchLevel)
}
