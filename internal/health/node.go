package health

import (
	"fmt"
	"slices"

	"github.com/conch-lock/conch/api"
)

// StopCheck is the effect of stopping a node. The lists contain cell names, except for Reasons.
type StopCheck struct {
	// Blocking lists the cells of three or more voters that would lose quorum. Reasons has a sentence for each.
	Blocking, Reasons []string
	// SmallCells lists the node's cells that have fewer than three voters. They are unavailable while the node is down.
	SmallCells []string
	// NoQuorum lists the cells that have already lost quorum.
	NoQuorum []string
	// InTransition is set if a blocking cell is electing a leader or changing its voters, so that the result may differ in a moment.
	InTransition bool
	// Reachable is set if the node responded to the survey.
	Reachable bool
}

// Stop returns the effect of stopping a node.
func (r *Report) Stop(node string) StopCheck {
	s := StopCheck{Reachable: r.responded[node]}
	for _, c := range r.Cells {
		// A node that did not respond may still be voting.
		mayVote := slices.Contains(c.running, node) || !s.Reachable && slices.Contains(slices.Concat(c.assignedNodes, c.leavingNodes), node)
		block := func(unsettled bool, format string, args ...any) {
			s.Blocking, s.Reasons = append(s.Blocking, c.Name), append(s.Reasons, fmt.Sprintf(format, args...))
			s.InTransition = s.InTransition || unsettled
		}
		switch {
		case !c.HasQuorum():
			s.NoQuorum = append(s.NoQuorum, c.Name)
		case c.Name == DefaultCell && c.Leader != "" && r.status.GetLeader() == "":
			block(true, "%s is out of contact with the leader, and may not know all cells: connect to another node", r.status.GetNode())
		case !mayVote:
		case max(c.voters, len(c.assignedNodes)) < minTolerantVoters:
			s.SmallCells = append(s.SmallCells, c.Name)
		case !s.Reachable && isMajority(len(c.running), c.voters):
		case c.Leader == "" || c.joint:
			block(true, "%s", r.describe(c))
		case !c.survivesWithout(node):
			block(!isMajority(len(c.running), c.voters), "%s", r.describe(c))
		}
	}
	return s
}

// survivesWithout reports whether the other voters that have caught up form a quorum, now and after the cell has removed surplus voters.
func (c *Cell) survivesWithout(node string) bool {
	others := without(c.stableVoters(), node)
	staying := len(others) - len(without(others, c.assignedNodes...))
	return isMajority(len(others), c.voters) && (c.voters <= len(c.assignedNodes) || isMajority(staying, len(c.assignedNodes)))
}

// Replication says which cells have yet to add or remove their replica on a node. The lists contain cell names, except for Progress.
type Replication struct {
	// Pending lists the cells that are copying data to the node, or removing its replica. Progress has a sentence for each.
	Pending, Progress []string
	// Electing lists the node's cells that have no leader, but enough running voters to elect one.
	Electing []string
	// NoQuorum lists the node's cells that cannot make progress until their quorum is restored.
	NoQuorum []string
	// Failed lists the cells whose replica on the node has failed, or has no disk space.
	Failed []string
	// Reachable is set if the node responded to the survey.
	Reachable bool
}

// Replication returns the state of the replicas that a node should have, or should no longer have.
func (r *Report) Replication(node string) Replication {
	p := Replication{Reachable: r.responded[node]}
	member := slices.ContainsFunc(r.status.GetNodes(), func(n *api.NodeStatus) bool { return n.GetName() == node })
	awaitsVote := slices.ContainsFunc(r.status.GetNodes(), func(n *api.NodeStatus) bool { return n.GetName() == node && n.GetAwaitsVote() })
	for _, c := range r.Cells {
		assigned, replica := member && slices.Contains(c.assignedNodes, node), c.replicaOn(node)
		pending := func(progress string) {
			p.Pending, p.Progress = append(p.Pending, c.Name), append(p.Progress, "cell "+c.Name+": "+progress)
		}
		switch {
		case c.Name == DefaultCell && awaitsVote:
			pending(node + " does not vote yet")
		case member && slices.Contains(c.nonMemberNodes, node):
			pending(node + " has no replica yet")
		case !assigned && (member || !slices.Contains(c.leavingNodes, node)):
		case assigned && (replica.GetProblem() != "" || replica.GetState() == "disk-full"):
			p.Failed = append(p.Failed, c.Name)
		case assigned && loading(replica):
			pending(r.describeReplica(c, node))
		case !c.HasQuorum():
			p.NoQuorum = append(p.NoQuorum, c.Name)
		case c.Leader == "":
			p.Electing = append(p.Electing, c.Name)
		case slices.Contains(c.missing(), node):
			pending(r.describeReplica(c, node))
		case c.joint || !assigned && len(c.missing()) == 0: // a cell keeps a leaving voter until its other replicas are complete
			pending("its voters are changing")
		}
	}
	return p
}
