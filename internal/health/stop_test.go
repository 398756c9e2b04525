package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

// The check began 500 ms before the request of each view.
const (
	sinceStart         = 500 * time.Millisecond
	freshAge, staleAge = 400, 600
)

// provenCluster returns a cluster in which every replica has proved everything since the start of the check.
func provenCluster(teamSize uint32) *cluster {
	c := newCluster()
	c.team = cellOn("team", teamSize)
	for _, info := range []*api.CellInfo{c.first, c.team} {
		for _, r := range info.Replicas {
			r.Proof = &api.WriteProof{SyncedAgeMs: freshAge, CheckedAgeMs: freshAge}
			for _, other := range without(info.Nodes, r.Node) {
				r.Proof.Contacts = append(r.Proof.Contacts, &api.PeerContact{Node: other, AgeMs: freshAge})
			}
		}
	}
	return c
}

func (c *cluster) view() *Report {
	return EvaluateProofs(&api.ListCellsResponse{
		Cells: append([]*api.CellInfo{c.first, c.team}, c.others...), Status: c.status,
	}, sinceStart)
}

// deafen makes the replica of team on one node miss the messages of other nodes.
func (c *cluster) deafen(replica int, to ...string) {
	for _, contact := range c.team.Replicas[replica].Proof.Contacts {
		if slices.Contains(to, contact.Node) {
			contact.AgeMs = staleAge
		}
	}
}

// cutOffView returns the view of a node that reaches no other node.
func cutOffView(node string) *Report {
	c := provenCluster(3)
	c.stop(without([]string{"n1", "n2", "n3", "n4", "n5"}, node)...)
	c.status.Node, c.status.Leader = node, ""
	for _, r := range slices.Concat(c.first.Replicas, c.team.Replicas) {
		r.Role, r.State, r.Voters = "candidate", "leaderless", nil
	}
	return c.view()
}

func TestNodeIsSafeToStopOnlyIfRemainingQuorumCanWriteAndConnect(t *testing.T) {
	for name, x := range map[string]struct {
		teamSize uint32
		change   func(*cluster)
		blocked  string // the nodes that must not stop
		reason   string
	}{
		"everything is proved": {3, func(*cluster) {}, "", ""},
		"no write yet":         {3, func(c *cluster) { c.team.Replicas[2].Proof.SyncedAgeMs = 0 }, "n1 n2", "n3 has not confirmed a write"},
		"an earlier write": {
			3, func(c *cluster) { c.team.Replicas[2].Proof.SyncedAgeMs = staleAge }, "n1 n2", "n3 has not confirmed a write",
		},
		"an earlier self-check": {3, func(c *cluster) {
			c.team.Replicas[2].Proof.CheckedAgeMs = staleAge
		}, "n1 n2", "n3 has not confirmed a write"},
		"writes to a deleted file": {
			3, func(c *cluster) { c.team.Replicas[2].Proof.Damage = "gone" }, "n1 n2", "n3 is damaged (gone)",
		},
		"clients that are still reconnecting": {
			3, func(c *cluster) { c.first.Replicas[1].Proof.HandshakesBackedUp = true }, "n1 n2 n3 n4 n5", "reconnecting to n2,",
		},
		"clients that reconnect after a node has stopped": {5, func(c *cluster) {
			c.first.Replicas[1].Proof.HandshakesBackedUp = true
			c.stop("n5")
		}, "n1 n2 n3 n4", "reconnecting to n2,"},
		"followers that miss each other":  {3, func(c *cluster) { c.deafen(2, "n2") }, "n1", "n2 has no connection with n3"},
		"a leader that misses a follower": {3, func(c *cluster) { c.deafen(0, "n3") }, "n2", "n1 has no connection with n3"},
		"one of five cannot write":        {5, func(c *cluster) { c.team.Replicas[4].Proof.SyncedAgeMs = 0 }, "", ""},
		"one of five hears only n1":       {5, func(c *cluster) { c.deafen(4, "n2", "n3", "n4") }, "", ""},
		"two of five hear only the leader": {5, func(c *cluster) {
			c.deafen(3, "n2", "n3")
			c.deafen(4, "n2", "n3")
		}, "n1", "no connection"},
		"a small cell cannot write": {2, func(c *cluster) { c.team.Replicas[1].Proof.SyncedAgeMs = 0 }, "", ""},
		"the others of a stopped node cannot write": {3, func(c *cluster) {
			c.stop("n3")
			c.team.Replicas[1].Proof.SyncedAgeMs = 0
		}, "n1 n2 n3", "n2 has not confirmed a write"},
	} {
		t.Run(name, func(t *testing.T) {
			c := provenCluster(x.teamSize)
			x.change(c)
			var blocked, reasons []string
			for _, n := range c.status.Nodes {
				j := Evidence{Views: []*Report{c.view()}}.Stop(n.Name)
				if len(j.Blocking) > 0 {
					blocked, reasons = append(blocked, n.Name), append(reasons, j.Reasons...)
				}
				if j.Proven && len(j.Blocking) > 0 {
					t.Errorf("Stop(%s) has Proven = true and blocking cells, want at most one of the two: %+v", n.Name, j)
				}
			}
			if got := strings.Join(blocked, " "); got != x.blocked || !strings.Contains(strings.Join(reasons, "\n"), x.reason) {
				t.Errorf("the nodes that must not stop are %q with the reasons %q, want %q with the reason %q",
					got, reasons, x.blocked, x.reason)
			}
		})
	}
}

