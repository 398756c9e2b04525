// Package advice has the diagnosis and the advice that conch status and the web UI give for the warnings of a cell, and before a
// transfer. Each of them adds the facts, such as times and sizes, in its own format.
package advice

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/shellcmd"
)

// RenewCertificates is the command that certificate warnings suggest. If run on a node, the command explains where to run it instead.
const RenewCertificates = "conch certs renew --dir DIR"

// Node is a member of a cell, as the responding node sees it.
type Node struct {
	Name, Role string
	IsLearner  bool
}

// IsUp reports whether the node has reported recently. A node that is up is unhealthy while it has no leader.
func (n Node) IsUp() bool { return n.Role != "unknown" }

// Cell is what the responding node knows of its cell.
type Cell struct {
	Name                    string
	Nodes                   []Node
	HasLeader               bool
	HasUnusableCertificates bool // some node cannot use its certificate files
}

// QuorumLoss says which nodes the cell lacks for a quorum, and what to do. It returns "" if the cell has a leader or can elect one.
func (c Cell) QuorumLoss() string {
	voters, down := 0, []string(nil)
	for _, n := range c.Nodes {
		if n.IsLearner {
			continue
		}
		voters++
		if !n.IsUp() {
			down = append(down, n.Name)
		}
	}
	if c.HasLeader || len(down) == 0 || 2*(voters-len(down)) > voters {
		return ""
	}
	slices.Sort(down)
	names := strings.Join(down, ", ")
	if c.HasUnusableCertificates {
		return "quorum lost, no leader: no contact with " + names + "; correct the certificates first, and then start any node that is down"
	}
	return "quorum lost, no leader: start " + names + "; the responding node may only be cut off, so check that no other node has a " +
		"leader; if none has, and their data is permanently lost, see conch members recover --help --long"
}

// ForWarning returns the consequence or the remedy of a warning that has no text of its own, or "". name is the warning's node or
// election, and failureTolerance is how many more voters may fail.
func (c Cell) ForWarning(kind, name string, failureTolerance int) string {
	switch kind {
	case "node":
		return c.describeTolerance(failureTolerance)
	case "differs":
		return "empty its data directory and start it; unless it rejoins by itself, run: " +
			shellcmd.Format("conch members replace %s", name)
	case "disk":
		return "writes fail when the disk is full"
	case "memory":
		return "the cluster rejects requests that add data"
	case "quota":
		return "delete data, or raise it with " + shellcmd.InCell(c.Name, "conch settings --quota SIZE")
	case "clock":
		return "the times that this node reports are wrong"
	case "certificate":
		return "run " + RenewCertificates
	case "lost":
		return RemoveElection(c.Name, name)
	}
	return ""
}

// RemoveElection returns the advice for an election without candidates. It says who can follow it, because the command campaigns, which
// the roles operator and on-call do not allow.
func RemoveElection(cell, name string) string {
	command := shellcmd.InCell(cell, shellcmd.Format("conch elections rm %s", name))
	return "if the election is retired, its team or an administrator can run " + command
}

func (c Cell) describeTolerance(nodes int) string {
	switch {
	case !c.HasLeader:
		return ""
	case nodes == 0:
		return "one more failure would lose quorum"
	case nodes == 1:
		return "the cluster tolerates the loss of 1 more node"
	}
	return fmt.Sprintf("the cluster tolerates the loss of %d more nodes", nodes)
}
