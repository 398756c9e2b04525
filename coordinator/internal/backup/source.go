package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/lineage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/raftnode"
)

const (
	// chunksPerTurn is how many chunks of 64 KiB a backup reads in one turn of the event loop.
	chunksPerTurn = 4
	// pauseFactor is the minimum ratio of the pause between two such turns to the duration of a turn.
	pauseFactor = 4
)

// EventLoop runs functions on the goroutine that owns a cell's state.
type EventLoop interface {
	// Do queues f, or returns [raftnode.ErrBusy] if the queue is full.
	Do(f func()) error
	// Done is closed when the loop has ended.
	Done() <-chan struct{}
}

// ErrStopping is the error of a backup whose node stops.
var ErrStopping = errors.New("the node is stopping: connect to another node")

// Source takes backups from a running cell, whose state keeps changing meanwhile. Its methods must be called on the cell's event
// loop. The zero value has no backups in progress.
type Source struct {
	open map[*Stream]struct{}
}

// Stream is a backup in progress. It ends with its context.
type Stream struct {
	Info BackupInfo
	// OtherCells are the other cells that the state lists.
	OtherCells []string

	ctx       context.Context
	lineage   lineage.Lineage
	source    *Source
	loop      EventLoop
	authorize func() *api.Error
	snapshot  *store.Snapshot
	chunk     []byte // buffer reused by the event loop
	err       error  // why the backup was aborted; set before snapshot is closed
}

// Open pins the current state of m. The stream calls authorize before each read, and is aborted by an error; authorize must not block.
func (s *Source) Open(ctx context.Context, loop EventLoop, m *machine.Machine, info BackupInfo, authorize func() *api.Error) *Stream {
	b := &Stream{
		Info: info, OtherCells: cellNames(m.Directory()), lineage: lineage.Of(m),
		ctx: ctx, source: s, loop: loop, authorize: authorize, snapshot: m.SnapshotForBackup(),
	}
	if s.open == nil {
		s.open = map[*Stream]struct{}{}
	}
	s.open[b] = struct{}{}
	return b
}

// Sweep aborts the backups whose client is gone, and those that pin more than maxPinnedBytes of changed data.
func (s *Source) Sweep(maxPinnedBytes int64) {
	for b := range s.open {
		switch {
		case b.ctx.Err() != nil:
			b.abort(context.Cause(b.ctx))
		case b.snapshot.PreimageBytes() > maxPinnedBytes:
			b.abort(fmt.Errorf("backup aborted: %d MiB of data changed before the client read it (limit %d MiB): "+
				"read the backup faster, or retry when there are fewer writes", b.snapshot.PreimageBytes()>>20, maxPinnedBytes>>20))
		}
	}
}

// AbortAll aborts all backups in progress.
func (s *Source) AbortAll(reason error) {
	for b := range s.open {
		b.abort(reason)
	}
}

func (b *Stream) abort(reason error) {
	b.err = reason
	b.snapshot.Close()
	delete(b.source.open, b)
}

// WriteTo writes the backup file, and returns the size of the state. It pauses between reads to leave the event loop most of its
// time, and must not be called on that loop.
func (b *Stream) WriteTo(w io.Writer) (size int64, err error) {
	out, err := newBackupWriter(w, b.Info, b.lineage)
	if err != nil {
		return 0, err
	}
	buf := make([]byte, 0, (chunksPerTurn+1)*(64<<10))
	for {
		r := b.awaitRead(buf)
		if r.err != nil {
			return size, r.err
		}
		writeStart := time.Now()
		if _, err := out.Write(r.data); err != nil {
			return size, err
		}
		size += int64(len(r.data))
		if r.done {
			return size, out.Close()
		}
		select {
		case <-time.After(pauseFactor*r.duration - time.Since(writeStart)):
		case <-b.ctx.Done(): // awaitRead returns the cause
		}
	}
}

// readResult is the part of the state that one turn of the event loop has read.
type readResult struct {
	data     []byte
	done     bool
	duration time.Duration
	err      error
}

// awaitRead runs readChunks on the event loop, and waits for the result.
func (b *Stream) awaitRead(buf []byte) readResult {
	result := make(chan readResult, 1)
	for {
		err := b.loop.Do(func() { result <- b.readChunks(buf) })
		if err == nil {
			break
		}
		if !errors.Is(err, raftnode.ErrBusy) {
			return readResult{err: ErrStopping}
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-b.ctx.Done():
			return readResult{err: context.Cause(b.ctx)}
		}
	}
	select {
	case r := <-result:
		return r
	case <-b.loop.Done():
		return readResult{err: ErrStopping}
	case <-b.ctx.Done():
		return readResult{err: context.Cause(b.ctx)}
	}
}

// readChunks reads the next chunks of the state into buf.
func (b *Stream) readChunks(buf []byte) (r readResult) {
	start := time.Now()
	if e := b.authorize(); e != nil && b.err == nil {
		b.abort(fmt.Errorf("backup aborted: %s", e.GetMessage()))
	}
	r.data = buf[:0]
	for n := 0; n < chunksPerTurn && !r.done && b.err == nil; n++ {
		b.chunk, r.done = b.snapshot.Next(b.chunk)
		r.data = append(r.data, b.chunk...)
	}
	r.duration, r.err = time.Since(start), b.err
	return r
}
