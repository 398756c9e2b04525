package coordinator

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/testnet"
)

// callInCell sends a request to a cell on a node, and repeats the request while the node asks for a retry.
func callInCell(t *testing.T, s *Server, cell string, q any) (answer any, e *api.Error) {
	t.Helper()
	eventually(t, "a response from the cell "+cell, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		answer, e = (&Local{server: s}).Do(ctx, Caller{Cell: cell}, q)
		switch e.GetCode() {
		case api.Code_NOT_ENABLED, api.Code_NO_LEADER, api.Code_UNAVAILABLE, api.Code_UNKNOWN_OUTCOME:
			return false
		}
		return true
	})
	return answer, e
}

func createCells(t *testing.T, s *Server, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, e := callInCell(t, s, "", &api.ChangeCellRequest{Change: api.CellChange_CREATE_CELL, Name: name, Nonce: 1}); e != nil {
			t.Fatalf("creating the cell %s failed: %v", name, e)
		}
	}
}

func putInCell(t *testing.T, s *Server, cell string) *api.Error {
	t.Helper()
	_, e := callInCell(t, s, cell, &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte("k")}}}}})
	return e
}

// TestPanicOrDivergedStateStopsOnlyOneReplicaOfOneCell checks that a panic or a diverged state stops only one cell on one node.
// The cell's other replicas and the other cells keep running.
func TestPanicOrDivergedStateStopsOnlyOneReplicaOfOneCell(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		s := c.nodes[0]
		createCells(t, s, "panics", "differs", "well")
		for name, fail := range map[string]func(*cellServer){
			"panics": func(cell *cellServer) {
				_ = cell.loop.Group.Do(func() {
					cell.cell.Machine().Begin()
					panic("panics while it applies")
				})
			},
			"differs": func(cell *cellServer) { cell.cfg.host.StopDiverged(7) },
		} {
			eventually(t, "the cell to serve", func() bool { return putInCell(t, s, name) == nil })
			fail(s.cells.lookup(name))
			eventually(t, "the cell list to show the reason for the failure", func() bool {
				list, _ := callInCell(t, c.nodes[1], "", &api.ListCellsRequest{})
				for _, info := range list.(*api.ListCellsResponse).GetCells() {
					if _, reason, _ := strings.Cut(info.GetProblem(), "failed on n1: "); info.GetName() == name {
						return strings.Contains(strings.Split(reason, ";")[0], name)
					}
				}
				return false
			})
			eventually(t, "a redirect to the two other nodes", func() bool { return len(putInCell(t, s, name).GetEndpoints()) == 2 })
			eventually(t, "another node to serve", func() bool { return putInCell(t, c.nodes[1], name) == nil })
		}
		eventually(t, "the other cells to serve", func() bool { return putInCell(t, s, "well") == nil && putInCell(t, s, "") == nil })
		stopServer(t, s)
		s = c.startNode(0, nil)
		eventually(t, "the cell that panicked to serve again, and the diverged cell to stay stopped", func() bool {
			r := s.cells.replicas()["differs"]
			return r != nil && strings.Contains(r.failure, "at entry 7") && putInCell(t, s, "panics") == nil
		})
	})
}

// TestFailedFsyncInOneCellStopsNode checks that a failed fsync in one cell stops the node, because all its cells share the disk.
func TestFailedFsyncInOneCellStopsNode(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		var failing atomic.Bool
		memory := memdisk.New()
		memory.SetHook(func(op memdisk.Op) error {
			if failing.Load() && op.Kind == memdisk.OpSync && strings.Contains(op.Name, "cells/billing/log") {
				return syscall.EIO
			}
			return nil
		})
		s := newMemNode(t, func(cfg *Config) { cfg.FS = memory }).Server
		createCells(t, s, "billing")
		eventually(t, "the cell to serve", func() bool { return putInCell(t, s, "billing") == nil })
		billing := s.cells.lookup("billing")
		failing.Store(true)
		billing.loop.ProposeAsync(&machine.Hash{})
		eventually(t, "the node to stop", func() bool { return s.Err() != nil })
		<-s.Done()
		if !errors.Is(s.Err(), syscall.EIO) {
			t.Errorf("the node stopped with %v, want EIO", s.Err())
		}
	})
}

// TestRaisingCellQuotaBeyondNodeMemoryIsRejected checks that a cell's quota cannot be raised beyond the memory of its node, and can be
// raised within that memory while `default` is unavailable.
func TestRaisingCellQuotaBeyondNodeMemoryIsRejected(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		s := c.nodes[0]
		s.defaultCell.loop.Do(t.Context(), func() { s.defaultCell.cfg.measureMemory = func() (uint64, uint64) { return 1, 1 << 30 } })
		eventually(t, "the limit to be measured", func() bool {
			var limit uint64
			s.defaultCell.loop.Do(t.Context(), func() { _, limit = s.defaultCell.peers.Memory() })
			return limit == 1<<30
		})
		quota := func(cell string, mib uint64, want api.Code) {
			t.Helper()
			if _, e := callInCell(t, s, cell, &api.ConfigureRequest{QuotaBytes: mib << 20}); e.GetCode() != want {
				t.Fatalf("setting a quota of %d MiB for the cell %s got the error %v, want the code %v", mib, cell, e, want)
			}
		}
		var allowed api.Code
		quota("default", 512, allowed)
		quota("default", 4096, allowed) // `default` is the only cell
		quota("default", 512, allowed)
		eventually(t, "the cell to be created", func() bool {
			_, e := callInCell(t, s, "", &api.ChangeCellRequest{
				Change: api.CellChange_CREATE_CELL, Name: "billing", On: []string{"n1"}, Nonce: 1,
			})
			return e == nil
		})
		eventually(t, "the cell to serve", func() bool { return putInCell(t, s, "billing") == nil })
		quota("default", 769, api.Code_CELL_REFUSED)
		c.killNode(1)
		c.killNode(2)
		quota("billing", 513, api.Code_CELL_REFUSED)
		quota("billing", 512, allowed)
	})
}

// TestStreamOpenedOnStoppingCellIsClosed checks that a stream that opens while its cell is stopping is closed, instead of waiting for
// events forever.
func TestStreamOpenedOnStoppingCellIsClosed(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		s := newMemNode(t, nil).Server
		createCells(t, s, "billing")
		eventually(t, "the cell to serve", func() bool { return putInCell(t, s, "billing") == nil })
		s.cells.lookup("billing").loop.Close()
		st := (&Local{server: s}).Stream(Caller{Cell: "billing"})
		defer st.Close()
		if _, e := st.Take(); e.GetCode() != api.Code_UNAVAILABLE {
			t.Errorf("the stream of a stopping cell ended with %v, want UNAVAILABLE", e)
		}
	})
}
