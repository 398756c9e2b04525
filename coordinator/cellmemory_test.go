package coordinator

import (
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestLowMemoryRejectsPutsOnlyInTheLargestCell checks that a node that is low on memory rejects growth in the cell that used up
// the memory, and in no other cell.
func TestLowMemoryRejectsPutsOnlyInTheLargestCell(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		s := newMemNode(t, nil).Server
		createCells(t, s, "big", "small")
		for _, name := range []string{"big", "small"} {
			eventually(t, "the cell to serve", func() bool { return putInCell(t, s, name) == nil })
		}
		put := &api.PutOp{Key: []byte("large"), Value: make([]byte, 500<<10)}
		if _, e := callInCell(t, s, "big", &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Put{Put: put}}}}); e != nil {
			t.Fatalf("the large put in the cell big failed: %v", e)
		}
		const limit = 10 << 20
		for _, cell := range s.cells.runningServers() {
			cell.loop.Do(t.Context(), func() { cell.cfg.measureMemory = func() (uint64, uint64) { return limit, limit } })
		}
		eventually(t, "big to reject growth", func() bool { return putInCell(t, s, "big").GetCode() == api.Code_NO_SPACE })
		for _, name := range []string{"small", DefaultCell} {
			cell := s.cells.lookup(name)
			eventually(t, "the shortage to be measured", func() bool {
				measured := make(chan uint64, 1)
				return cell.loop.Do(t.Context(), func() {
					needed, _ := cell.peers.Memory()
					measured <- needed
				}) && <-measured == limit
			})
			if e := putInCell(t, s, name); e != nil {
				t.Errorf("a put in the cell %s got the error %v, want none: only the cell big uses much memory", name, e)
			}
		}
		eventually(t, "the status of default to name the node", func() bool {
			status, _ := callInCell(t, s, "", &api.StatusRequest{Look: true})
			return slices.ContainsFunc(status.(*api.StatusResponse).GetLooks(), func(l *api.Look) bool {
				return l.GetWhat() == "memory" && strings.Contains(l.GetText(), "n1 is LOW ON MEMORY")
			})
		})
	})
}
