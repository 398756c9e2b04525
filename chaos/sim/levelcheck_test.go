package sim

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// TestStranded: a member that meets what its program does not know is found, and one
// that was removed before is not taken for it.
func TestStranded(t *testing.T) {
	two, three := []raftnode.Member{{ID: 1}, {ID: 2}}, []raftnode.Member{{ID: 1}, {ID: 2}, {ID: 3, Learner: true}}
	c := &levelCheck{}
	wantSound(t, "no stranded node", c.members(20, three))
	c.stranded(3, 17)
	wantSound(t, "members before that entry", c.members(16, three))
	wantSound(t, "one that was removed", c.members(17, two))
	wantBroken(t, "a learner", c.members(17, three))
}

// TestLateRise: the level has to rise soon after all can go along, under one leader.
func TestLateRise(t *testing.T) {
	const second = time.Second
	c := &levelCheck{}
	wantSound(t, "a member is missing", c.late(5*second, 0, 2, false))
	wantSound(t, "all are there", c.late(10*second, 0, 2, true))
	wantSound(t, "in time", c.late(12*second, 0, 2, true))
	wantBroken(t, "late", c.late(12*second+1, 0, 2, true))
	wantSound(t, "another leader", c.late(13*second, 11*second, 2, true))
	wantSound(t, "risen", c.late(20*second, 0, machine.Newest, true))
	wantSound(t, "a member went", c.late(30*second, 0, 2, false))
	wantSound(t, "and came back", c.late(31*second, 0, 2, true))
}

// TestOlderProgramIsRefused: once the level has risen, a node that is stepped back runs
// today's program all the same, since its directory refuses the release.
func TestOlderProgramIsRefused(t *testing.T) {
	w := newQuiet(t, 5)
	w.until(t, "the rise", 20*time.Second, func() bool { return w.witness.machine.Level() == machine.Newest })
	n := w.nodes[1]
	n.stop()
	n.program, n.chosen = old, true
	n.start()
	if n.program != todays || !n.up || w.tally.Situations[directoryRefused] != 1 {
		t.Errorf("it runs %v, up %v", n.program, n.up)
	}
}
