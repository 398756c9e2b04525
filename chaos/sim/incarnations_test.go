package sim

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestSimulationsWithRejoiningNodesViolateNoInvariant has nodes leave a cell and rejoin it, while messages from their earlier incarnations
// still arrive.
func TestSimulationsWithRejoiningNodesViolateNoInvariant(t *testing.T) {
	tier.Require(t, tier.CI, "simulates more seeds of one workload")
	var all Tally
	for s := *from; s < *from+max(3, uint64(*seeds)/8); s++ {
		r, err := Run(Config{Seed: s, Work: Incarnations})
		if err != nil {
			t.Fatal(err)
		}
		all.Add(&r.Tally)
	}
	for _, s := range []coverage.Situation{cameBack, earlierIncarnationHeard} {
		t.Logf("%v: %d times", s, all.Situations[s])
		if all.Situations[s] == 0 {
			t.Errorf("no seed reached the situation %q, want at least one", s)
		}
	}
}

// TestCheckerDetectsLeaderWithStaleProgressOfRejoinedNode checks that the checker detects a leader that mistakes the progress of a
// node's earlier incarnation for the progress of the next incarnation.
func TestCheckerDetectsLeaderWithStaleProgressOfRejoinedNode(t *testing.T) {
	w := newQuietWith(t, Config{Seed: 1, Work: Incarnations | Exclusive})
	w.until(t, "a leader", 10*time.Second, func() bool { return w.currentLeader() != nil })
	old := w.nodes[0]
	w.operator.goals = []membershipGoal{{add: true, remove: old}}
	w.until(t, "the node to leave", 30*time.Second, func() bool { return old.retired && w.currentLeader() != nil })
	for old.next == nil {
		w.operator.newJoiningNode().start()
	}
	leader := w.currentLeader().replica.Status()
	leader.Followers = []raftnode.FollowerStatus{{Node: old.next.id}}
	if err := w.checkFollowerProgress(leader); err != nil {
		t.Fatalf("the checker found a violation for a rejoined follower without progress, want none: %v", err)
	}
	if !raftnode.SameNode(old.id, old.next.id) || old.id == old.next.id {
		t.Fatalf("node %v rejoined as %v, want a new incarnation of the same node", old.id, old.next.id)
	}
	leader.Followers[0].Match = leader.Last
	if w.checkFollowerProgress(leader) == nil {
		t.Error("the checker found no violation for a leader that credits a follower without a log with all entries, want one")
	}
}
