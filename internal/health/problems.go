package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// The kinds of problems, as in [api.Look].
const (
	KindCell     = "cell"     // a cell lacks a leader or a replica
	KindAuth     = "auth"     // a cell does not enforce authentication, and shuts out other machines or is open beside closed cells
	KindVote     = "vote"     // a node should vote, and does not
	KindFrontend = "frontend" // the nodes disagree about a frontend's cell, or that cell does not exist
	KindLink     = "link"     // two voters of a cell do not hear each other
	KindZone     = "zone"     // a cell would lose quorum with one zone, or runs on a node without a zone
)

// maxCellWarnings is how many problems of the kinds cell, link, zone and auth [Report.Warnings] describes one by one, for each kind.
const maxCellWarnings = 20

// Problems lists everything that makes the cluster unhealthy, each with a complete sentence in Text.
func (r *Report) Problems() []*api.Look {
	var list []*api.Look
	for _, c := range r.Cells {
		if !c.Healthy() {
			list = append(list, &api.Look{What: KindCell, Name: c.Name, Cell: c.Name, Text: r.describe(c)})
		}
	}
	return slices.Concat(list, r.voteProblems(), r.frontendProblems(), r.linkProblems(), r.zoneProblems(), r.authProblems())
}

// Warnings returns the problems to add to the other warnings in the status of one cell. The default cell shows
// the problems of the whole cluster, and another cell shows only its own. Without details, one warning stands for all problems.
func (r *Report) Warnings(cell string, details bool, others []*api.Look) []*api.Look {
	// A warning about a node already explains why the cell itself lacks that replica. A cluster that has not formed yet has no nodes.
	explained := len(r.status.GetNodes()) == 0 || slices.ContainsFunc(others, func(l *api.Look) bool { return l.GetWhat() == "node" })
	var list []*api.Look
	for _, p := range r.Problems() {
		if (cell != DefaultCell && p.GetCell() != cell) || (explained && p.GetWhat() == KindCell && p.GetCell() == cell) {
			continue
		}
		list = append(list, p)
	}
	list = summarizeExcess(list, KindCell, "more cells are unhealthy (%d): see conch cells ls")
	list = summarizeExcess(list, KindLink, "more warnings about broken connections (%d): see the nodes' logs")
	list = summarizeExcess(list, KindZone, "more warnings about zones (%d): see conch cells ls")
	list = summarizeExcess(list, KindAuth, "more cells do not enforce authentication (%d): see conch cells ls")
	if len(list) > 0 && !details {
		list = []*api.Look{
			{What: KindCell, Text: "a cell or a compatible API is unhealthy: the details require the permission to observe the cluster"},
		}
	}
	return list
}

// summarizeExcess replaces the problems of one kind beyond maxCellWarnings by one warning, whose text is format with their number.
// The problems of a kind must be adjacent.
func summarizeExcess(list []*api.Look, kind, format string) []*api.Look {
	first := slices.IndexFunc(list, func(l *api.Look) bool { return l.GetWhat() == kind })
	if first < 0 {
		return list
	}
	end := first
	for end < len(list) && list[end].GetWhat() == kind {
		end++
	}
	more := end - first - maxCellWarnings
	if more <= 0 {
		return list
	}
	return slices.Replace(list, end-more, end, &api.Look{What: kind, Text: fmt.Sprintf(format, more)})
}

// describe says why a cell is unhealthy.
func (r *Report) describe(c *Cell) string {
	var reasons []string
	missing := c.missing()
	for _, node := range missing {
		reasons = append(reasons, r.describeReplica(c, node))
	}
	for _, node := range c.nonMemberNodes {
		reasons = append(reasons, fmt.Sprintf("%s is not a member (run %s, with --learner if it was a learner)",
			node, shellcmd.Format("conch members add %s HOST:PORT", node)))
	}
	why := strings.Join(reasons, ", ")
	switch {
	case !c.HasQuorum():
		return fmt.Sprintf("cell %s has lost quorum, with %d of %d voters running: %s", c.Name, len(c.running), c.voters, why)
	case c.Leader == "":
		return strings.TrimSuffix(fmt.Sprintf("cell %s has no leader: %s", c.Name, why), ": ")
	case len(c.nonMemberNodes) > 0: // the cell may run on a node that its placement does not name, so a count would mislead
		return fmt.Sprintf("cell %s is not on all its nodes: %s", c.Name, why)
	case why == "":
		return fmt.Sprintf("cell %s is changing its voters to %s", c.Name, strings.Join(c.assignedNodes, ", "))
	}
	return fmt.Sprintf("cell %s has %d of %d replicas: %s", c.Name, len(c.assignedNodes)-len(missing), len(c.assignedNodes), why)
}

// describeReplica says why a node lacks a voter of the cell that has caught up.
func (r *Report) describeReplica(c *Cell, node string) string {
	switch replica := c.replicaOn(node); {
	case !r.responded[node]:
		return node + " is unreachable"
	case replica == nil:
		return node + " has no replica yet"
	case replica.GetProblem() != "" && c.Leader != "":
		return fmt.Sprintf("the replica on %s has failed (to rebuild it, run %s)",
			node, shellcmd.Format("conch cells move %s %s %s", c.Name, node, node))
	case replica.GetProblem() != "":
		return fmt.Sprintf("the replica on %s has failed (see conch cells ls)", node)
	case loading(replica):
		return node + " is loading its data"
	case replica.GetState() == "stopping":
		return node + " is shutting down"
	case replica.GetState() == "disk-full":
		return "the disk of " + node + " is full"
	case c.Leader == "":
		return node + " has a replica without a vote"
	case votes(replica) && slices.Contains(c.leavingNodes, node):
		return "the replica on " + node + " is being replaced"
	default:
		newest := c.replicaOn(c.Leader).GetApplied()
		return fmt.Sprintf("%s is catching up (entry %d of %d)", node, min(replica.GetApplied(), newest), newest)
	}
}

// voteProblems names the learners of the default cell that should be voters.
func (r *Report) voteProblems() (list []*api.Look) {
	for _, n := range r.status.GetNodes() {
		if !n.GetAwaitsVote() {
			continue
		}
		remedy := "it is promoted automatically once it has caught up"
		if n.GetState() == "" {
			remedy = "start it, or run " + shellcmd.Format("conch members replace %s", n.GetName()) + " if its data is lost"
		}
		list = append(list, &api.Look{What: KindVote, Name: n.GetName(), Text: n.GetName() + " should vote, but is a learner: " + remedy})
	}
	return list
}
