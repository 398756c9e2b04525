package cell

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// newClusterAtLevel returns a cluster whose last entry has a feature level that this binary only replays.
func newClusterAtLevel(t *testing.T, level machine.Level) *cluster {
	c := newEmptyCluster(t, 3, nil)
	c.commitEntries((&machine.Header{Level: level, Millis: 1}).Append(nil))
	return c
}

// TestLeaderRaisesOldCellWithItsFirstEntry checks that the leader needs no request and no level report for that entry.
func TestLeaderRaisesOldCellWithItsFirstEntry(t *testing.T) {
	for level := machine.Oldest; level < machine.Writable; level++ {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			c := newClusterAtLevel(t, level)
			c.electLeader(1)
			if p := c.takeProposals(1); len(p) != 1 || machine.Level(p[0][0]) != machine.Writable {
				t.Fatalf("the leader proposed %v, want one entry of feature level %d", p, machine.Writable)
			}
			c.loseLeader() // The entry is lost.
			c.electLeader(2)
			c.runRound(2, 0)
			for _, id := range c.nodeIDs() {
				if got := c.cells[id].Machine().Level(); got != machine.Writable {
					t.Errorf("node %d is at feature level %d, want %d", id, got, machine.Writable)
				}
			}
		})
	}
}

// TestNewClusterBeginsAtHighestAllowedLevel checks that the first entry waits for no reports, and starts the counters.
func TestNewClusterBeginsAtHighestAllowedLevel(t *testing.T) {
	for limit := machine.Writable; limit <= machine.Newest; limit++ {
		c := newEmptyCluster(t, 3, func(cfg *Config) {
			cfg.MaxLevel, cfg.CountersFromClock = limit, true
			cfg.RaiseFloor = func(machine.Level) {}
			cfg.Members = func() ([]raftnode.NodeID, bool) { return []raftnode.NodeID{1, 2, 3}, false }
		})
		c.electLeader(1)
		c.submitOp(1, openSession(1, 1000))
		c.runRound(1, 0)
		h, _, err := machine.ReadHeader(c.log[1].Data)
		if err != nil {
			t.Fatal(err)
		}
		if h.Level != limit || !h.StartsCounters {
			t.Errorf("the first entry has the header %+v, want level %d and the counters' start", h, limit)
		}
	}
}

// TestFollowerHoldsRequestUntilOldCellHasItsLevel checks that no command reaches a leader that may still write a level without the
// command's fields.
func TestFollowerHoldsRequestUntilOldCellHasItsLevel(t *testing.T) {
	c := newClusterAtLevel(t, 4)
	c.electLeader(1)
	a := c.submitOp(2, &machine.Configure{ZooKeeperAddresses: 1})
	c.cells[2].Tick(c.now)
	if sent := c.cells[2].undelivered; len(sent) != 0 {
		t.Fatalf("the follower sent the messages %v, want none", sent)
	}
	c.runRound(1, 0)
	expectOutcome(t, a, "waits")
	c.runRound(1, 0)
	expectOutcome(t, a, "ok")
}

// TestFollowerOfOldCellForwardsKeepAlivesAndOlderRequests checks that clients keep working while a leader of the previous release
// stays at a lower level.
func TestFollowerOfOldCellForwardsKeepAlivesAndOlderRequests(t *testing.T) {
	c := newClusterAtLevel(t, machine.Writable-1)
	c.electLeader(1)
	c.submitOp(2, openSession(1, 1000))
	c.cells[2].RecordKeepAlive(1, 1)
	c.cells[2].Tick(c.now)
	if sent := c.cells[2].undelivered; len(sent) != 2 {
		t.Errorf("the follower sent the messages %v, want the request and the keep-alive", sent)
	}
}

// nextLevel is a feature level that the nodes of an upgradingCluster claim to support. No machine can apply it.
const nextLevel = machine.Newest + 1

// upgradingCluster is a cluster whose leader, node 1, can propose [nextLevel]. The tests look at the proposal, and do not commit it.
type upgradingCluster struct {
	*cluster
	floors       map[raftnode.NodeID]machine.Level // the minimum levels that were written but not yet reported
	changing     bool
	clusterLevel machine.Level
}

