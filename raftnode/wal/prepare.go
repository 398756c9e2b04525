package wal

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"github.com/conch-lock/conch/raftnode/disk"
)

const (
	preparedName = "next.tmp"

	// prepareStep is how much of the next segment is prepared at once: about a
	// millisecond on a disk that writes 250 MB/s.
	prepareStep = 256 << 10

	// prepareLead says how much faster the next segment grows than the active one: by one
	// part in so many. It is ready while the active one still has a ninth of its room, and
	// at least that much can be appended after a full disk is noticed.
	prepareLead = 8
)

// prepared is the file that becomes the next segment.
type prepared struct {
	file disk.File
	size int64 // zeros written and synced
	step *step // the step under way, which alone may use the file; nil: none
}

// step extends the prepared file.
type step struct {
	file  disk.File
	zeros []byte
	from  int64
	size  int64 // of the file afterwards

	begun  atomic.Bool // a goroutine has claimed the step
	result chan stepped
}

// stepped is the result of a step.
type stepped struct {
	err     error
	unknown bool // the sync failed, so the file's content is unknown
}

// run performs the step. The caller must have claimed it.
func (s *step) run() (r stepped) {
	for at := s.from; at < s.size; {
		n := min(int64(len(s.zeros)), s.size-at)
		if _, err := s.file.WriteAt(s.zeros[:n], at); err != nil {
			return stepped{err: err}
		}
		at += n
	}
	err := s.file.Sync()
	return stepped{err, err != nil}
}

// claim reserves the step for the caller, to run or to cancel it. False: another
// goroutine has claimed it.
func (s *step) claim() bool { return s.begun.CompareAndSwap(false, true) }

// prepareAhead starts the next step of the prepared segment if that is not far enough
// ahead of the used part of the active one. A full disk is recorded, but is not an
// error yet.
func (l *Log) prepareAhead() error {
	if err := l.noted(l.collect()); err != nil {
		return err
	}
	size, active := l.nextSize(), l.segments[len(l.segments)-1].size
	used := l.pos * max(size, active) / active // the same part of the next segment, which may be larger
	wanted := min(size, used+used/prepareLead+prepareStep)
	if l.next.size < wanted && l.next.step == nil && !l.paused {
		s, err := l.begin(min(size, l.next.size+prepareStep))
		if err != nil {
			return l.noted(err)
		}
		l.background(func() {
			if s.claim() {
				s.result <- s.run()
			}
		})
		if err := l.noted(l.collect()); err != nil {
			return err
		}
	}
	if l.next.size >= wanted {
		l.noSpace, l.paused = false, false
	}
	return nil
}

// Prepared handles the result of work in the background, if that has ended, and continues
// it. So a failed disk is noticed before the next append, and the next segment gets ready
// without one. An error is final, as in Append.
func (l *Log) Prepared() error {
	if l.err == nil {
		l.err = l.prepareAhead()
	}
	return l.err
}

// Retry tries again to prepare the next segment after the disk was full. Call it from
// time to time while [Log.Full] is true. An error is final, as in Append.
func (l *Log) Retry() error {
	l.paused = false
	return l.Prepared()
}

// Full reports whether the disk had no room when the next segment was last prepared. See
// Stats.NoSpace.
func (l *Log) Full() bool { return l.noSpace }

// noted pauses the preparation if a step failed because the disk is full. It returns all
// other errors.
func (l *Log) noted(err error) error {
	if !isNoSpace(err) {
		return err
	}
	l.noSpace, l.paused = true, true
	return nil
}

// prepare extends the next segment to size bytes now. If the disk is full, it
// returns an error and the log is unchanged.
func (l *Log) prepare(size int64) error {
	if err := l.noted(l.wait()); err != nil {
		return err
	}
	if l.next.size >= size {
		return nil
	}
	if _, err := l.begin(size); err != nil {
		return err
	}
	return l.wait()
}

// Reserve reports whether batches that take n bytes in all can be appended now, however
// full the disk is. If they need the next segment and its preparation is late, it waits
// for that, unless the disk is known to be full. After a failure other than a full disk
// it returns false, and the next call of another method returns the error.
func (l *Log) Reserve(n int) bool {
	if l.err != nil || l.fits(n) {
		return l.err == nil
	}
	size := l.sizeFor(n)
	if !l.noSpace {
		l.err = l.noted(l.prepare(size))
	}
	return l.err == nil && l.next.size >= size
}

// begin creates a step that extends the file to a size. A goroutine has to claim
// it.
func (l *Log) begin(size int64) (*step, error) {
	if l.next.file == nil {
		file, err := l.fs.Create(l.preparedPath())
		if err != nil {
			return nil, fmt.Errorf("wal: cannot prepare a segment: %w", err)
		}
		l.next = prepared{file: file}
	}
	if l.zeros == nil {
		l.zeros = make([]byte, min(prepareStep, l.segmentBytes))
	}
	l.next.step = &step{file: l.next.file, zeros: l.zeros, from: l.next.size, size: size, result: make(chan stepped, 1)}
	return l.next.step, nil
}

// wait waits for the step under way, or runs it if no goroutine has claimed it.
func (l *Log) wait() error {
	s := l.next.step
	switch {
	case s == nil:
		return nil
	case s.claim():
		return l.ended(s, s.run())
	}
	return l.ended(s, <-s.result)
}

// collect handles the result of the step under way, if that has ended.
func (l *Log) collect() error {
	s := l.next.step
	if s == nil {
		return nil
	}
	select {
	case r := <-s.result:
		return l.ended(s, r)
	default:
		return nil
	}
}

// ended handles the result of a step.
func (l *Log) ended(s *step, r stepped) error {
	l.next.step = nil
	l.stats.Syncs++
	if r.err == nil {
		l.next.size = s.size
		return nil
	}
	err := fmt.Errorf("wal: cannot prepare a segment: %w", r.err)
	if !r.unknown || !isNoSpace(err) {
		return err
	}
	// A full disk may only be noticed by the sync, after which the file's content
	// is unknown. The file is abandoned, and the log continues.
	l.next = prepared{}
	return errors.Join(err, s.file.Close(), l.fs.Remove(l.preparedPath()))
}

// dropPrepared closes the prepared file, after the step under way has ended.
func (l *Log) dropPrepared() error {
	if s := l.next.step; s != nil && !s.claim() {
		<-s.result
	}
	if l.next.file == nil {
		return nil
	}
	err := l.next.file.Close()
	l.next = prepared{}
	return err
}

func (l *Log) preparedPath() string { return filepath.Join(l.dir, preparedName) }

func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
