package coordinator

import (
	"errors"
	"io"
	"strings"

	"github.com/conch-lock/conch/internal/memorybudget"
)

// This file keeps snapshots and the Raft log within the node's memory and disk space.

// Restore implements [raftnode.Machine]. It frees the old state first, because a node may lack the memory for two states. The old
// state is of no use after an error either: the replica then stops, or loads another snapshot.
func (m raftMachine) Restore(r io.Reader, index, term uint64) error {
	s := m.server
	s.backups.source.AbortAll(errors.New("backup aborted: the node installed a snapshot from the leader"))
	s.peers.Restored()
	if s.page != nil {
		s.page.Restored()
	}
	s.loop.SetStateLost(true)
	if err := m.Machine().Restore(strings.NewReader(""), 0, 0); err != nil {
		return err
	}
	err := m.Cell.Restore(r, index, term)
	s.loop.SetStateLost(err != nil)
	return err
}

// SnapshotBytes lets the Raft group keep its log in proportion to the state, and within the memory budget: the log may use half of the
// result.
func (m raftMachine) SnapshotBytes() int64 {
	size := m.Machine().Store().SnapshotBytes()
	if maxLog := m.server.memoryUsage().MaxLogBytes(); size/2 > maxLog {
		return 2 * maxLog
	}
	return size
}

// FreeDiskBytes lets the Raft group keep its log short while the disk is low on space. All cells of the node may need their snapshots at
// once, so each gets only its share.
func (m raftMachine) FreeDiskBytes() uint64 {
	return m.server.cfg.disk.Share(&m.server.diskClaim, m.Machine().Store().SnapshotBytes())
}

// memoryUsage returns the node's last measurement of its memory. Only the loop may call it.
func (s *cellServer) memoryUsage() (u memorybudget.Usage) {
	u.Needed, u.Limit = s.peers.Memory()
	return u
}