func newUpgradingCluster(t *testing.T) *upgradingCluster {
	r := &upgradingCluster{floors: map[raftnode.NodeID]machine.Level{}, clusterLevel: nextLevel}
	r.cluster = newCluster(t, 3, func(cfg *Config) {
		id := cfg.Self
		cfg.Members = func() ([]raftnode.NodeID, bool) { return r.nodeIDs(), r.changing }
		cfg.RaiseFloor = func(l machine.Level) { r.floors[id] = l }
		cfg.ClusterLevel = func() machine.Level { return r.clusterLevel }
	})
	for _, n := range r.cells {
		n.ownReport.MaxLevel = nextLevel
	}
	return r
}

// exchangeReports lets the nodes report their levels for a second. The written floors become durable on all nodes but those in except.
func (r *upgradingCluster) exchangeReports(except ...raftnode.NodeID) {
	for range time.Second / levelReportInterval {
		r.now += levelReportInterval
		for _, id := range r.nodeIDs() {
			r.cells[id].Tick(r.now)
			r.cells[id].broadcastReport()
			if l, ok := r.floors[id]; ok && !slices.Contains(except, id) {
				delete(r.floors, id)
				r.cells[id].FloorStored(l)
			}
		}
		for _, id := range r.nodeIDs() {
			r.deliverMessages(id, 1)
		}
	}
}

// expectUpgrade checks whether the leader proposes the next level, and requires that level of a joining node.
func (r *upgradingCluster) expectUpgrade(want bool) {
	r.t.Helper()
	got := slices.ContainsFunc(r.takeProposals(1), func(entry []byte) bool { return machine.Level(entry[0]) == nextLevel })
	if got != want {
		r.t.Fatalf("the leader proposed feature level %d: %t, want %t", nextLevel, got, want)
	}
	if level := r.cells[1].Level(); (level == nextLevel) != want {
		r.t.Fatalf("a joining node needs feature level %d, want level %d: %t", level, nextLevel, want)
	}
}

// TestFeatureLevelRisesWhenAllNodesSupportIt checks that the feature level rises soon after all nodes support it, even in an idle cell,
// and that a new leader starts over if the entry was lost.
func TestFeatureLevelRisesWhenAllNodesSupportIt(t *testing.T) {
	r := newUpgradingCluster(t)
	for range 2 {
		r.electLeader(1)
		r.exchangeReports()
		r.expectUpgrade(true)
		r.loseLeader()
	}
}

// TestFeatureLevelDoesNotRiseWhileAnyNodeIsNotReady checks that the feature level does not rise while any node does not support it, has not
// reported, or has not persisted its floor (its minimum level), nor during a membership change, nor above the level of the cluster.
func TestFeatureLevelDoesNotRiseWhileAnyNodeIsNotReady(t *testing.T) {
	for name, c := range map[string]struct {
		except raftnode.NodeID
		during func(r *upgradingCluster)
	}{
		"a node of the previous release":    {during: func(r *upgradingCluster) { r.cells[2].ownReport.MaxLevel = machine.Newest }},
		"a follower's floor is not on disk": {except: 3},
		"the leader's floor is not on disk": {except: 1},
		"an unreachable node":               {during: func(r *upgradingCluster) { r.cells[2].sendFails = true }},
		"a membership change":               {during: func(r *upgradingCluster) { r.changing = true }},
		"a cluster at a lower level":        {during: func(r *upgradingCluster) { r.clusterLevel = machine.Newest }},
	} {
		t.Run(name, func(t *testing.T) {
			r := newUpgradingCluster(t)
			if c.during != nil {
				c.during(r)
			}
			r.electLeader(1)
			r.exchangeReports(c.except)
			r.expectUpgrade(false)
			if floor := r.cells[3].ownReport.Floor; c.during != nil && floor == nextLevel {
				t.Errorf("node 3 has persisted the minimum feature level %d, want it to allow a rollback", floor)
			}
		})
	}
}

// TestFeatureLevelUpgradeWaitsForPendingMembershipChange checks that a level change waits for a member that is added when everything is
// ready for the new level, even at the moment of the proposal.
func TestFeatureLevelUpgradeWaitsForPendingMembershipChange(t *testing.T) {
	r := newUpgradingCluster(t)
	r.electLeader(1)
	r.exchangeReports()
	r.changing = true
	r.expectUpgrade(false)
	r.changing = false
	r.expectUpgrade(true)
}
