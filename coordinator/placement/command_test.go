package placement

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
)

// someCluster has three voters and three other nodes, of which n6 is down. n4 has 1 GiB. billing is in use on n1, n2 and n4.
func someCluster() Cluster {
	k := Cluster{Directory: &machine.Directory{Cells: []*machine.CellRow{{
		Number: 2,
		Name:   "billing",
		On:     []string{"n1", "n2", "n4"},
		Wanted: []machine.Seat{
			{Node: 1, Name: "n1", Incarnation: 1}, {Node: 2, Name: "n2", Incarnation: 2}, {Node: 4, Name: "n4", Incarnation: 3},
		},
	}}}}
	var replicas []*api.CellReplica
	for i := 1; i <= 6; i++ {
		n := &api.NodeStatus{Name: fmt.Sprint("n", i), Learner: i > 3, Healthy: i < 6}
		k.Nodes = append(k.Nodes, n)
		if n.Healthy {
			replicas = append(replicas, &api.CellReplica{Node: n.Name, Number: 1, Role: "follower", Applied: 1, QuotaBytes: 512 << 20})
		}
	}
	k.Nodes[3].MemoryLimitBytes = 1 << 30
	replicas = append(replicas,
		&api.CellReplica{
			Node:       "n1",
			Number:     2,
			Stay:       1,
			Role:       "leader",
			Applied:    9,
			Sessions:   3,
			QuotaBytes: 256 << 20,
			Voters:     []uint32{1, 2, 3},
		},
		&api.CellReplica{Node: "n2", Number: 2, Stay: 2, Role: "follower", Applied: 8},
		&api.CellReplica{Node: "n4", Number: 2, Stay: 3, Problem: "its log is damaged"})
	k.Cells = Describe(k.Directory, k.Nodes, replicas)
	return k
}

func TestCellCreateMoveAndDeleteAreValidatedAndChooseNodes(t *testing.T) {
	const create, move, remove = api.CellChange_CREATE_CELL, api.CellChange_MOVE_CELL, api.CellChange_DELETE_CELL
	for _, c := range []struct {
		q    *api.ChangeCellRequest
		want string // the expected nodes, or a part of the error message
	}{
		{&api.ChangeCellRequest{Change: create, Name: "new"}, "[n3 n4 n5]"},
		{&api.ChangeCellRequest{
			Change: create, Name: "new", QuotaBytes: 257 << 20,
		}, "cells on n4, including default, would total 1025 MiB"},
		{&api.ChangeCellRequest{Change: create, Name: "new", QuotaBytes: 257 << 20, Force: true}, "[n3 n4 n5]"},
		{&api.ChangeCellRequest{Change: create, Name: "new", QuotaBytes: 8 << 30, On: []string{"n6", "n1"}}, "[n1 n6]"},
		{&api.ChangeCellRequest{Change: create, Name: "New"}, "invalid cell name"},
		{&api.ChangeCellRequest{Change: create, Name: "new", Administrator: &api.RightsCredential{Id: "x"}}, "hash of 32 bytes"},
		{&api.ChangeCellRequest{Change: create, Name: "new", Backup: &api.CellBackup{}}, "backup"},
		{&api.ChangeCellRequest{Change: move, Name: "billing", From: "n4"}, "[n1 n2 n5]"},
		{&api.ChangeCellRequest{Change: move, Name: "billing", From: "n1", To: "n3"}, "[n2 n3 n4]"},
		{&api.ChangeCellRequest{Change: move, Name: "billing", From: "n3", To: "n4"}, "[n1 n2 n4]"},
		{&api.ChangeCellRequest{Change: move, Name: "billing", From: "n3"}, "is not on"},
		{&api.ChangeCellRequest{Change: move, Name: "billing", From: "n11", To: "n4"}, "is not on"},
		{&api.ChangeCellRequest{Change: move, Name: "billing", From: "n1", To: "n2"}, "already on n2"},
		{&api.ChangeCellRequest{Change: move, Name: "billing", To: "n3"}, "a request to move a cell must"},
		{&api.ChangeCellRequest{Change: move, Name: "default"}, "conch members"},
		{&api.ChangeCellRequest{Change: remove, Name: "billing"}, "open sessions: 3"},
		{&api.ChangeCellRequest{Change: remove, Name: "billing", Force: true}, "[]"},
		{&api.ChangeCellRequest{Change: remove, Name: "other"}, "no cell"},
		{&api.ChangeCellRequest{Name: "billing"}, "it must be CREATE_CELL"},
	} {
		op, e := Command(someCluster(), c.q)
		got := e.GetMessage()
		if e == nil {
			got = fmt.Sprint(op.On)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("Command(%v) gave the nodes or error %q, want it to contain %q", c.q, got, c.want)
		}
	}
}

