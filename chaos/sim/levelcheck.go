package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// levelCheck checks that the level of a cell rises when it can, and strands no node.
type levelCheck struct {
	strands []strand
	ready   time.Duration // since when all members have been able to go along; 0: one is not
}

// strand is a node that met an entry, or a state at it, that its program does not know.
type strand struct {
	node raftnode.NodeID
	at   uint64
}

func (c *levelCheck) stranded(n raftnode.NodeID, at uint64) {
	c.strands = append(c.strands, strand{n, at})
}

// members returns an error if a stranded node is a member after that entry. A removed node may
// still receive entries that follow its removal.
func (c *levelCheck) members(applied uint64, members []raftnode.Member) error {
	for _, s := range c.strands {
		if applied >= s.at && slices.ContainsFunc(members, func(m raftnode.Member) bool { return m.ID == s.node }) {
			return fmt.Errorf("node %v runs the release, is a member, and does not know what is at entry %d", s.node, s.at)
		}
	}
	return nil
}

// riseWithin is how long the level takes to rise at the most, once all members run
// under one leader and nothing goes wrong.
const riseWithin = 2 * time.Second

// late returns an error if a cell stays below the highest level for too long. led is when its newest leader began to lead,
// and ready reports whether all members run.
func (c *levelCheck) late(now, led time.Duration, l machine.Level, ready bool) error {
	switch {
	case !ready || l >= machine.Newest:
		c.ready = 0
	case c.ready == 0:
		c.ready = now
	case now-max(c.ready, led) > riseWithin:
		return fmt.Errorf("the cell is at level %d %v after all members were able to go along with level %d", l, now-max(c.ready, led), machine.Newest)
	}
	return nil
}

// watchLevel checks every 50 ms whether the level of a healed cell rises.
func (w *world) watchLevel() {
	ready := false
	if l := w.leader(); l != nil {
		members, changing := l.members()
		ready = !changing && !slices.ContainsFunc(members, func(id raftnode.NodeID) bool {
			n := w.node(id)
			if !n.up {
				return true
			}
			index, _ := n.cell.Applied()
			return index == 0 // it still waits for the state, and does not know the members
		})
	}
	w.check(Levels, w.witness.levels.late(w.now, w.witness.stable, w.witness.machine.Level(), ready))
	w.after(50*time.Millisecond, w.watchLevel)
}
