package membership

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/coordinator/internal/healthcheck"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/placement"
	"github.com/conch-lock/conch/raftnode"
)

// RemovalBlocker returns the reason why other cells still need a member of `default`, or "" if the member can be removed.
// Removing an unreachable node is a repair, which the poor health of a cell does not block.
func RemovalBlocker(cluster placement.Cluster, m raftnode.Member, force bool) string {
	stop, remaining := healthcheck.Evaluate(cluster).Stop(m.Name), *cluster.Directory
	remaining.Cells = nil
	why := ""
	for _, row := range cluster.Directory.Cells {
		if !row.Seated(uint64(m.ID)) {
			continue
		}
		blocking, lost := slices.Index(stop.Blocking, row.Name), slices.Contains(stop.NoQuorum, row.Name)
		switch {
		case lost && !stop.Reachable && !force:
			return fmt.Sprintf("cell %s has lost quorum, and may need the data of this node to regain it: start the node, or use --force if its data is lost",
				row.Name)
		case !stop.Reachable && (lost || (len(row.On) == 0 && blocking < 0)):
		default:
			if blocking >= 0 {
				why = fmt.Sprintf("cell %s would lose quorum without this node: %s", row.Name, stop.Reasons[blocking])
			}
			remaining.Cells = append(remaining.Cells, row)
		}
	}
	return cmp.Or(placement.WhyNotRemovable(&remaining, cluster.Cells, machine.Node{ID: uint64(m.ID), Name: m.Name}), why)
}
