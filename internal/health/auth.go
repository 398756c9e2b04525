package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// ShutOutReason says why the nodes serve no other machines in a cell, and names both remedies.
func ShutOutReason(cell string, nodes ...string) string {
	return fmt.Sprintf("cell %s does not enforce authentication, so other machines are shut out of %s: "+
		"run %s on a node's machine, or start the nodes with --insecure", cell, strings.Join(nodes, ", "), enableCommand(cell))
}

func enableCommand(cell string) string { return shellcmd.InCell(cell, "conch auth enable") }

// enforcesAuth reports whether the cell's leader enforces authentication. A follower may not have applied the current mode yet.
func (c *Cell) enforcesAuth() bool {
	return c.replicaOn(c.Leader).GetRights() == api.RightsMode_RIGHTS_ON
}

// authProblems names the cells that do not enforce authentication, if a node shuts out clients for that reason, or if another cell
// enforces it.
func (r *Report) authProblems() (list []*api.Look) {
	someEnforce := slices.ContainsFunc(r.Cells, (*Cell).enforcesAuth)
	for _, c := range r.Cells {
		if c.Leader == "" || c.enforcesAuth() || !Serves(c.replicaOn(c.Leader).GetState()) {
			continue
		}
		var gated []string
		for _, replica := range c.replicas {
			if replica.GetGated() {
				gated = append(gated, replica.GetNode())
			}
		}
		slices.Sort(gated)
		problem := &api.Look{What: KindAuth, Name: c.Name, Cell: c.Name}
		switch {
		case len(gated) > 0:
			problem.Text = ShutOutReason(c.Name, gated...)
		case someEnforce:
			problem.Text = fmt.Sprintf("cell %s is open to every client, although other cells enforce authentication: run %s",
				c.Name, enableCommand(c.Name))
		default:
			continue
		}
		list = append(list, problem)
	}
	return list
}
