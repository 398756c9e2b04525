package wal

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/conch-lock/conch/raftnode/disk"
)

// maxSpareBuffer is the maximum size of a buffer that is reused by the next append.
const maxSpareBuffer = 4 << 20

// Log is an open log. It is not safe for concurrent use. Append allocates nothing
// once its buffer has grown.
type Log struct {
	fs           disk.FS
	dir          string
	segmentBytes int64
	identity     uint64
	lock         io.Closer
	err          error // the first error, or ErrClosed; final

	span // content of the log

	segments []segment // oldest first; the last is the active one
	next     prepared

	file     disk.File // of the active segment
	pos      int64     // end of its frames
	durable  int64     // up to this offset, the file is durable
	salt     uint32    // of its header checks
	previous uint32    // header check of the last frame
	seq      uint64    // of the next frame
	sealed   bool      // the last frame records that all frames before it are durable

	buf        []byte
	zeros      []byte
	background func(work func())
	noSpace    bool // the next segment is not far enough ahead, because the disk is full
	paused     bool // it is not prepared until Retry
	stats      Stats
}

// Append logs a batch as one frame. With Sync, it is durable on return. Append does
// not keep the batch. Every error is final: all later calls return it, and the
// caller must close the log and open it again. After ErrInvalid and ErrNoSpace, the
// batch is not in the log; after other errors, that is unknown. In particular, a
// failed sync is never retried.
func (l *Log) Append(b Batch) error {
	if l.err == nil {
		l.err = l.append(&b)
	}
	return l.err
}

func (l *Log) append(b *Batch) error {
	reset, err := l.check(b)
	if err != nil {
		return err
	}
	if b.State == nil && b.Mark == (Mark{}) && len(b.Entries) == 0 {
		if b.Sync {
			return l.sync()
		}
		return nil
	}
	frame := b.encode(append(l.buf[:0], make([]byte, headerBytes)...), reset)
	payload := len(frame) - headerBytes
	frame = pad(frame)
	if l.buf = frame; cap(frame) > maxSpareBuffer {
		l.buf = nil
	}
	if err := l.room(len(frame)); err != nil {
		return err
	}
	l.chain(frame, payload)
	if err := l.write(frame, b.Sync); err != nil {
		return err
	}
	l.apply(b, reset)
	if n := len(b.Entries); n > 0 {
		active := &l.segments[len(l.segments)-1]
		active.max = max(active.max, b.Entries[n-1].Index)
	}
	return l.prepareAhead()
}

// room begins a new segment if the active one has no room for n bytes.
func (l *Log) room(n int) error {
	if l.fits(n) {
		return nil
	}
	return l.rotate(n)
}

// fits reports whether the active segment has room for n bytes.
func (l *Log) fits(n int) bool { return n <= l.Room() }

// Room returns how many bytes of frames the active segment can still take.
func (l *Log) Room() int { return int(l.segments[len(l.segments)-1].size - l.pos - tailRoom) }

// chain completes the header of a frame, which becomes the last one of the log.
func (l *Log) chain(frame []byte, payload int) {
	h := sealFrame(frame, payload, l.salt, l.previous, l.seq, l.durable)
	l.pos += int64(len(frame))
	l.previous, l.seq = h.headerCheck, l.seq+1
	l.sealed = false
	l.stats.Frames++
	l.stats.Written += uint64(len(frame))
}

// write writes the frames that were chained last to the file.
func (l *Log) write(frames []byte, sync bool) error {
	from := l.pos - int64(len(frames))
	if sync && from == l.durable {
		l.stats.Syncs++
		return l.synced(disk.WriteSync(l.file, frames, from))
	}
	if _, err := l.file.WriteAt(frames, from); err != nil {
		return fmt.Errorf("wal: cannot append to the log: %w", err)
	}
	if sync {
		return l.sync()
	}
	return nil
}

// sync makes all frames durable.
func (l *Log) sync() error {
	if l.pos == l.durable {
		return nil
	}
	l.stats.Syncs++
	return l.synced(l.file.Sync())
}

