package health

import (
	"slices"

	"github.com/conch-lock/conch/api"
)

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
		case c.joint || (!assigned && len(c.missing()) == 0): // a cell keeps a leaving voter until its other replicas are complete
			pending("its voters are changing")
		}
	}
	return p
}
