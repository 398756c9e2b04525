package sim

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// TestCheckerDetectsMemberWhoseBinaryCannotApplyLogEntry checks that the checker detects a member that reaches a log entry that its binary
// does not support, but ignores a node that was removed before that entry.
func TestCheckerDetectsMemberWhoseBinaryCannotApplyLogEntry(t *testing.T) {
	two, three := []raftnode.Member{{ID: 1}, {ID: 2}}, []raftnode.Member{{ID: 1}, {ID: 2}, {ID: 3, Learner: true}}
	c := &levelCheck{}
	wantNoViolation(t, "no incompatible node", c.checkMembers(20, three))
	c.recordIncompatible(3, 17)
	wantNoViolation(t, "members before that entry", c.checkMembers(16, three))
	wantNoViolation(t, "an incompatible node that was removed", c.checkMembers(17, two))
	wantViolation(t, "an incompatible learner", c.checkMembers(17, three))
}

// TestCheckerDetectsFeatureLevelThatIsRaisedTooLate checks that the feature level must rise soon after all members support it, as long as
// the leader stays the same.
func TestCheckerDetectsFeatureLevelThatIsRaisedTooLate(t *testing.T) {
	const second = time.Second
	c := &levelCheck{}
	wantNoViolation(t, "a member is missing", c.checkRiseTime(5*second, 0, 2, false))
	wantNoViolation(t, "all members support the level", c.checkRiseTime(10*second, 0, 2, true))
	wantNoViolation(t, "a feature level rise that is not overdue yet", c.checkRiseTime(12*second, 0, 2, true))
	wantViolation(t, "an overdue feature level rise", c.checkRiseTime(12*second+1, 0, 2, true))
	wantNoViolation(t, "another leader", c.checkRiseTime(13*second, 11*second, 2, true))
	wantNoViolation(t, "the level has risen", c.checkRiseTime(20*second, 0, machine.Newest, true))
	wantNoViolation(t, "a member left", c.checkRiseTime(30*second, 0, 2, false))
	wantNoViolation(t, "the member returned", c.checkRiseTime(31*second, 0, 2, true))
}

// TestDataDirectoryRejectsDowngradeAfterFeatureLevelRise downgrades a node after the feature level has risen. The node must run the current
// version anyway, because its data directory rejects the released version.
func TestDataDirectoryRejectsDowngradeAfterFeatureLevelRise(t *testing.T) {
	w := newQuiet(t, 5)
	w.until(t, "the newest feature level", 20*time.Second, func() bool { return w.witness.machine.Level() == machine.Newest })
	n := w.nodes[1]
	if err := n.host.RaiseFloor(int(machine.Newest)); err != nil {
		t.Fatal(err)
	}
	n.stop()
	w.settings.release = machine.Newest - 1
	n.version, n.chosen = releasedVersion, true
	n.start()
	if n.version != currentVersion {
		t.Errorf("after the downgrade the node runs version %v, want the current version %v", n.version, currentVersion)
	}
	if !n.up {
		t.Error("the node is down after the downgrade, want it up")
	}
	if got := w.tally.Situations[directoryRefused]; got != 1 {
		t.Errorf("the data directory rejected the released version %d times, want once", got)
	}
}
