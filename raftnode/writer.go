package raftnode

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/raftnode/wal"
)

// Writer runs the writes of a replica's log beside its turns, one at a time.
type Writer interface {
	// Start begins to run write, and causes a turn when it has returned. Start may instead run write itself.
	Start(write func())
	// Wait returns when the write that was started last has returned.
	Wait()
}

const (
	// quickWrite is the time of a synced write up to which the turn waits for it. On such a disk, writes beside the turns make
	// rounds smaller, and cost more processor time than the wait.
	quickWrite = 500 * time.Microsecond
	// quickFor is for how many writes a quick one counts. On a busy machine, nearly all writes to a quick disk wait for a
	// processor.
	quickFor = 256
)

// goWriter runs writes on a goroutine, and during the turn while the disk is quick.
type goWriter struct {
	now     func() time.Duration
	wake    func()
	running sync.WaitGroup
	quick   int // writes left to run during the turn; owned by the write under way
}

func (w *goWriter) Start(write func()) {
	w.Wait() // the last write has returned, but its goroutine may not have
	if w.quick > 0 {
		w.quick--
		w.measure(write)
		return
	}
	w.running.Go(func() {
		w.measure(write)
		w.wake()
	})
}

func (w *goWriter) measure(write func()) {
	began := w.now()
	if write(); w.now()-began <= quickWrite {
		w.quick = quickFor
	}
}

func (w *goWriter) Wait() { w.running.Wait() }

// turnWriter runs each write during the turn.
type turnWriter struct{}

func (turnWriter) Start(write func()) { write() }

func (turnWriter) Wait() {}

const (
	// maxFrameBytes limits one frame of the log. More entries are split into several, since only their order matters.
	maxFrameBytes = 32 << 20
	// writeOverhead is the most that a write takes in the log beside its entries: header, hard state, mark and seal.
	writeOverhead = 1 << 10
	// sealAfter is the silence after which the log is sealed. It is longer than the time between the entries of idle
	// sessions, each of which proves the one before it.
	sealAfter = time.Second
	// roomPause is how often a log looks for room on a full disk.
	roomPause = 2 * time.Second
)

// logWrite is what goes into the log with one sync.
type logWrite struct {
	state   []byte // the hard state; empty: unchanged
	mark    wal.Mark
	entries []wal.Entry
	bytes   int  // of the entries
	seal    bool // the log is sealed afterwards
}

// run writes and syncs.
func (w *logWrite) run(log *wal.Log) error {
	b := wal.Batch{Mark: w.mark}
	if len(w.state) > 0 {
		b.State = w.state
	}
	for rest := w.entries; !b.Sync; {
		n := 0
		for size := 0; n < len(rest) && size <= maxFrameBytes; n++ {
			size += len(rest[n].Data) + entryOverhead
		}
		b.Entries, b.Sync, rest = rest[:n], n == len(rest), rest[n:]
		if err := log.Append(b); err != nil {
			return err
		}
		b.State, b.Mark = nil, wal.Mark{}
	}
	if w.seal {
		return log.Seal()
	}
	return nil
}

// diskLog is the log on disk, with at most one write under way. What raft hands over meanwhile is gathered for the next
// write, so an entry waits for no more than the sync under way and its own.
//
// A promise is a message of raft that rests on everything handed over before it: a vote or an acknowledgement, for a peer
// or for this replica. Promises are returned in order, after the sync that they need.
type diskLog struct {
	writer Writer

	// While running is set and ended is not, only the write may use these.
	wal     *wal.Log
	current logWrite
	err     error // of the write; final

	running bool // a write was started, and kept has not returned its promises yet
	ended   atomic.Bool
	began   time.Duration // of the last write
	stats   wal.Stats     // before it
	room    int           // for entries in the active segment after it

	next     logWrite
	due      bool // next has more than a commit index, which alone is not worth a sync
	unsealed bool // no record in the log says yet that its last frame is durable

	promises []*raftpb.Message // oldest first
	covered  int               // how many of them do not need next

	accepted int           // bytes of the entries that were accepted in this turn
	roomAt   time.Duration // when it last looked for room on a full disk
}

// busy reports whether a write is under way.
func (d *diskLog) busy() bool { return d.running && !d.ended.Load() }

// idle reports whether all that needs a sync has had it, and all promises are returned.
func (d *diskLog) idle() bool { return !d.running && !d.due && len(d.promises) == 0 }

// wait returns the log when no write is under way.
func (d *diskLog) wait() *wal.Log {
	if d.busy() {
		d.writer.Wait()
	}
	return d.wal
}

// setState adds a hard state to the next write. vote says that its term or its vote is new.
func (d *diskLog) setState(s *raftpb.HardState, vote bool) {
	d.next.state = appendHardState(d.next.state[:0], s)
	d.due = d.due || vote
}

