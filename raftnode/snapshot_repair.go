package raftnode

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"sync/atomic"
	"syscall"

	"github.com/conch-lock/conch/raftnode/snapshot"
)

// A leader reads its snapshot only to send it. If the file is then corrupt or missing, the leader writes a new snapshot from its
// state in memory, even if it has applied nothing since. Meanwhile raftLog.snapshot is nil, so that Raft sends no snapshot.

// errWrongSnapshot is wrapped if a snapshot file is intact, but is not the snapshot that its name says.
var errWrongSnapshot = errors.New("the file contains another snapshot")

// unreadableSnapshot is a snapshot file that a transfer could not read.
type unreadableSnapshot struct {
	index uint64
	err   error
}

// readFailures passes an unreadable snapshot from the goroutine of a transfer to the replica. The result of the transfer does not
// suffice, because the transport may report the receiver's rejection instead.
type readFailures struct {
	last atomic.Pointer[unreadableSnapshot]
}

// record notes err if it shows that the file is damaged. Other errors, such as a lack of file descriptors, pass by themselves.
func (f *readFailures) record(index uint64, err error) {
	var corrupt *snapshot.CorruptError
	if errors.As(err, &corrupt) || errors.Is(err, errWrongSnapshot) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EIO) {
		f.last.Store(&unreadableSnapshot{index, err})
	}
}

// watch records the failure to open or read the snapshot at index.
func (f *readFailures) watch(index uint64, open func() (io.ReadCloser, error)) (io.ReadCloser, error) {
	content, err := open()
	if err != nil {
		f.record(index, err)
		return nil, err
	}
	return watchedSnapshot{ReadCloser: content, index: index, failures: f}, nil
}

type watchedSnapshot struct {
	io.ReadCloser
	index    uint64
	failures *readFailures
}

// Read implements io.Reader.
func (w watchedSnapshot) Read(p []byte) (int, error) {
	n, err := w.ReadCloser.Read(p)
	if err != nil {
		w.failures.record(w.index, err)
	}
	return n, err
}

// withdrawUnreadable makes a new snapshot due if a transfer could not read the newest snapshot.
func (s *snapshotStore) withdrawUnreadable() {
	if s.snapshotSends.failures.last.Load() == nil {
		return
	}
	bad := s.snapshotSends.failures.last.Swap(nil)
	if s.log.snapshot == nil || bad.index != s.files[0].index {
		return
	}
	s.cfg.Logger.Error().Err(bad.err).Uint64("index", bad.index).Msg("snapshot is corrupt; writing a new snapshot")
	s.log.snapshot, s.log.snapshotWanted = nil, true
	_ = s.cfg.FS.MkdirAll(s.dir()) // the directory may be gone too; if this fails, so does the new snapshot
}

// supersedes reports whether a snapshot at index would be better than the newest snapshot on disk.
func (s *snapshotStore) supersedes(index uint64) bool {
	return index > s.files[0].index || (index == s.files[0].index && s.log.snapshot == nil)
}

// removeWithdrawn removes all earlier snapshots if f, whose marker is durable, replaces an unreadable snapshot. Whatever has damaged
// that file may have damaged the older one too.
func (s *snapshotStore) removeWithdrawn(f snapshotFile) error {
	if s.log.snapshot != nil {
		return nil
	}
	old := slices.DeleteFunc(s.files, func(old snapshotFile) bool { return old.path == f.path })
	s.files = nil
	return s.remove(old)
}