// TestNewCellExceedsNumberFromUserOrBackup checks which number the fencing tokens of a new cell must exceed.
func TestNewCellExceedsNumberFromUserOrBackup(t *testing.T) {
	for _, test := range []struct {
		backup *api.CellBackup
		above  uint64
		code   api.Code // the code of the error, if an error is expected
	}{
		{},
		{backup: &api.CellBackup{Above: 9}, above: 9},
		{backup: &api.CellBackup{Above: 1 << 50, Node: "n1", Id: 7}, above: 1 << 50},
		{backup: &api.CellBackup{Above: 9, Node: "n1"}, code: api.Code_INVALID_ARGUMENT},
	} {
		op, e := Command(someCluster(), &api.ChangeCellRequest{Change: api.CellChange_CREATE_CELL, Name: "new", Backup: test.backup})
		if e.GetCode() != test.code {
			t.Errorf("backup {%v}: Command returned the error %v with the code %v, want the code %v",
				test.backup, e, e.GetCode(), test.code)
		}
		if e == nil && op.Above != test.above {
			t.Errorf("backup {%v}: the command has Above = %d, want %d", test.backup, op.Above, test.above)
		}
	}
}

// TestQuotaIncreaseIsLimitedByNodeMemory checks that a quota can be raised only as far as the memory of the cell's nodes allows.
// The limit applies where several cells share a node and their quotas have fitted so far.
func TestQuotaIncreaseIsLimitedByNodeMemory(t *testing.T) {
	for _, c := range []struct {
		cell       string
		quota      uint64 // in MiB, like the limit
		node       int
		limit      uint64
		wouldBeMiB string // empty if the change is allowed
	}{
		{"billing", 512, 4, 1024, ""},
		{"billing", 513, 4, 1024, "1025"},
		{"default", 769, 4, 1024, "1025"},
		{"billing", 9000, 5, 1024, ""}, // the cell is not on that node
		{"default", 9000, 5, 1024, ""}, // the cell is alone on that node
		{"billing", 9000, 4, 700, ""},  // the quotas already exceed the limit
		{"billing", 9000, 4, 0, ""},
		{"unknown", 9000, 4, 1024, ""},
	} {
		k := someCluster()
		k.Nodes[3].MemoryLimitBytes = 0
		k.Nodes[c.node-1].MemoryLimitBytes = c.limit << 20
		e := CheckQuotaIncrease(k, c.cell, c.quota<<20)
		if (e == nil) != (c.wouldBeMiB == "") {
			t.Errorf("%+v: CheckQuotaIncrease returned the error %v, want %s",
				c, e, map[bool]string{true: "no error", false: "an error"}[c.wouldBeMiB == ""])
		}
		if want := "on n4, including default, would total " + c.wouldBeMiB + " MiB"; e != nil && !strings.Contains(e.GetMessage(), want) {
			t.Errorf("%+v: CheckQuotaIncrease returned the error %q, want it to contain %q", c, e.GetMessage(), want)
		}
	}
}

func TestQuotasMayExceedBudgetThatOnlyFollowsMachine(t *testing.T) {
	for machineMiB, wantRejected := range map[uint64]bool{1000: false, 4000: true} {
		k := someCluster()
		k.Nodes[3].MemoryLimitBytes = 900 << 20
		for _, r := range k.Cells.Cells[0].Replicas {
			r.MachineMemoryBytes = machineMiB << 20
		}
		if e := CheckQuotaIncrease(k, "billing", 9000<<20); (e != nil) != wantRejected {
			t.Errorf("on a machine with %d MiB, raising a quota returned the error %v, want rejected = %t", machineMiB, e, wantRejected)
		}
		if e := k.checkQuotaFits([]string{"n4"}, nil, 9000<<20, false); (e != nil) != wantRejected {
			t.Errorf("on a machine with %d MiB, placing a cell returned the error %v, want rejected = %t", machineMiB, e, wantRejected)
		}
	}
}

// TestNodeThatACellNeedsIsNotRemovable checks that a node cannot be removed while a cell is assigned to it, or while a cell could
// not continue without it.
func TestNodeThatACellNeedsIsNotRemovable(t *testing.T) {
	k := someCluster()
	keeps := func(id uint64) string {
		return WhyNotRemovable(k.Directory, k.Cells, machine.Node{ID: id, Name: fmt.Sprint("n", id)})
	}
	if !strings.Contains(keeps(1), "members drain n1") || keeps(3) != "" {
		t.Errorf("WhyNotRemovable = %q for n1 and %q for n3, want a hint to drain n1, and no reason for n3", keeps(1), keeps(3))
	}
	k.Directory.Cells[0].On = nil
	if !strings.Contains(keeps(2), "1 of its 3 nodes") || keeps(4) != "" {
		t.Errorf("WhyNotRemovable = %q for n2 and %q for n4, want \"1 of its 3 nodes\" for n2 and no reason for n4",
			keeps(2), keeps(4))
	}
}