// setMark adds the mark of a received snapshot to the next write, which must have no entries yet.
func (d *diskLog) setMark(m wal.Mark) { d.next.mark, d.due = m, true }

// add adds entries to the next write. They replace those from the same index on. The promises wait for all that was added.
func (d *diskLog) add(entries []*raftpb.Entry, promises []*raftpb.Message) {
	w := &d.next
	for len(entries) > 0 && len(w.entries) > 0 && w.entries[len(w.entries)-1].Index >= entries[0].GetIndex() {
		w.entries = w.entries[:len(w.entries)-1]
	}
	for _, e := range entries {
		w.entries = append(w.entries, wal.Entry{Index: e.GetIndex(), Term: e.GetTerm(), Type: uint8(e.GetType()), Data: e.GetData()})
	}
	w.bytes += entryBytes(entries)
	d.due = d.due || len(entries) > 0
	if d.promises = append(d.promises, promises...); !d.due {
		d.covered = len(d.promises)
	}
}

// start begins the next write if one is due, and the last one's promises are returned.
func (d *diskLog) start(now time.Duration) {
	if d.running || !d.due {
		return
	}
	clear(d.current.entries)
	d.current, d.next = d.next, logWrite{state: d.current.state[:0], entries: d.current.entries[:0]}
	d.running, d.due, d.covered = true, false, len(d.promises)
	d.began, d.unsealed = now, !d.current.seal
	d.stats, d.room = d.wal.Stats(), d.wal.Room()-d.current.bytes-writeOverhead
	d.ended.Store(false)
	d.writer.Start(func() {
		d.err = d.current.run(d.wal)
		d.ended.Store(true)
	})
}

// kept passes each promise whose write is durable to send. After a failed write it passes none, and returns the error.
func (d *diskLog) kept(send func(*raftpb.Message)) error {
	if d.busy() {
		return nil
	}
	if d.err != nil {
		return fmt.Errorf("cannot write to the log: %w", d.err)
	}
	for _, m := range d.promises[:d.covered] {
		send(m)
	}
	left := copy(d.promises, d.promises[d.covered:])
	clear(d.promises[left:])
	d.running, d.promises, d.covered = false, d.promises[:left], 0
	return nil
}

// accept reports whether the disk has room for entries beside those accepted before. Raft must not get others, because it
// cannot take back an entry that is not written.
func (d *diskLog) accept(entries []*raftpb.Entry) bool {
	size := entryBytes(entries)
	need := d.next.bytes + d.accepted + size + spareBytes(d.Stats().Active)
	if fits := d.busy() && need <= d.room; !fits && !d.wait().Reserve(need) {
		return false
	}
	d.accepted += size
	return true
}

// spareBytes returns the part of a segment that a full disk keeps free of entries, for votes, terms and marks of snapshots.
// An election takes less than 1 KiB of it.
func spareBytes(segment int64) int { return int(max(segment/64, 4<<10)) }

func entryBytes(entries []*raftpb.Entry) int {
	size := 0
	for _, e := range entries {
		size += len(e.GetData()) + entryOverhead
	}
	return size
}

// tend looks after a log without a write under way. It continues to prepare the next segment. After sealAfter of silence it
// records that the last frame is durable, together with the commit index. On a full disk it only looks for room, because
// the rest of the log is for entries.
func (d *diskLog) tend(now time.Duration) error {
	if d.running {
		return nil
	}
	err := d.wal.Prepared()
	switch full := d.wal.Full(); {
	case err != nil:
	case full && now-d.roomAt >= roomPause:
		d.roomAt, err = now, d.wal.Retry()
	case !full && (d.unsealed || len(d.next.state) > 0) && now-d.began >= sealAfter:
		d.next.seal, d.due = true, true
		d.start(now)
	}
	if err != nil {
		return fmt.Errorf("cannot write to the log: %w", err)
	}
	return nil
}

// Stats describes the log as it was before the write under way.
func (d *diskLog) Stats() wal.Stats {
	if d.busy() {
		return d.stats
	}
	return d.wal.Stats()
}

// Full reports whether the disk has no room for the next segment.
func (d *diskLog) Full() bool { return d.Stats().NoSpace }

// Mark records a snapshot of applied entries, after the write under way.
func (d *diskLog) Mark(index, term uint64) error { return d.wait().Mark(index, term) }

// Release removes the segments up to an index, after the write under way.
func (d *diskLog) Release(index uint64) error { return d.wait().Release(index) }

// finish writes what is left and seals the log, so that the next start notices damage of its last frame.
func (d *diskLog) finish() error {
	if log := d.wait(); log.Full() || !d.unsealed && !d.due && len(d.next.state) == 0 {
		return d.err
	}
	d.next.seal = true
	return d.next.run(d.wal)
}

// Close closes the log, after the write under way.
func (d *diskLog) Close() error { return d.wait().Close() }
