package cli

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
)

// Package e2e tests the commands for cells against real nodes.

func TestAuthEnableFailsAndNamesCellsThatStayOpen(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		c.Set(&api.ListCellsResponse{Cells: []*api.CellInfo{
			{Name: "default"}, {Name: "billing"}, {Name: "closed", Rights: api.RightsMode_RIGHTS_ON},
			{Name: "orders", Rights: api.RightsMode_RIGHTS_TRIAL},
		}})
		const want = "these cells stay open: billing, orders;"
		if got := execute(c, "auth", "enable"); got.code != 1 || !strings.Contains(got.err, want) {
			t.Errorf("auth enable: got %v, want exit code 1 and %q in stderr", got, want)
		}
	})
}

func TestCellMoveWarnsWhenReplicasDropBelowThree(t *testing.T) {
	for _, tt := range []struct{ line, before, then, says string }{
		{"cells move orders --on n1,n2", "n1 n2 n3", "n1 n2", "cell orders now runs on 2 nodes instead of 3"},
		{"members drain n3", "n1 n2 n3", "n1 n2", "cell orders now runs on 2 nodes instead of 3"},
		{"cells move orders --on n1,n2,n3", "n1 n2 n3 n4 n5", "n1 n2 n3", ""},
		{"cells move orders n3 n1", "n3", "n1", ""},
	} {
		clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
			on := func(nodes string) {
				c.Set(&api.ListCellsResponse{Cells: []*api.CellInfo{{Name: "orders", Nodes: strings.Fields(nodes), Settled: true}}})
			}
			on(tt.before)
			c.Set(&api.StatusResponse{Nodes: []*api.NodeStatus{{Name: "n3"}}})
			memcell.On(c, func(q *api.ChangeCellRequest) memcell.Fault {
				if q.GetChange() == api.CellChange_MOVE_CELL {
					on(tt.then)
				}
				return memcell.Answer(&api.ChangeCellResponse{})
			})
			got := execute(c, strings.Fields(tt.line)...)
			checkExit(t, tt.line, got, 0, tt.says)
			if tt.says == "" && got.err != "" {
				t.Errorf("%s: stderr is %q, want none", tt.line, got.err)
			}
		})
	}
}

func TestCellFlagFiltersCellListing(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		c.Set(&api.ListCellsResponse{Cells: []*api.CellInfo{{Name: "default"}, {Name: "billing"}, {Name: "orders"}}})
		got := execute(c, "--cell", "orders", "cells", "ls")
		if !strings.Contains(got.out, "orders") || strings.Contains(got.out, "billing") {
			t.Errorf("cells ls with --cell orders: got %v, want the cell orders in stdout and not the cell billing", got)
		}
		if got := executeWith(c, map[string]string{"CONCH_CELL": "orders"}, "cells", "ls"); !strings.Contains(got.out, "billing") {
			t.Errorf("cells ls with CONCH_CELL=orders: got %v, want %q in stdout", got, "billing")
		}
	})
}

func TestDrainListsCellsThatRemainOnNode(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		voters := []string{"n1", "n2", "n3"}
		c.Set(&api.ListCellsResponse{Cells: []*api.CellInfo{
			{Name: "default", Nodes: voters, Follows: true}, {Name: "orders", Nodes: voters, Follows: true},
			{Name: "billing", Nodes: voters[:2]},
		}})
		c.Set(&api.StatusResponse{Nodes: []*api.NodeStatus{{Name: "n3"}}})
		memcell.Fail[*api.ChangeCellRequest](c, memcell.Answer(&api.ChangeCellResponse{}))
		got := execute(c, "members", "drain", "n3")
		if got.code != 0 || !strings.Contains(got.err, "until you run conch members remove n3: orders\n") {
			t.Errorf("members drain: got %v, want exit code 0 and %q in stderr", got, "until you run conch members remove n3: orders\n")
		}
	})
}

func TestCellMoveWarnsWhenLeavingNodeThatServesItsEtcdOrRedisAPI(t *testing.T) {
	for _, tt := range []struct{ line, then, says string }{
		{
			"cells move orders n1 n4", "n2 n3 n4",
			"cell orders is leaving n1, where --etcd-cell serves it; etcd clients will fail there: point them at n2\n",
		},
		{"members drain n1", "n2 n3 n4", "cell orders is leaving n1, where --etcd-cell"},
		{
			"cells move orders --on n3,n4,n5", "n3 n4 n5",
			"leaving n2, where --redis-cell serves it; redis clients will fail there: restart n3, n4, n5 with --redis-cell orders",
		},
		{"cells move orders n3 n4", "n1 n2 n4", ""},
	} {
		clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
			on := func(nodes string) {
				c.Set(&api.ListCellsResponse{Cells: []*api.CellInfo{{Name: "orders", Nodes: strings.Fields(nodes), Settled: true}}})
			}
			on("n1 n2 n3")
			c.Set(&api.StatusResponse{Nodes: []*api.NodeStatus{
				{Name: "n1", Doors: "etcd-cell=orders"}, {Name: "n2", Doors: "etcd-cell=orders redis-cell=orders"},
				{Name: "n3", Doors: "etcd-cell=orders2"},
			}})
			memcell.On(c, func(q *api.ChangeCellRequest) memcell.Fault {
				if q.GetChange() == api.CellChange_MOVE_CELL {
					on(tt.then)
				}
				return memcell.Answer(&api.ChangeCellResponse{})
			})
			got := execute(c, strings.Fields(tt.line)...)
			checkExit(t, tt.line, got, 0, tt.says)
			if tt.says == "" && got.err != "" {
				t.Errorf("%s: stderr is %q, want none", tt.line, got.err)
			}
		})
	}
}

func TestStatusOfUnknownCellFailsAndSuggestsCellsLs(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		memcell.Fail[*api.Hello](c, memcell.Reject(api.Code_CELL_NOT_FOUND, "no such cell"))
		got := execute(c, "--cell", "nope", "--endpoints", "n1:1,n2:1,n3:1", "status")
		if got.code != app.ExitNoCluster || got.err != `conch: cell "nope" not found: list the cells with conch cells ls`+"\n" {
			t.Errorf("status of an unknown cell: got %v, want exit code %d and stderr %q",
				got, app.ExitNoCluster, `conch: cell "nope" not found: list the cells with conch cells ls`+"\n")
		}
	})
}
