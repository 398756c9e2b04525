package coordinator

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/admission"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/memorybudget"
	"github.com/conch-lock/conch/testkit/testnet"
)

// readHook is an empty reader that calls a function.
type readHook func()

func (f readHook) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestOldStateIsFreedBeforeSnapshotIsRead(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		s := newTestCluster(t, 1, nil).nodes[0]
		eventually(t, "a put to succeed", func() bool { return putInCell(t, s, DefaultCell) == nil })
		var during, after uint64
		s.defaultCell.loop.Do(t.Context(), func() {
			m := s.defaultCell.cell.Machine()
			var state, piece []byte
			source := m.Snapshot()
			for done := false; !done; {
				piece, done = source.Next(piece)
				state = append(state, piece...)
			}
			source.Close()
			index, term := m.Applied()
			in := io.MultiReader(readHook(func() { during = m.Store().Len(store.Keys) }), bytes.NewReader(state))
			if err := s.defaultCell.raftMachine().Restore(in, index, term); err != nil {
				t.Error(err)
			}
			after = m.Store().Len(store.Keys)
		})
		if during != 0 || after != 1 {
			t.Errorf("the node has %d keys while it reads the snapshot and %d afterwards, want 0 and 1", during, after)
		}
	})
}

// A group that stops after a failed load still runs the functions that were queued during the load.
func TestEmptyStateIsNotServedAfterSnapshotFailsToLoad(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		s := newTestCluster(t, 1, nil).nodes[0]
		createCells(t, s, "a")
		eventually(t, "a put to succeed", func() bool { return putInCell(t, s, "a") == nil })
		read := &api.RangeRequest{Key: []byte("k"), Serializable: true}
		if _, e := callInCell(t, s, "a", read); e != nil {
			t.Fatalf("the read before the load failed: %v", e)
		}
		cell := s.cells.lookup("a")
		loading := make(chan struct{})
		go cell.loop.Do(t.Context(), func() {
			close(loading)
			for cell.loop.QueueLen() == 0 {
				time.Sleep(time.Millisecond)
			}
			panic(cell.raftMachine().Restore(strings.NewReader("no snapshot"), 100, 1)) // stops the group
		})
		<-loading
		response, e := (&Local{server: s}).Do(t.Context(), Caller{Cell: "a"}, read)
		if e.GetCode() != api.Code_UNAVAILABLE {
			t.Errorf("the read during the load got %v and the error %v, want UNAVAILABLE", response, e)
		}
	})
}

func TestMeasuredSpareMemoryExcludesSentResponses(t *testing.T) {
	sent := weak.Make(new([1 << 20]byte))
	s := &cellServer{cfg: cellConfig{shared: newSharedResources(), load: admission.NewLoad(1)}}
	s.cfg.measureMemory = func() (needed, limit uint64) {
		if sent.Value() != nil {
			return 80 << 20, 100 << 20
		}
		return 20 << 20, 100 << 20
	}
	s.cfg.load.Responses.SetMemory(memorybudget.Usage{Needed: 80 << 20, Limit: 100 << 20})
	if usage, _ := (memoryMeter{s}).Measure(); usage.Spare() != 60<<20 {
		t.Errorf("the measured spare memory is %d MiB, want 60 MiB", usage.Spare()>>20)
	}
}
