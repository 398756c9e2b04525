package cell

import (
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// upgradingCluster is a cluster whose feature level can rise.
type upgradingCluster struct {
	*cluster
	floors   map[raftnode.NodeID]machine.Level // the minimum levels that were written but not yet reported
	changing bool
}

func newUpgradingCluster(t *testing.T, n int, change func(id raftnode.NodeID, cfg *Config)) *upgradingCluster {
	r := &upgradingCluster{floors: map[raftnode.NodeID]machine.Level{}}
	r.cluster = newCluster(t, n, func(cfg *Config) {
		id := cfg.Self
		cfg.Members = func() ([]raftnode.NodeID, bool) { return r.nodeIDs(), r.changing }
		cfg.RaiseFloor = func(l machine.Level) { r.floors[id] = l }
		if change != nil {
			change(id, cfg)
		}
	})
	return r
}

// advanceTime advances the clock, and reports the written minimum levels as durable on all nodes but the nodes in except.
func (r *upgradingCluster) advanceTime(d time.Duration, except ...raftnode.NodeID) {
	for ; d > 0; d -= 50 * time.Millisecond {
		r.runRound(1, 50*time.Millisecond)
		for id, l := range r.floors {
			if !slices.Contains(except, id) {
				delete(r.floors, id)
				r.cells[id].Floored(l)
			}
		}
	}
}

func (r *upgradingCluster) expectLevel(want machine.Level) {
	r.t.Helper()
	for _, id := range r.nodeIDs() {
		if l := r.cells[id].Machine().Level(); l != want {
			r.t.Fatalf("node %d is at feature level %d, want %d", id, l, want)
		}
	}
}

// TestFeatureLevelRisesWhenAllNodesSupportIt checks that the feature level rises soon after all nodes support it, even in an idle cell,
// and that requests which need the level are accepted from then on.
func TestFeatureLevelRisesWhenAllNodesSupportIt(t *testing.T) {
	r := newUpgradingCluster(t, 3, nil)
	r.electLeader(1)
	a := r.submitOp(2, &machine.Break{Name: "a", Token: 1, Reason: "x", By: "root"}) // the By field is dropped at the old level
	r.runRound(1, 0)
	expectOutcome(t, a, "code 15")
	campaign := func(q byte) *machine.Campaign {
		return &machine.Campaign{Request: machine.Request{Session: 1, Sequence: 1}, Name: "e", Delay: 1000}
	}
	expectOutcome(t, r.submitOp(2, campaign(1)), "code 28")
	r.advanceTime(500 * time.Millisecond)
	r.expectLevel(machine.Newest)
	if r.cells[1].Machine().Life() == 0 || r.cells[1].Machine().Store().Hash() != r.cells[3].Machine().Store().Hash() {
		t.Errorf("after the upgrade, the cell's ID is %d and nodes 1 and 3 have the state hashes %x and %x, want ID > 0 and equal hashes",
			r.cells[1].Machine().Life(), r.cells[1].Machine().Store().Hash(), r.cells[3].Machine().Store().Hash())
	}
	s := r.submitOp(3, openSession(1, 1000))
	r.runRound(1, 0)
	expectOutcome(t, s, "ok")
	c := r.submitOp(2, campaign(1))
	r.runRound(1, 0)
	expectOutcome(t, c, "ok")
}

// TestFeatureLevelDoesNotRiseWhileAnyNodeIsNotReady checks that the feature level does not rise while any node does not support it, has not
// reported, or has not persisted its floor (its minimum level), nor during a membership change.
func TestFeatureLevelDoesNotRiseWhileAnyNodeIsNotReady(t *testing.T) {
	for name, c := range map[string]struct {
		change func(id raftnode.NodeID, cfg *Config)
		except raftnode.NodeID
		during func(r *upgradingCluster)
	}{
		"a node of the first release": {change: func(id raftnode.NodeID, cfg *Config) {
			if id == 3 {
				cfg.Members = nil
			}
		}},
		"a node with a maximum level": {change: func(id raftnode.NodeID, cfg *Config) {
			if id == 2 {
				cfg.MaxLevel = machine.Released
			}
		}},
		"a follower's floor is not on disk": {except: 3},
		"the leader's floor is not on disk": {except: 1},
		"an unreachable node":               {during: func(r *upgradingCluster) { r.cells[2].sendFails = true }},
		"a membership change":               {during: func(r *upgradingCluster) { r.changing = true }},
	} {
		t.Run(name, func(t *testing.T) {
			r := newUpgradingCluster(t, 3, c.change)
			if c.during != nil {
				c.during(r)
			}
			r.electLeader(1)
			r.advanceTime(5*time.Second, c.except)
			r.expectLevel(machine.Released)
		})
	}
}

// TestFeatureLevelRisesToTheHighestThatAllNodesSupport checks that a cell rises to the highest level that all members accept, and no
// further.
func TestFeatureLevelRisesToTheHighestThatAllNodesSupport(t *testing.T) {
	r := newUpgradingCluster(t, 3, func(id raftnode.NodeID, cfg *Config) {
		if id == 2 {
			cfg.MaxLevel = 4
		}
	})
	r.electLeader(1)
	r.advanceTime(5 * time.Second)
	r.expectLevel(4)
	for _, id := range r.nodeIDs() {
		if own, _ := r.cells[id].Levels(); own.Floor != 4 {
			t.Errorf("node %d has persisted the minimum feature level %d, want 4", id, own.Floor)
		}
	}
}

// TestCellFeatureLevelIsCappedByTheClusterFeatureLevel checks that neither the level of a cell nor a floor rises above the level of the
// cluster.
func TestCellFeatureLevelIsCappedByTheClusterFeatureLevel(t *testing.T) {
	clusterLevel := machine.Level(4)
	r := newUpgradingCluster(t, 3, func(_ raftnode.NodeID, cfg *Config) {
		cfg.ClusterLevel = func() machine.Level { return clusterLevel }
	})
	r.electLeader(1)
	r.advanceTime(5 * time.Second)
	r.expectLevel(4)
	for _, id := range r.nodeIDs() {
		if own, _ := r.cells[id].Levels(); own.Floor != 4 {
			t.Errorf("node %d has persisted the minimum feature level %d, want 4", id, own.Floor)
		}
	}
	clusterLevel = machine.Newest
	r.advanceTime(time.Second)
	r.expectLevel(machine.Newest)
}

// TestFeatureLevelUpgradeIsRetriedAfterLeaderLoss checks that a level change starts over under a new leader if the leader that proposed
// it was lost.
func TestFeatureLevelUpgradeIsRetriedAfterLeaderLoss(t *testing.T) {
	r := newUpgradingCluster(t, 3, nil)
	r.electLeader(1)
	for range 100 {
		r.now += 50 * time.Millisecond
		for _, id := range r.nodeIDs() {
			r.cells[id].Tick(r.now)
			r.deliverMessages(id, 1)
		}
		for id, l := range r.floors {
			delete(r.floors, id)
			r.cells[id].Floored(l)
		}
		if p := r.takeProposals(1); p != nil && machine.Level(p[0][0]) == machine.Newest {
			r.loseLeader()
			r.expectLevel(machine.Released)
			r.electLeader(1)
			r.advanceTime(500 * time.Millisecond)
			r.expectLevel(machine.Newest)
			return
		}
	}
	t.Fatal("the leader did not propose the newest feature level within 5 s")
}

// TestFeatureLevelUpgradeWaitsForPendingMembershipChange checks that a level change waits for a member that is added when everything is
// ready for the new level, even at the moment of the proposal.
func TestFeatureLevelUpgradeWaitsForPendingMembershipChange(t *testing.T) {
	r := newUpgradingCluster(t, 3, nil)
	r.electLeader(1)
	r.advanceTime(400*time.Millisecond, 3)
	for _, l := range r.floors {
		r.cells[3].Floored(l)
	}
	r.now += 50 * time.Millisecond
	r.cells[1].Tick(r.now)
	r.deliverMessages(3, 1) // the last node reports its floor
	r.changing = true
	if p := r.takeProposals(1); p != nil {
		t.Fatalf("the leader proposed an entry of feature level %d while a member was being added, want no proposal", p[0][0])
	}
	if l := r.cells[1].Level(); l != machine.Released {
		t.Errorf("during the membership change, the feature level required of a joining node is %d, want %d", l, machine.Released)
	}
	r.changing = false
	if p := r.takeProposals(1); p == nil || machine.Level(p[0][0]) != machine.Newest {
		t.Fatalf("after the membership change the leader proposed %v, want an entry whose first byte is feature level %d",
			p, machine.Newest)
	}
	if l := r.cells[1].Level(); l != machine.Newest {
		t.Errorf("while the upgrade entry is uncommitted, the feature level required of a joining node is %d, want %d", l, machine.Newest)
	}
}
