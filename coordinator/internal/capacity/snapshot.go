package capacity

import (
	"fmt"
	"io"
	"sync"
	"syscall"
	"time"

	"github.com/conch-lock/conch/coordinator/placement"
)

const (
	// spaceCheckBytes is how much of a snapshot is written between two measurements of the free disk space.
	spaceCheckBytes = 1 << 20
	// spaceRetryInterval is how long a snapshot that did not fit is not tried again, unless disk space is freed. The cell may have
	// become smaller by then.
	spaceRetryInterval = 10 * time.Minute
)

// SnapshotGuard keeps the first snapshot of a new replica from filling the disk, on which the logs of all cells depend. It
// aborts a transfer that reaches [placement.DiskReserve]. The cell manager then stops the replica, so that the leader does not send
// the snapshot again.
type SnapshotGuard struct {
	Measure func() (total, free uint64) // returns the size and free space of the disk in bytes; a total of 0 means unknown
	OnAbort func()                      // called after each aborted transfer

	mu      sync.Mutex
	lastErr *diskSpaceError // nil unless the last transfer was aborted
}

// diskSpaceError reports a snapshot that did not fit on the disk.
type diskSpaceError struct {
	free uint64 // bytes, before the transfer
	at   time.Time
}

func (e *diskSpaceError) Error() string {
	return fmt.Sprintf("%s for the cell's data (%d MiB free, of which %d MiB are reserved)",
		placement.NoDiskSpace, e.free>>20, placement.DiskReserve>>20)
}

func (*diskSpaceError) Unwrap() error { return syscall.ENOSPC }

// Err returns the error of the last transfer if that transfer was aborted.
func (s *SnapshotGuard) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastErr == nil {
		return nil
	}
	return s.lastErr
}

// Retry forgets an aborted transfer if a new transfer may succeed. Otherwise it returns the error of the aborted transfer.
func (s *SnapshotGuard) Retry() error {
	_, free := s.Measure()
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.lastErr; e != nil && free < e.free+placement.DiskReserve/2 && time.Since(e.at) < spaceRetryInterval {
		return e
	}
	s.lastErr = nil
	return nil
}

// Limit returns a reader that fails before the snapshot uses the disk's reserve.
func (s *SnapshotGuard) Limit(content io.Reader) io.Reader {
	total, free := s.Measure()
	if total == 0 {
		return content
	}
	return &spaceLimitedReader{space: s, content: content, freeBefore: free}
}

type spaceLimitedReader struct {
	space      *SnapshotGuard
	content    io.Reader
	freeBefore uint64 // bytes, before the transfer
	allowed    int    // bytes that may be read until the next measurement
}

func (r *spaceLimitedReader) Read(p []byte) (int, error) {
	if r.allowed == 0 {
		if err := r.check(); err != nil {
			return 0, err
		}
		r.allowed = spaceCheckBytes
	}
	n, err := r.content.Read(p[:min(len(p), r.allowed)])
	r.allowed -= n
	return n, err
}

func (r *spaceLimitedReader) check() error {
	s := r.space
	if err := s.Err(); err != nil {
		return err
	}
	if total, free := s.Measure(); total == 0 || free >= placement.DiskReserve {
		return nil
	}
	e := &diskSpaceError{free: r.freeBefore, at: time.Now()}
	s.mu.Lock()
	s.lastErr = e
	s.mu.Unlock()
	s.OnAbort()
	return e
}
