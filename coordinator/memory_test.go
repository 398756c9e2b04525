package coordinator

import (
	"bytes"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/sysinfo"
	"github.com/conch-lock/conch/coordinator/peers"
	"github.com/conch-lock/conch/testkit/testnet"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestPutsAreRejectedWhileFollowerIsLowOnMemory checks that the cell rejects commands that grow its state while a follower is
// low on memory. The cell accepts them again when the follower has enough memory or is gone.
func TestPutsAreRejectedWhileFollowerIsLowOnMemory(t *testing.T) {
	tier.Require(t, tier.CI, "writes until a node is low on memory")
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		small := c.anyFollower()
		var needed atomic.Uint64
		limit := func(i int) {
			s := c.nodes[i].defaultCell
			s.loop.Do(t.Context(), func() { s.cfg.measureMemory = func() (uint64, uint64) { return needed.Load(), 1000 } })
		}
		limit(small)
		name := c.members[small].Name
		a := connectClient(t, c.addressOf(c.waitForLeader()))
		refused := func(a *testClient) bool {
			e := a.callAndWait(&api.Request{
				Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte("k")}}}}}},
			}).GetError()
			if e != nil && (e.GetCode() != api.Code_NO_SPACE ||
				!strings.Contains(e.GetMessage(), "node "+name+" is close to its memory limit")) {
				t.Fatalf("a write got %v, want no error or NO_SPACE that names the memory limit of node %s", e, name)
			}
			return e != nil
		}
		status := func() *api.StatusResponse {
			return a.mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}).GetStatus()
		}
		needed.Store(840)
		eventually(t, "the status to show 840 bytes in use", func() bool { return stateOf(t, a, name).GetMemoryBytes() == 840 })
		if n := stateOf(t, a, name); n.GetMemoryLimitBytes() != 1000 {
			t.Errorf("the node's status has a memory limit of %d bytes, want 1000", n.GetMemoryLimitBytes())
		}
		if short := status().GetShortOfMemory(); short != "" {
			t.Errorf("at 84 %% of the memory limit, the status names %q as low on memory, want no node", short)
		}
		if refused(a) {
			t.Errorf("at 84 %% of the memory limit of %s, a write was rejected, want it to be accepted", name)
		}
		needed.Store(860)
		eventually(t, "a write to be rejected at 86 %", func() bool { return refused(a) })
		if s := status(); s.GetShortOfMemory() != name {
			t.Errorf("the status names %q as low on memory, want %q", s.GetShortOfMemory(), name)
		}
		if e := putInCell(t, c.nodes[c.waitForLeader()], DefaultCell); !strings.Contains(e.GetMessage(), "Largest consumers: ") {
			t.Errorf("a put got the error %v, want it to name the largest consumers of memory", e)
		}
		eventually(t, "the node to be read-only", func() bool { return stateOf(t, a, name).GetState() == string(peers.ReadOnly) })
		a.mustCall(&api.Request{
			Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: []byte("k")}}}}}},
		})

		needed.Store(760) // some memory is free, but not enough
		eventually(t, "the status to show 760 bytes in use", func() bool { return stateOf(t, a, name).GetMemoryBytes() == 760 })
		if !refused(a) {
			t.Error("a write was accepted when memory use fell to 76 % of the limit, want it to be rejected still")
		}
		needed.Store(740)
		eventually(t, "a write to be accepted at 74 %", func() bool { return !refused(a) })

		needed.Store(999)
		eventually(t, "a write to be rejected at 99.9 %", func() bool { return refused(a) })
		c.killNode(small)
		eventually(t, "a write to be accepted after the node is gone", func() bool { return !refused(a) })
	})
}

func TestMeasuredProcessMemoryRisesAndFallsWithAllocations(t *testing.T) {
	needed := func() uint64 {
		runtime.GC()
		n, _ := sysinfo.ProcessMemory()
		return n
	}
	const size = 64 << 20
	before := needed()
	held := bytes.Repeat([]byte("x"), size)
	with := needed()
	runtime.KeepAlive(held)
	after := needed()
	if with < before+size*9/10 {
		t.Errorf("allocating %d bytes changed the memory use from %d to %d, want a rise of at least %d", size, before, with, size*9/10)
	}
	if after > with-size*9/10 {
		t.Errorf("freeing %d bytes changed the memory use from %d to %d, want a drop of at least %d", size, with, after, size*9/10)
	}
}
