package placement

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
)

// TestPlacementAvoidsDrainedNodesAndSmallDisks checks that drained nodes and small disks are avoided. billing has 100 MiB, on n1,
// n2 and n4.
func TestPlacementAvoidsDrainedNodesAndSmallDisks(t *testing.T) {
	const create, move = api.CellChange_CREATE_CELL, api.CellChange_MOVE_CELL
	for _, tt := range []struct {
		drained, small string
		q              *api.ChangeCellRequest
		want           string // the chosen nodes and the explicitly named drained nodes, or a part of the error
	}{
		{drained: "n5", q: &api.ChangeCellRequest{Change: move, From: "n4"}, want: "[n1 n2 n3] []"},
		{drained: "n2 n5", q: &api.ChangeCellRequest{Change: move, From: "n4"}, want: "[n1 n2 n3] []"},
		{drained: "n3 n5", q: &api.ChangeCellRequest{Change: move, From: "n4"}, want: "drained nodes: n3, n5"},
		{drained: "n5", q: &api.ChangeCellRequest{Change: move, From: "n4", To: "n5"}, want: "[n1 n2 n5] [n5]"},
		{drained: "n3 n5", q: &api.ChangeCellRequest{Change: move, On: []string{"n5", "n1"}}, want: "[n1 n5] [n5]"},
		{drained: "n3", q: &api.ChangeCellRequest{Change: move}, want: "n3 is drained"},
		{drained: "n5", q: &api.ChangeCellRequest{Change: create}, want: "[n1 n3 n4] []"},
		{drained: "n4 n5", q: &api.ChangeCellRequest{Change: create}, want: "[] []"},
		{
			drained: "n3 n4 n5",
			q:       &api.ChangeCellRequest{Change: create},
			want:    "only 2 nodes are healthy (not counting the drained nodes: n3, n4, n5)",
		},
		{drained: "n5", q: &api.ChangeCellRequest{Change: create, On: []string{"n5"}}, want: "[n5] [n5]"},
		{q: &api.ChangeCellRequest{Change: api.CellChange_DRAIN_NODE, From: "n4"}, want: "[] [n4]"},
		{q: &api.ChangeCellRequest{Change: api.CellChange_DRAIN_NODE}, want: "no node"},
		{small: "n5", q: &api.ChangeCellRequest{Change: move, From: "n4"}, want: "[n1 n2 n3]"},
		{small: "n3 n5", q: &api.ChangeCellRequest{Change: move, From: "n4"}, want: "needs 116 MiB of disk space, but n5 has 101 MiB free"},
		{small: "n3", q: &api.ChangeCellRequest{Change: move}, want: "but n3 has"},
		{small: "n5", q: &api.ChangeCellRequest{Change: move, From: "n4", To: "n5", Force: true}, want: "[n1 n2 n5]"},
		{small: "n1", q: &api.ChangeCellRequest{Change: move, From: "n4", To: "n5"}, want: "[n1 n2 n5]"},
	} {
		k := someCluster()
		findCellInfo(k.Cells, 2).StateBytes = 100 << 20
		for i, n := range k.Nodes {
			id := uint64(i + 1)
			k.Directory.Nodes = append(k.Directory.Nodes, machine.Node{ID: id, Name: n.Name, Voter: !n.Learner})
			if strings.Contains(tt.drained, n.Name) {
				k.Directory.Drained = append(k.Directory.Drained, id)
			}
			if strings.Contains(tt.small, n.Name) {
				n.DiskBytes, n.DiskFreeBytes = 1<<30, 101<<20
			}
		}
		tt.q.Name = "billing"
		if tt.q.Change == create {
			tt.q.Name, tt.q.Force = "new", true
		}
		op, e := Command(k, tt.q)
		got := e.GetMessage()
		if e == nil {
			got = fmt.Sprint(op.On, op.Named)
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("drained nodes %q, small disks %q: Command(%v) gave the nodes or error %q, want it to contain %q",
				tt.drained, tt.small, tt.q, got, tt.want)
		}
	}
}
