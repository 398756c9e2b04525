package capacity

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
)

func TestCellsGetWarningIfNodeMemoryIsTooSmallForTheirQuotas(t *testing.T) {
	const mib = 1 << 20
	for _, x := range []struct {
		name                    string
		quotas, limit, physical uint64
		warns                   bool
	}{
		{"2.5 times the quotas", 64 * mib, 160 * mib, 0, false},
		{"less than that", 65 * mib, 160 * mib, 8192 * mib, true},
		{"a cgroup with the documented size", 2048 * mib, 5376*mib - 5376*mib/10, 0, false},
		{"no limit on a small machine", 2048 * mib, 0, 4096 * mib, true},
		{"a limit above the machine's memory", 2048 * mib, 8192 * mib, 4096 * mib, true},
		{"unknown memory", 2048 * mib, 0, 0, false},
	} {
		list := AddMemoryWarnings(&api.ListCellsResponse{Cells: []*api.CellInfo{
			{
				Name:       machine.DefaultCell,
				Nodes:      []string{"n1"},
				QuotaBytes: 16 * mib,
				Replicas:   []*api.CellReplica{{Node: "n2", MachineMemoryBytes: x.physical}},
			},
			{Name: "here", Nodes: []string{"n1", "n2"}, QuotaBytes: x.quotas - 16*mib},
			{Name: "elsewhere", Nodes: []string{"n1"}, QuotaBytes: 1 << 40},
		}}, []*api.NodeStatus{{Name: "n1"}, {Name: "n2", Learner: true, MemoryLimitBytes: x.limit}})
		for _, c := range list.GetCells() {
			if want := x.warns && c.GetName() != "elsewhere"; strings.Contains(c.GetMemoryWarning(), "on n2") != want {
				t.Errorf("%s: cell %s has the memory warning %q, want %s about n2",
					x.name, c.GetName(), c.GetMemoryWarning(), map[bool]string{true: "a warning", false: "no warning"}[want])
			}
		}
	}
}
