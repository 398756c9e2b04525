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
	wantNoViolation(t, "no stranded node", c.checkMembers(20, three))
	c.recordIncompatible(3, 17)
	wantNoViolation(t, "members before that entry", c.checkMembers(16, three))
	wantNoViolation(t, "one that was removed", c.checkMembers(17, two))
	wantViolation(t, "a learner", c.checkMembers(17, three))
}

// TestLateRise: the level has to rise soon after all can go along, under one leader.
func TestLateRise(t *testing.T) {
	const second = time.Second
	c := &levelCheck{}
	wantNoViolation(t, "a member is missing", c.checkRiseTime(5*second, 0, 2, false))
	wantNoViolation(t, "all are there", c.checkRiseTime(10*second, 0, 2, true))
	wantNoViolation(t, "in time", c.checkRiseTime(12*second, 0, 2, true))
	wantViolation(t, "late", c.checkRiseTime(12*second+1, 0, 2, true))
	wantNoViolation(t, "another leader", c.checkRiseTime(13*second, 11*second, 2, true))
	wantNoViolation(t, "risen", c.checkRiseTime(20*second, 0, machine.Newest, true))
	wantNoViolation(t, "a member went", c.checkRiseTime(30*second, 0, 2, false))
	wantNoViolation(t, "and came back", c.checkRiseTime(31*second, 0, 2, true))
}

// TestOlderProgramIsRefused: once the level has risen, a node that is stepped back runs
// today's program all the same, since its directory refuses the release.
func TestOlderProgramIsRefused(t *testing.T) {
	w := newQuiet(t, 5)
	w.until(t, "the rise", 20*time.Second, func() bool { return w.witness.machine.Level() == machine.Newest })
	n := w.nodes[1]
	n.stop()
	n.version, n.chosen = releasedVersion, true
	n.start()
	if n.version != currentVersion || !n.up || w.tally.Situations[directoryRefused] != 1 {
		t.Errorf("it runs %v, up %v", n.version, n.up)
	}
}
