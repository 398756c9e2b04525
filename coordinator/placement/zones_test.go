package placement

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
)

// zonedCluster returns a cluster with the cell x on the given nodes. The first three nodes are the voters. The first letter of a node's
// name is its zone, and u stands for no zone. A node with the suffix "-" is down, and one with "!" has a full disk.
func zonedCluster(nodes, on string) Cluster {
	row := &machine.CellRow{Number: 2, Name: "x", On: strings.Fields(on)}
	for _, name := range row.On {
		row.Wanted = append(row.Wanted, machine.Seat{Name: name})
	}
	k := Cluster{Directory: &machine.Directory{Cells: []*machine.CellRow{row}}}
	for i, word := range strings.Fields(nodes) {
		n := &api.NodeStatus{Name: word[:2], Zone: strings.Trim(word[:1], "u"), Learner: i >= 3, Healthy: !strings.HasSuffix(word, "-")}
		if strings.HasSuffix(word, "!") {
			n.DiskBytes = 1 << 30
		}
		k.Nodes = append(k.Nodes, n)
	}
	k.Cells = Describe(k.Directory, k.Nodes, nil)
	return k
}

func TestCellPlacementAvoidsQuorumInOneZoneUnlessOverridden(t *testing.T) {
	create := func(force bool, on ...string) *api.ChangeCellRequest {
		return &api.ChangeCellRequest{Change: api.CellChange_CREATE_CELL, Name: "new", Force: force, On: on}
	}
	move := func(force bool, from, to string) *api.ChangeCellRequest {
		return &api.ChangeCellRequest{Change: api.CellChange_MOVE_CELL, Name: "x", Force: force, From: from, To: to}
	}
	for _, c := range []struct {
		name, nodes, on string
		q               *api.ChangeCellRequest
		want            string // the expected nodes, or a part of the error message
	}{
		{"a new cell is spread", "a1 b1 c1 a2 a3 c2 r1", "a1 b1 c1", create(false), "[a2 b1 c2]"},
		{"zones need all voters", "a1 b1 u1 a2 a3 r1", "a1 b1 u1", create(false), "[a2 a3 r1]"},
		{"a recovery site makes no fleet", "a1 b1 c1 r1 u1", "a1 b1 c1", create(false), "[]"},
		{"a zone is down", "a1 b1 c1- a2", "a1 b1 c1", create(false), "would run on a1, a2, b1, and lose quorum without zone a"},
		{"a forced creation", "a1 b1 c1- a2", "a1 b1 c1", create(true), "[a1 a2 b1]"},
		{"named nodes are obeyed", "a1 b1 c1 a2 r1", "a1 b1 c1", create(false, "a1", "a2", "r1"), "[a1 a2 r1]"},
		{"two zones share one critical zone", "b1 b2 a1 a2 a3", "a1 b1 b2", create(false), "[a2 b1 b2]"},
		{"a move stays in its zone", "a1 b1 c1 a2 c2", "a1 b1 c2", move(false, "c2", ""), "[a1 b1 c1]"},
		{"a move repairs a placement", "a1 b1 c1 a2 a3", "a1 a2 b1", move(false, "a2", ""), "[a1 b1 c1]"},
		{"a move keeps a critical zone", "a1 b1 c1- a2 a3", "a1 a2 b1", move(false, "a2", ""), "[a1 a3 b1]"},
		{"the last node of a zone", "a1 b1 c1 a2 r1", "a1 b1 c1", move(false, "c1", ""), "without zone a"},
		{"a forced move avoids the recovery site", "a1 b1 c1 a2 r1", "a1 b1 c1", move(true, "c1", ""), "[a1 a2 b1]"},
		{"only the recovery site is free", "a1 b1 c1 r1", "a1 b1 c1", move(true, "c1", ""), "nodes outside the voters' zones: r1"},
		{"a named target is obeyed", "a1 b1 c1 a2", "a1 b1 c1", move(false, "c1", "a2"), "[a1 a2 b1]"},
		{"the right zone has no disk space", "a1 b1 c1 a2 c2!", "a1 b1 c1", move(false, "c1", ""), "but c2 has 0 MiB free"},
		{"two zones reject no move", "a1 a2 b1 b2", "a1 a2 b1", move(false, "a2", ""), "[a1 b1 b2]"},
	} {
		op, e := Command(zonedCluster(c.nodes, c.on), c.q)
		got := e.GetMessage()
		if e == nil {
			got = fmt.Sprint(op.On)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: Command gave the nodes or error %q, want it to contain %q", c.name, got, c.want)
		}
	}
}