func TestNodeStopCheckIsNotMisledByPartitionedOrOutdatedReports(t *testing.T) {
	majority := provenCluster(3)
	majority.stop("n3")
	formerLeader := provenCluster(3) // has a stale view from before the election, in which everything is healthy
	for _, r := range slices.Concat(formerLeader.first.Replicas, formerLeader.team.Replicas) {
		r.Term = 1
	}
	withoutProofs := newCluster()
	hungDisk := provenCluster(3)
	hungDisk.team.Replicas[2].Proof.SyncedAgeMs = 0
	for name, x := range map[string]struct {
		evidence Evidence
		node     string
		want     string // the blocking cells, the cells without quorum, and the unknown nodes
	}{
		"only a cut-off node":               {Evidence{Views: []*Report{cutOffView("n3")}}, "n2", "[default team] [] [n1 n2]"},
		"only a cut-off node, about itself": {Evidence{Views: []*Report{cutOffView("n3")}}, "n3", "[default team] [] [n1 n2]"},
		"a cut-off node and the majority":   {Evidence{Views: []*Report{cutOffView("n3"), majority.view()}}, "n2", "[default team] [] []"},
		"stopping the cut-off node":         {Evidence{Views: []*Report{cutOffView("n3"), majority.view()}}, "n3", "[] [] []"},
		"the others are down": {Evidence{
			Views: []*Report{cutOffView("n3")}, Down: []string{"n1", "n2"},
		}, "n3", "[] [default team] []"},
		"two nodes know of no quorum":     {Evidence{Views: []*Report{cutOffView("n2"), cutOffView("n3")}}, "n2", "[] [default team] []"},
		"a former leader":                 {Evidence{Views: []*Report{formerLeader.view(), majority.view()}}, "n2", "[default team] [] []"},
		"a mere report does not overrule": {Evidence{Views: []*Report{withoutProofs.evaluate(), hungDisk.view()}}, "n2", "[team] [] []"},
	} {
		t.Run(name, func(t *testing.T) {
			for range 2 {
				j := x.evidence.Stop(x.node)
				if got := fmt.Sprint(j.Blocking, j.NoQuorum, j.Unknown); got != x.want {
					t.Errorf("the blocking cells, cells without a quorum and unknown nodes are %s, want %s (reasons: %q)",
						got, x.want, j.Reasons)
				}
				slices.Reverse(x.evidence.Views)
			}
		})
	}
}

func TestNodeStopCheckReportsUnconfirmedPeerWritesAndFullDisk(t *testing.T) {
	c := provenCluster(3)
	c.first.Replicas[2].Proof, c.team.Replicas[2].Proof = nil, nil
	c.first.Replicas[1].Proof.RestartProblems = []string{DiskIsFull}
	j := Evidence{Views: []*Report{c.view()}}.Stop("n2")
	if got := fmt.Sprint(j.Blocking, j.RestartProblems); got != "[default team] [its disk is full]" || j.Proven {
		t.Errorf("Stop(n2) has Blocking %v, RestartProblems %q and Proven %t, want [default team], [%q] and false",
			j.Blocking, j.RestartProblems, j.Proven, DiskIsFull)
	}
}
