package coordinator

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/memorybudget"
	"github.com/conch-lock/conch/testkit/testnet"
)

// growHistory rewrites a key of a cell, which adds 256 KiB to the history each time.
func growHistory(t *testing.T, s *Server, cell string, mib int) {
	t.Helper()
	for range 4 * mib {
		putZeros(t, s, cell, "k", 128<<10)
	}
}

func putZeros(t *testing.T, s *Server, cell, key string, size int) {
	t.Helper()
	put := &api.PutOp{Key: []byte(key), Value: make([]byte, size)}
	if _, e := callInCell(t, s, cell, &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Put{Put: put}}}}); e != nil {
		t.Fatalf("a put in the cell %s failed: %v", cell, e)
	}
}

// TestFollowerThatNeedsMemoryHasLargestHistoryCompactedOnce checks that only the cell with the large history loses any, and that a
// measurement which still includes the dropped history causes no second compaction.
func TestFollowerThatNeedsMemoryHasLargestHistoryCompactedOnce(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		leader, follower := c.nodes[c.waitForLeader()], c.nodes[c.anyFollower()]
		createCells(t, leader, "small")
		growHistory(t, follower, "small", 2)
		growHistory(t, follower, DefaultCell, 6)
		time.Sleep(2 * memorybudget.ReclaimTime) // The growth is over.
		relief, history := follower.newMemoryReclaimer(), &follower.defaultCell.history
		measured := memorybudget.Usage{Needed: 29 << 20, Limit: 40 << 20} // 3 MiB above the target
		relief.measure = func() (memorybudget.Usage, uint64) { return measured, 1 }
		before := history.totalBytes.Load()

		eventually(t, "the follower's history to shrink by 3 MiB", func() bool {
			relief.step()
			return history.totalBytes.Load() < before-(11<<20)/4
		})
		relief.step()
		growHistory(t, follower, "small", 1) // gives a second compaction time to be applied
		if got := leader.defaultCell.history.retainedBytes.Load(); got < before-3<<20 || got > before-2<<20 {
			t.Errorf("the leader retains %d of %d bytes of history, want about 3 MiB less", got, before)
		}
		if got := follower.cells.lookup("small").compacted.Load(); got != 0 {
			t.Errorf("the cell small is compacted to revision %d, want it to keep its history", got)
		}
		var count uint64
		follower.defaultCell.loop.Do(t.Context(), func() { count = history.earlyCompactions })
		if count != 1 {
			t.Errorf("the follower has counted %d early compactions, want 1", count)
		}
	})
}

// TestOnlyFastWritesMakeHistoryGiveWayEarly writes as much history slowly as in a burst. A restart replays the slow writes quickly.
// A burst that has ended does not count, although the cell applies no entry after it.
func TestOnlyFastWritesMakeHistoryGiveWayEarly(t *testing.T) {
	testnet.RunVirtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		node := c.nodes[c.waitForLeader()]
		takeStep := func() {
			relief := node.newMemoryReclaimer()
			relief.measure = func() (memorybudget.Usage, uint64) {
				return memorybudget.Usage{Needed: 24 << 20, Limit: 40 << 20}, 1 // 4 MiB below Tight
			}
			relief.step()
		}
		for range 6 {
			time.Sleep(memorybudget.ReclaimTime)
			growHistory(t, node, DefaultCell, 1)
			takeStep()
		}
		c.killNode(0)
		node = c.startNode(0, nil)
		waitReady(t, node)
		growHistory(t, node, DefaultCell, 1)
		expectWholeHistory := func(after string) {
			t.Helper()
			takeStep()
			growHistory(t, node, DefaultCell, 1) // gives a compaction time to be applied
			if got := node.defaultCell.compacted.Load(); got != 0 {
				t.Fatalf("after %s, the history is compacted to revision %d, want it whole", after, got)
			}
		}
		expectWholeHistory("slow writes and a restart")
		growHistory(t, node, DefaultCell, 6)
		time.Sleep(2 * memorybudget.ReclaimTime)
		expectWholeHistory("a burst that has ended")
		growHistory(t, node, DefaultCell, 6)
		takeStep()
		eventually(t, "a compaction after a burst", func() bool { return node.defaultCell.compacted.Load() != 0 })
	})
}
