package wal

import (
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// deferredTasks collects the background work of a log, so that the test decides when the work runs.
type deferredTasks []func()

func (d *deferredTasks) options() Options {
	o := smallSegments
	o.Background = func(work func()) { *d = append(*d, work) }
	return o
}

func (d *deferredTasks) runTasks() {
	for _, work := range *d {
		work()
	}
	*d = nil
}

// countPreallocationOps returns a counter of the writes and syncs of the next segment.
func countPreallocationOps(m *memdisk.Disk) *int {
	n := 0
	m.SetHook(func(op memdisk.Op) error {
		if op.Name == testDir+"/"+preallocFileName && (op.Kind == memdisk.OpWrite || op.Kind == memdisk.OpSync) {
			n++
		}
		return nil
	})
	return &n
}

// TestAppendsDoNoPreallocationUntilTheyNeedNextSegment checks that no append writes to the next segment while background preallocation
// runs. If the background task never runs, the append that needs the segment preallocates it.
func TestAppendsDoNoPreallocationUntilTheyNeedNextSegment(t *testing.T) {
	for _, runs := range []bool{true, false} {
		t.Run(fmt.Sprint("runs ", runs), func(t *testing.T) {
			m, d := memdisk.New(), deferredTasks{}
			l, _ := openLog(t, m, d.options())
			touched := countPreallocationOps(m)
			var all []Entry
			for i := uint64(1); l.Stats().Segments < 4; i++ {
				e := Entry{Index: i, Term: 1, Data: make([]byte, 500)}
				before, segments := *touched, l.Stats().Segments
				requireNoError(t, l.Append(Batch{Entries: []Entry{e}, Sync: true}))
				all = append(all, e)
				rotated, ops := l.Stats().Segments > segments, *touched-before
				if !rotated && ops != 0 {
					t.Fatalf("append %d ran %d operations on the next segment, want none", i, ops)
				}
				if rotated && runs {
					if ops != 2 { // Only the segment header is written.
						t.Fatalf("append %d ran %d disk operations on the new segment, want 2: the write and the sync of its header",
							i, ops)
					}
				}
				if runs {
					d.runTasks()
				}
			}
			requireNoError(t, l.Close())
			_, c := openLog(t, m, smallSegments)
			wantEntries(t, c.Entries, all)
		})
	}
}

// TestFailedPreallocationIsFatalUnlessDiskIsFull checks that a failed background preallocation step is noticed when it has finished, and
// fails the log permanently. A full disk only sets a warning.
func TestFailedPreallocationIsFatalUnlessDiskIsFull(t *testing.T) {
	for _, kind := range []memdisk.OpKind{memdisk.OpWrite, memdisk.OpSync} {
		for _, wrong := range []error{syscall.EIO, syscall.ENOSPC} {
			t.Run(fmt.Sprint(kind, " ", wrong), func(t *testing.T) {
				m, d := memdisk.New(), deferredTasks{}
				l, _ := openLog(t, m, d.options())
				requireNoError(t, l.Append(Batch{Entries: makeEntries(1, 1, 1), Sync: true}))
				m.Inject(memdisk.Fault{Kind: kind, Name: preallocFileName, Err: wrong})
				requireNoError(t, l.Preallocate())
				d.runTasks()
				if wrong == syscall.EIO {
					err := l.Preallocate()
					if again := l.Append(Batch{Entries: makeEntries(2, 2, 1), Sync: true}); !errors.Is(err, syscall.EIO) || again != err {
						t.Fatalf("Preallocate = %v and the next Append = %v, want the same EIO error from both", err, again)
					}
					requireNoError(t, l.Close())
					return
				}
				requireNoError(t, l.Append(Batch{Entries: makeEntries(2, 2, 1), Sync: true}))
				if !l.Stats().NoSpace {
					t.Error("Stats.NoSpace is false after the preallocation hit a full disk, want true")
				}
				requireNoError(t, l.Retry())
				d.runTasks()
				requireNoError(t, l.Append(Batch{Entries: makeEntries(3, 3, 1), Sync: true}))
				if l.Stats().NoSpace {
					t.Error("Stats.NoSpace is still true after a successful retry, want false")
				}
				requireNoError(t, l.Close())
				_, c := openLog(t, m, smallSegments)
				wantEntries(t, c.Entries, makeEntries(1, 3, 1))
			})
		}
	}
}

// TestAppendsDuringConcurrentPreallocationLoseNoEntries appends while other goroutines preallocate, for the race detector. Close must wait
// for those goroutines.
func TestAppendsDuringConcurrentPreallocationLoseNoEntries(t *testing.T) {
	m := memdisk.New()
	var others sync.WaitGroup
	o := smallSegments
	o.Background = func(work func()) { others.Go(work) }
	l, _ := openLog(t, m, o)
	var all []Entry
	for i := uint64(1); i <= 400; i++ {
		e := Entry{Index: i, Term: 1, Data: make([]byte, 700)}
		requireNoError(t, l.Append(Batch{Entries: []Entry{e}, Sync: true}))
		all = append(all, e)
	}
	requireNoError(t, l.Close())
	others.Wait()
	_, c := openLog(t, m, smallSegments)
	wantEntries(t, c.Entries, all)
}

// TestSegmentsDoubleInSizeUpToConfiguredLimit checks that each segment is twice as large as the previous segment, and is preallocated while
// a ninth of the previous segment is still free.
func TestSegmentsDoubleInSizeUpToConfiguredLimit(t *testing.T) {
	l, _ := openLog(t, memdisk.New(), Options{SegmentBytes: 20 << 20})
	data := make([]byte, 16<<10)
	for i := uint64(1); len(l.segments) < 3; i++ {
		requireNoError(t, l.Append(Batch{Entries: []Entry{{Index: i, Term: 1, Data: data}}}))
		if active := l.Stats().Active; int64(l.FreeBytes()) < active/9 && l.next.size < l.nextSegmentSize() {
			t.Fatalf("%d of %d bytes are free, and %d bytes of the next segment are preallocated, want all %d",
				l.FreeBytes(), active, l.next.size, l.nextSegmentSize())
		}
	}
	for i, want := range []int64{8 << 20, 16 << 20, 20 << 20} {
		if got := l.segments[i].size; got != want {
			t.Errorf("segment %d has %d bytes, want %d", i+1, got, want)
		}
	}
}

// TestReservingSpaceInManySmallStepsCausesFewSyncs reserves a batch of several segments in small pieces, as a follower does when it handles
// a backlog of messages in one turn. The number of syncs must not grow with the number of pieces.
func TestReservingSpaceInManySmallStepsCausesFewSyncs(t *testing.T) {
	m := memdisk.New()
	l, _ := openLog(t, m, smallSegments)
	const piece = 256
	total, before := 6*int(smallSegments.SegmentBytes), l.Stats().Syncs
	for n := piece; n <= total; n += piece {
		if !l.Reserve(n) {
			t.Fatalf("Reserve(%d) = false on an empty disk, want true", n)
		}
	}
	if syncs := l.Stats().Syncs - before; syncs > 4 {
		t.Errorf("%d calls of Reserve caused %d syncs, want at most 4 syncs", total/piece, syncs)
	}

	// The reserved space suffices, even if the disk has no other space.
	m.SetFreeSpace(0)
	requireNoError(t, l.Append(Batch{Entries: []Entry{{Index: 1, Term: 1, Data: make([]byte, total-piece)}}, Sync: true}))
	m.SetFreeSpace(-1)
	if _, c := reopenLog(t, m, l, smallSegments); len(c.Entries) != 1 {
		t.Errorf("the reopened log has %d entries, want 1", len(c.Entries))
	} else if len(c.Entries[0].Data) != total-piece {
		t.Errorf("the entry of the reopened log has %d bytes, want %d", len(c.Entries[0].Data), total-piece)
	}
}

// TestReserveSucceedsIfDataFitsButDoubledSegmentDoesNot checks that a reservation succeeds if the disk has space for it, but not for
// a doubled segment. All the space that the attempt took must stay usable.
func TestReserveSucceedsIfDataFitsButDoubledSegmentDoesNot(t *testing.T) {
	m := memdisk.New()
	l, _ := openLog(t, m, smallSegments)
	segment := int(smallSegments.SegmentBytes)
	if !l.Reserve(segment - 2<<10) {
		t.Fatal("Reserve = false on an empty disk, want true")
	}
	requireNoError(t, l.Preallocate())
	m.SetFreeSpace(int64(segment / 2))
	want := l.next.size + int64(segment/2)
	if reserved := l.Reserve(segment + 1<<10); !reserved || l.Full() {
		t.Fatalf("for a reservation that fits, Reserve = %v and Full = %v, want true and false", reserved, l.Full())
	}
	requireNoError(t, l.Append(Batch{Entries: []Entry{{Index: 1, Term: 1, Data: make([]byte, segment)}}, Sync: true}))
	if got := l.Stats().Active; got != want {
		t.Errorf("the new segment has %d bytes, want %d", got, want)
	}
}
