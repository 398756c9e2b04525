package raftnode

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// equalDistances puts every node into a site of its own.
func equalDistances(roundTrip time.Duration) func(a, b NodeID) time.Duration {
	return func(NodeID, NodeID) time.Duration { return roundTrip }
}

// oneFarNode puts all nodes but one into the same site.
func oneFarNode(far NodeID, roundTrip time.Duration) func(a, b NodeID) time.Duration {
	return func(a, b NodeID) time.Duration {
		if a == far || b == far {
			return roundTrip
		}
		return 0
	}
}

func TestReadsOverHighLatencyLinksTakeAboutTwoRoundTripsAtMost(t *testing.T) {
	for _, roundTrip := range []time.Duration{100 * time.Millisecond, 150 * time.Millisecond, 300 * time.Millisecond} {
		c := newSimCluster(t, 1, 3, smallTuning())
		c.waitForLeader()
		c.roundTrip = equalDistances(roundTrip)
		c.runFor(time.Second)
		completed, started := 0, 0
		for range 40 { // The reads overlap, so that every round has newer reads behind it.
			for _, n := range c.nodes {
				began := c.now
				started++
				n.due = c.now
				n.in.Reads = append(n.in.Reads, func(err error) {
					completed++
					if err != nil {
						t.Errorf("round trip %v: a read on node %v failed: %v", roundTrip, n.id, err)
					}
					if took, limit := c.now-began, 2*roundTrip+300*time.Millisecond; took > limit {
						t.Errorf("round trip %v: a read on node %v took %v, want at most %v", roundTrip, n.id, took, limit)
					}
				})
			}
			c.runFor(70 * time.Millisecond)
		}
		c.runUntil("the end of all reads", 10*time.Second, func() bool { return completed == started })
	}
}

func TestElectionsOverHighLatencyLinksUsuallyTakeOneTerm(t *testing.T) {
	const runs, wantAtLeast = 20, 19
	for _, members := range []int{3, 5} {
		for _, roundTrip := range []time.Duration{30 * time.Millisecond, 80 * time.Millisecond, 150 * time.Millisecond} {
			for _, connectionBreaks := range []bool{true, false} {
				inOneTerm := 0
				for seed := range uint64(runs) {
					c := newSimCluster(t, seed, members, smallTuning())
					old := c.waitForLeader()
					c.roundTrip = equalDistances(roundTrip)
					c.runFor(500 * time.Millisecond)
					old.crashNode(memdisk.DropUnsynced(), connectionBreaks)
					c.waitForLeader()
					c.runFor(time.Second)
					if c.waitForLeader().machine.leaderTerm == old.machine.leaderTerm+1 {
						inOneTerm++
					}
				}
				if inOneTerm < wantAtLeast {
					t.Errorf("%d nodes, round trip %v, connectionBreaks=%t: %d of %d elections took one term, want at least %d",
						members, roundTrip, connectionBreaks, inOneTerm, runs, wantAtLeast)
				}
			}
		}
	}
}

// TestCandidateThatCannotReceiveDoesNotBlockElection gives the node with the lowest ID links that only send, so that its pre-votes reach
// all nodes and never succeed.
func TestCandidateThatCannotReceiveDoesNotBlockElection(t *testing.T) {
	for seed := range uint64(20) {
		c := newSimCluster(t, seed, 3, smallTuning())
		c.roundTrip = equalDistances(150 * time.Millisecond)
		c.blocked[[2]NodeID{2, 1}], c.blocked[[2]NodeID{3, 1}] = true, true
		c.waitForLeader()
		if c.now > 3*time.Second {
			t.Errorf("seed %d: the election took %v, want at most 3s", seed, c.now)
		}
	}
}

func TestLeadershipMovesToNearbyNodeRatherThanDistantNode(t *testing.T) {
	for name, endLeadership := range map[string]func(*simNode){
		"transfer": func(n *simNode) {
			n.in.Transfers = []TransferRequest{{Done: func(error) {}}}
			n.runTurn()
		},
		"crash": func(n *simNode) { n.crashNode(memdisk.DropUnsynced(), true) },
	} {
		for seed := range uint64(20) {
			c := newSimCluster(t, seed, 3, smallTuning())
			old := c.waitForLeader()
			far := (old.id+NodeID(seed%2))%3 + 1
			c.roundTrip = oneFarNode(far, 120*time.Millisecond)
			c.runFor(time.Second + 20*time.Millisecond)
			endLeadership(old)
			c.runFor(2 * time.Second)
			if next := c.waitForLeader(); next.id == far || next == old {
				t.Errorf("%s, seed %d: node %v is the leader, want neither the old leader %v nor the distant node %v",
					name, seed, next.id, old.id, far)
			}
		}
	}
}

// TestLeadershipTransferWaitsForReplicationOfLargeEntry holds back all appends for longer than Raft allows for a transfer, as a large
// entry on a slow link does.
func TestLeadershipTransferWaitsForReplicationOfLargeEntry(t *testing.T) {
	for named, delay := range map[bool]time.Duration{false: 3800 * time.Millisecond, true: 1300 * time.Millisecond} {
		c := newSimCluster(t, 1, 3, smallTuning())
		old := c.waitForLeader()
		c.roundTrip = equalDistances(150 * time.Millisecond)
		c.runFor(time.Second)
		arrivesAt := c.now + delay
		c.onSend = func(from *simNode, m *raftpb.Message) {
			c.blocked[[2]NodeID{from.id, NodeID(m.GetTo())}] = m.GetType() == raftpb.MsgApp && c.now < arrivesAt
		}
		old.proposeValues(strings.Repeat("x", maxTransferLagBytes+1))
		c.runFor(100 * time.Millisecond)

		result := errors.New("no result")
		request := TransferRequest{Done: func(err error) { result = err }}
		if named {
			request.To = old.id%3 + 1
		}
		old.in.Transfers = []TransferRequest{request}
		old.runTurn()
		c.runFor(delay + 1700*time.Millisecond)
		if result != nil {
			t.Errorf("the transfer to node %v (0 means any voter) ended with the error %v, want no error", request.To, result)
		}
	}
}

func TestLeadershipMovesOnlyIfLeaderDiskIsSlowerThanNetworkAndPeers(t *testing.T) {
	const roundTrip = 150 * time.Millisecond
	for _, tt := range []struct {
		leaderSync, followerSync time.Duration
		wantMove                 bool
	}{
		{leaderSync: 220 * time.Millisecond, wantMove: true},
		{leaderSync: 100 * time.Millisecond}, // The disk is faster than the network, and delays nothing.
		{leaderSync: 220 * time.Millisecond, followerSync: 220 * time.Millisecond},
	} {
		c := newSimCluster(t, 11, 3, smallTuning())
		first := c.waitForLeader()
		c.roundTrip = equalDistances(roundTrip)
		for _, n := range c.nodes {
			n.slow = tt.followerSync
		}
		first.slow = tt.leaderSync
		for i := range 30 {
			c.waitForLeader().proposeValues(fmt.Sprint(i))
			c.runFor(500 * time.Millisecond)
		}
		if moved := c.waitForLeader() != first; moved != tt.wantMove {
			t.Errorf("with disk syncs of %v on the leader and %v on the followers, the leader changed: got %t, want %t",
				tt.leaderSync, tt.followerSync, moved, tt.wantMove)
		}
	}
}
