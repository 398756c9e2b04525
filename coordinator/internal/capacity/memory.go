// Package capacity checks whether cells fit into the memory and onto the disks of their nodes.
package capacity

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/placement"
)

// memoryForQuotas returns the memory that a node needs when cells with these quotas are full: 2.5 times the quotas. The documented
// sizing adds 256 MiB, of which a node reports 90 % as its limit. A node that follows that sizing always has enough.
func memoryForQuotas(quotas uint64) (needed, minLimit uint64) {
	needed = quotas / 2 * 5
	return needed, min(needed, (needed+256<<20)/10*9)
}

// AddMemoryWarnings sets the warning of each cell that runs on a node with too little memory for the quotas of its cells.
func AddMemoryWarnings(list *api.ListCellsResponse, nodes []*api.NodeStatus) *api.ListCellsResponse {
	cells := list.GetCells()
	for _, n := range nodes {
		hosted, quotas, memory := cells[:0:0], uint64(0), n.GetMemoryLimitBytes()
		for _, c := range cells {
			if c.GetName() == machine.DefaultCell || slices.Contains(c.GetNodes(), n.GetName()) {
				hosted, quotas = append(hosted, c), quotas+c.GetQuotaBytes()
			}
			for _, r := range c.GetReplicas() {
				if physical := r.GetMachineMemoryBytes(); physical != 0 && r.GetNode() == n.GetName() {
					memory = min(cmp.Or(memory, physical), physical)
				}
			}
		}
		needed, minLimit := memoryForQuotas(quotas)
		if memory == 0 || memory >= minLimit {
			continue
		}
		warning := fmt.Sprintf("the storage quotas on %s total %d MiB and need %d MiB of memory when full, but the node has %d MiB: "+
			"lower a quota, move a cell, or add memory", n.GetName(), quotas>>20, needed>>20, memory>>20)
		for _, c := range hosted {
			c.MemoryWarning = cmp.Or(c.MemoryWarning, warning)
		}
	}
	return list
}

// MemoryWarningFor returns the memory warning that a cell would have with another quota. It modifies cluster.Cells.
func MemoryWarningFor(cluster placement.Cluster, cell string, quota uint64) string {
	cells := cluster.Cells.GetCells()
	i := slices.IndexFunc(cells, func(c *api.CellInfo) bool { return c.GetName() == cell })
	if i < 0 {
		return ""
	}
	cells[i].QuotaBytes, cells[i].MemoryWarning = quota, ""
	AddMemoryWarnings(cluster.Cells, cluster.Nodes)
	return cells[i].GetMemoryWarning()
}
