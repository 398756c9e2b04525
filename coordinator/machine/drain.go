package machine

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator/rbac"
)

// IsDrained reports whether the node with this name gets no cell unless a request names it.
func (d *Directory) IsDrained(name string) bool {
	return slices.Contains(d.Drained, nodeNamed(d.Nodes, name).ID)
}

// setDrained drains a member, or makes it available for cells again.
func (d *Directory) setDrained(name string, drained bool) {
	id := nodeNamed(d.Nodes, name).ID
	d.Drained = slices.DeleteFunc(slices.Clone(d.Drained), func(other uint64) bool { return other == id })
	if drained {
		d.Drained = append(d.Drained, id)
	}
}

// pruneDrained forgets the drained nodes that a new list of members has removed or replaced. It also forgets those that an
// operator has promoted, because cells follow the voters.
func (d *Directory) pruneDrained(nodes []Node) {
	d.Drained = slices.DeleteFunc(slices.Clone(d.Drained), func(id uint64) bool {
		i := slices.IndexFunc(nodes, func(n Node) bool { return n.ID == id })
		if i < 0 {
			return true
		}
		n := nodes[i]
		return n.Voter && !nodeNamed(d.Nodes, n.Name).Voter && !slices.Contains(d.FormerVoters, n.Name)
	})
}

// checkDrain is [ChangeCell.check] for DrainNodes.
func (o *ChangeCell) checkDrain() error {
	if len(o.Named) > maxNodes {
		return fmt.Errorf("too many nodes to drain: %d (limit %d)", len(o.Named), maxNodes)
	}
	return checkNodes(o.Nodes)
}

// drain applies DrainNodes. d is a copy of the directory with the newest members.
func (o *ChangeCell) drain(m *Machine, d *Directory) Reply {
	var added []string
	for _, name := range o.Named {
		if !d.IsDrained(name) {
			d.setDrained(name, true)
			added = append(added, name)
		}
	}
	if len(added) > 0 {
		m.directoryState.edit(func(next *Directory) { *next = *d })
		m.auditLog.add(AuditEvent{Action: ActionMove, Kind: rbac.Cluster, Name: "node " + strings.Join(added, ", "), Reason: "drained"})
	}
	return Reply{}
}
