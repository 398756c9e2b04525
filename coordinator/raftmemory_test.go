package coordinator

import (
	"bytes"
	"io"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/testing/testnet"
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