// synced notes the result of making everything durable.
func (l *Log) synced(err error) error {
	if err != nil {
		return fmt.Errorf("wal: fsync failed, so the data on disk is unknown: check the disk and restart the node: %w", err)
	}
	l.durable = l.pos
	return nil
}

// Mark records durably that a snapshot at index, whose entry has term, is durable.
// If the log ends before index, or has an entry of another term there, the snapshot
// came from another node: all entries are dropped, and the next one is index+1. A
// mark never moves back. Batch.Mark logs it together with a hard state.
func (l *Log) Mark(index, term uint64) error {
	return l.Append(Batch{Mark: Mark{Index: index, Term: term}, Sync: true})
}

// Release removes the segments whose entries are all at or below index and the
// mark. The active segment stays. An error is final, as in Append.
func (l *Log) Release(index uint64) error {
	if l.err == nil {
		l.err = l.release(min(index, l.base.Index))
	}
	return l.err
}

func (l *Log) release(index uint64) error {
	for len(l.segments) > 1 && l.segments[0].max <= index {
		// A mark or an entry that allows the removal may not be durable yet.
		if err := l.sync(); err != nil {
			return err
		}
		// One after the other, oldest first, so that a crash leaves no gap.
		path := filepath.Join(l.dir, segmentName(l.segments[0].number))
		if err := l.fs.Remove(path); err != nil {
			return fmt.Errorf("wal: cannot remove an old segment: %w", err)
		}
		if err := l.fs.SyncDir(l.dir); err != nil {
			return fmt.Errorf("wal: cannot sync the directory after removing %s: %w", path, err)
		}
		if held := l.segments[0].max; held > 0 {
			l.span.release(held + 1)
		}
		l.segments = append(l.segments[:0], l.segments[1:]...)
	}
	return nil
}

// Seal makes everything durable and then records that in the log. Open can then
// distinguish damage of the last batch from a torn write. Call it when nothing was
// appended for a moment. It writes at most 544 bytes in two frames. The second one
// has a sector of its own, so that one lost sector cannot destroy both the last
// batch and the record. It does nothing if nothing was appended since the last Seal. An
// error is final, as in Append.
func (l *Log) Seal() error {
	if l.err == nil {
		l.err = l.seal()
	}
	return l.err
}

func (l *Log) seal() error {
	if l.sealed {
		return nil
	}
	if err := l.sync(); err != nil {
		return err
	}
	if l.pos+disk.SectorBytes+headerBytes+tailRoom > l.segments[len(l.segments)-1].size {
		// The head of a new segment records it as well. On a full disk, the record
		// has to wait; the batches are durable without it.
		if err := l.rotate(0); !errors.Is(err, ErrNoSpace) {
			return err
		}
		return nil
	}
	fill := -headerBytes // no first frame
	if used := l.pos % disk.SectorBytes; used > 0 {
		fill = max(0, disk.SectorBytes-int(used)-headerBytes)
	}
	frames := make([]byte, headerBytes+fill+headerBytes)
	if fill >= 0 {
		l.chain(frames[:headerBytes+fill], fill)
	}
	l.chain(frames[headerBytes+fill:], 0)
	if err := l.write(frames, true); err != nil {
		return err
	}
	l.sealed = true
	return l.prepareAhead()
}

// Stats returns the counters and the size of the log.
func (l *Log) Stats() Stats {
	s := l.stats
	s.Base, s.Segments, s.Bytes, s.NoSpace = l.base.Index, len(l.segments), l.next.size, l.noSpace
	for i := range l.segments {
		s.Active = l.segments[i].size
		s.Bytes += s.Active
	}
	return s
}

// Close makes the log durable, unless it has failed, and unlocks it. All methods
// return ErrClosed afterwards.
func (l *Log) Close() error {
	if errors.Is(l.err, ErrClosed) {
		return ErrClosed
	}
	var err error
	if l.err == nil {
		err = l.sync()
	}
	l.err = ErrClosed
	return errors.Join(err, l.abandon())
}

// abandon closes all open files.
func (l *Log) abandon() error {
	errs := []error{l.dropPrepared()}
	if l.file != nil {
		errs = append(errs, l.file.Close())
	}
	if l.lock != nil {
		errs = append(errs, l.lock.Close())
	}
	return errors.Join(errs...)
}
