package wal

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/memdisk"
)

const testDir = "/cell/wal"

var smallSegments = Options{SegmentBytes: MinSegment}

func requireNoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// loadedContents is Contents with the data of the entries.
type loadedContents struct {
	Contents
	Entries []Entry
}

// openAndRead opens a log, and reads all its entries.
func openAndRead(fs disk.FS, dir string, o Options) (*Log, loadedContents, error) {
	l, c, err := Open(fs, dir, o)
	if err != nil {
		return nil, loadedContents{}, err
	}
	entries, err := l.Read(c.Entries)
	return l, loadedContents{c, entries}, err
}

func openLog(t testing.TB, fs disk.FS, o Options) (*Log, loadedContents) {
	t.Helper()
	l, c, err := openAndRead(fs, testDir, o)
	requireNoError(t, err)
	return l, c
}

// reopenLog closes the log and opens it again.
func reopenLog(t testing.TB, fs disk.FS, l *Log, o Options) (*Log, loadedContents) {
	t.Helper()
	requireNoError(t, l.Close())
	return openLog(t, fs, o)
}

// makeEntries returns the entries from first to last, with the given term and distinct data.
func makeEntries(first, last, term uint64) []Entry {
	var es []Entry
	for i := first; i <= last; i++ {
		es = append(es, Entry{Index: i, Term: term, Type: uint8(i % 3), Data: fmt.Appendf(nil, "entry %d of term %d", i, term)})
	}
	return es
}

func equalEntries(a, b []Entry) bool {
	return slices.EqualFunc(a, b, func(x, y Entry) bool {
		return x.Index == y.Index && x.Term == y.Term && x.Type == y.Type && bytes.Equal(x.Data, y.Data)
	})
}

func wantEntries(t testing.TB, got, want []Entry) {
	t.Helper()
	if !equalEntries(got, want) {
		t.Fatalf("the log has the entries %s, want %s, with the same data", summarizeEntries(got), summarizeEntries(want))
	}
}

func summarizeEntries(es []Entry) string {
	if len(es) == 0 {
		return "none"
	}
	return fmt.Sprintf("%d to %d (term %d)", es[0].Index, es[len(es)-1].Index, es[len(es)-1].Term)
}

func TestAppendedEntriesAndHardStateSurviveReopen(t *testing.T) {
	m := memdisk.New()
	l, c := openLog(t, m, Options{SegmentBytes: 64 << 10})
	if !c.New {
		t.Fatal("Contents.New of a new log is false, want true")
	}
	if c.State != nil || len(c.Entries) > 0 {
		t.Fatalf("a new log has the state %#v and %d entries, want nil and 0", c.State, len(c.Entries))
	}
	requireNoError(t, l.Append(Batch{State: []byte("one"), Entries: makeEntries(1, 10, 1)}))
	requireNoError(t, l.Append(Batch{Entries: makeEntries(8, 12, 2), Sync: true})) // replaces 8 to 10
	requireNoError(t, l.Append(Batch{State: []byte{}}))
	requireNoError(t, l.Append(Batch{Entries: []Entry{{Index: 13, Term: 2, Data: []byte{}}}}))
	requireNoError(t, l.Append(Batch{Sync: true}))
	l, c = reopenLog(t, m, l, Options{SegmentBytes: 16 << 10})
	if c.New {
		t.Fatal("Contents.New of a reopened log is true, want false")
	}
	if c.State == nil || len(c.State) != 0 {
		t.Fatalf("the hard state of the reopened log is %#v, want empty but not nil", c.State)
	}
	if c.Base != 0 || c.Torn != 0 {
		t.Fatalf("the log has its snapshot index at %d and %d torn bytes, want 0 and 0", c.Base, c.Torn)
	}
	want := append(append(makeEntries(1, 7, 1), makeEntries(8, 12, 2)...), Entry{Index: 13, Term: 2})
	wantEntries(t, c.Entries, want)
	if c.Entries[12].Data != nil {
		t.Errorf("the entry with empty data was read back with the data %#v, want nil", c.Entries[12].Data)
	}
	requireNoError(t, l.Append(Batch{Entries: makeEntries(14, 14, 3), State: []byte("two"), Sync: true}))
	l, c = reopenLog(t, m, l, Options{})
	wantEntries(t, c.Entries, append(want, makeEntries(14, 14, 3)...))
	if string(c.State) != "two" {
		t.Fatalf("the hard state of the reopened log is %q, want \"two\"", c.State)
	}
	if l.first != 1 || l.last != 14 {
		t.Fatalf("the log has the entries %d to %d, want 1 to 14", l.first, l.last)
	}
	if s := l.Stats(); s.Segments != 1 || s.Bytes != 64<<10 {
		t.Fatalf("the log has %d segments and %d bytes, want 1 and %d", s.Segments, s.Bytes, 64<<10)
	}
	requireNoError(t, l.Close())
	if err := l.Append(Batch{Sync: true}); !errors.Is(err, ErrClosed) {
		t.Fatalf("Append after Close = %v, want %v", err, ErrClosed)
	}
	if err := l.Close(); !errors.Is(err, ErrClosed) {
		t.Fatalf("the second Close = %v, want %v", err, ErrClosed)
	}
}

func TestRecordingSnapshotDiscardsEntriesUnlessIndexAndTermMatch(t *testing.T) {
	m := memdisk.New()
	l, _ := openLog(t, m, smallSegments)
	requireNoError(t, l.Append(Batch{Entries: makeEntries(1, 10, 1), Sync: true}))

	requireNoError(t, l.Mark(4, 1)) // The mark matches the log, as for a local snapshot, so the entries stay.
	l, c := reopenLog(t, m, l, smallSegments)
	if c.Base != 4 || c.BaseTerm != 1 {
		t.Fatalf("the recorded snapshot has index %d and term %d, want 4 and 1", c.Base, c.BaseTerm)
	}
	wantEntries(t, c.Entries, makeEntries(1, 10, 1))

	requireNoError(t, l.Mark(8, 2)) // The log has another term at index 8, so its entries are discarded.
	l, c = reopenLog(t, m, l, smallSegments)
	if c.Base != 8 || c.BaseTerm != 2 {
		t.Fatalf("the recorded snapshot has index %d and term %d, want 8 and 2", c.Base, c.BaseTerm)
	}
	wantEntries(t, c.Entries, nil)

	// The mark is past the end of the log.
	requireNoError(t, l.Append(Batch{Mark: Mark{20, 3}, State: []byte("s"), Entries: makeEntries(21, 22, 3), Sync: true}))
	l, c = reopenLog(t, m, l, smallSegments)
	if c.Base != 20 || c.BaseTerm != 3 {
		t.Fatalf("the recorded snapshot has index %d and term %d, want 20 and 3", c.Base, c.BaseTerm)
	}
	if string(c.State) != "s" {
		t.Fatalf("the hard state of the reopened log is %q, want \"s\"", c.State)
	}
	wantEntries(t, c.Entries, makeEntries(21, 22, 3))
	requireNoError(t, l.Mark(20, 3)) // Repeating the mark changes nothing.
	if err := l.Mark(19, 3); !errors.Is(err, ErrInvalid) {
		t.Fatalf("Mark below the current snapshot index = %v, want %v", err, ErrInvalid)
	}
}

func TestInvalidBatchFailsLogPermanently(t *testing.T) {
	for name, b := range map[string]Batch{
		"gap":             {Entries: makeEntries(12, 12, 1)},
		"index 0":         {Entries: []Entry{{Index: 0, Term: 1}}},
		"below the mark":  {Entries: makeEntries(3, 12, 1)},
		"gap inside":      {Entries: append(makeEntries(11, 11, 1), makeEntries(13, 13, 1)...)},
		"large state":     {State: make([]byte, MaxStateBytes+1)},
		"large batch":     {Entries: []Entry{{Index: 11, Term: 1, Data: make([]byte, MaxFrameBytes)}}},
		"mark back":       {Mark: Mark{2, 1}},
		"mark other term": {Mark: Mark{3, 2}},
		"mark 0":          {Mark: Mark{0, 2}},
		"below new mark":  {Mark: Mark{15, 2}, Entries: makeEntries(15, 16, 2)},
	} {
		t.Run(name, func(t *testing.T) {
			m := memdisk.New()
			l, _ := openLog(t, m, smallSegments)
			requireNoError(t, l.Append(Batch{Entries: makeEntries(1, 10, 1), Mark: Mark{}, Sync: true}))
			requireNoError(t, l.Mark(3, 1))
			err := l.Append(b)
			if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "nothing was written") {
				t.Fatalf("Append of the invalid batch = %v, want ErrInvalid with \"nothing was written\"", err)
			}
			if again := l.Append(Batch{Entries: makeEntries(11, 11, 1), Sync: true}); again != err {
				t.Fatalf("Append after the invalid batch = %v, want the first error, %v", again, err)
			}
			_, c := reopenLog(t, m, l, smallSegments)
			wantEntries(t, c.Entries, makeEntries(1, 10, 1))
		})
	}
}

func TestReleaseRemovesSegmentsOnlyUpToSnapshotIndex(t *testing.T) {
	m := memdisk.New()
	l, _ := openLog(t, m, smallSegments)
	var all []Entry
	data := make([]byte, 700)
	for i := uint64(1); i <= 200; i++ {
		e := Entry{Index: i, Term: 1 + i/50, Data: data}
		all = append(all, e)
		requireNoError(t, l.Append(Batch{State: fmt.Appendf(nil, "state %d", i), Entries: []Entry{e}, Sync: true}))
	}
	before := l.Stats()
	if before.Segments < 9 {
		t.Fatalf("the log has %d segments, want at least 9", before.Segments)
	}
	requireNoError(t, l.Release(100))
	if s := l.Stats(); s.Segments != before.Segments {
		t.Fatalf("Release without a snapshot left %d segments, want all %d", s.Segments, before.Segments)
	}
	requireNoError(t, l.Mark(120, 3))
	requireNoError(t, l.Release(100))
	first := l.first
	if first <= 1 || first > 101 {
		t.Fatalf("the first entry after Release(100) is %d, want 2 to 101", first)
	}
	if s := l.Stats(); s.Segments >= before.Segments {
		t.Fatalf("Release left %d segments, want fewer than %d", s.Segments, before.Segments)
	}
	l, c := reopenLog(t, m, l, smallSegments)
	if c.Base != 120 || string(c.State) != "state 200" {
		t.Fatalf("the log has its snapshot index at %d and the state %q, want 120 and \"state 200\"", c.Base, c.State)
	}
	wantEntries(t, c.Entries, all[first-1:])
	requireNoError(t, l.Release(500)) // Release stops at the mark.
	l, c = reopenLog(t, m, l, smallSegments)
	if c.Entries[0].Index > 121 || c.Entries[0].Index <= first {
		t.Fatalf("the first entry after a Release beyond the snapshot index is %d, want %d to 121", c.Entries[0].Index, first+1)
	}

	// A batch that is larger than a segment gets its own segment.
	big := Entry{Index: 201, Term: 5, Data: bytes.Repeat([]byte("x"), 100<<10)}
	requireNoError(t, l.Append(Batch{Entries: []Entry{big}, Sync: true}))
	requireNoError(t, l.Append(Batch{Entries: makeEntries(202, 203, 5), Sync: true}))
	l, c = reopenLog(t, m, l, smallSegments)
	wantEntries(t, c.Entries[len(c.Entries)-3:], append([]Entry{big}, makeEntries(202, 203, 5)...))

	// A snapshot beyond the end of the log frees all segments but the active segment.
	requireNoError(t, l.Mark(1000, 9))
	requireNoError(t, l.Release(1000))
	if s := l.Stats(); s.Segments != 1 && s.Segments != 2 {
		t.Fatalf("%d segments remain after a snapshot beyond the end of the log, want 1 or 2", s.Segments)
	}
	requireNoError(t, l.Append(Batch{Entries: makeEntries(1001, 1002, 9), Sync: true}))
	_, c = reopenLog(t, m, l, smallSegments)
	wantEntries(t, c.Entries, makeEntries(1001, 1002, 9))
}

func TestOpenChecksLockIdentityAndSegmentSizeAndRejectsViolations(t *testing.T) {
	m := memdisk.New()
	o := smallSegments
	o.Identity = 7
	l, _ := openLog(t, m, o)
	if _, _, err := Open(m, testDir, o); !errors.Is(err, disk.ErrLocked) {
		t.Fatalf("Open of a log that is in use = %v, want %v", err, disk.ErrLocked)
	}
	requireNoError(t, l.Append(Batch{Entries: makeEntries(1, 1, 1), Sync: true}))
	requireNoError(t, l.Close())
	if _, _, err := Open(m, testDir, smallSegments); !errors.Is(err, ErrIdentity) {
		t.Fatalf("Open of another group's log = %v, want %v", err, ErrIdentity)
	}
	if _, _, err := Open(m, testDir, Options{SegmentBytes: 1}); !errors.Is(err, ErrInvalid) {
		t.Fatalf("Open with segments of 1 byte = %v, want %v", err, ErrInvalid)
	}
	_, c := openLog(t, m, o) // The failed attempts left no lock behind.
	wantEntries(t, c.Entries, makeEntries(1, 1, 1))
}

// TestOpenLogIsLockedOnRealDiskUntilItIsClosed checks that an open log is also locked on a real disk.
func TestOpenLogIsLockedOnRealDiskUntilItIsClosed(t *testing.T) {
	dir := t.TempDir()
	l, _, err := Open(disk.OS{}, dir, smallSegments)
	requireNoError(t, err)
	if _, _, err := Open(disk.OS{}, dir, smallSegments); !errors.Is(err, disk.ErrLocked) {
		t.Fatalf("Open of a log that is in use = %v, want %v", err, disk.ErrLocked)
	}
	requireNoError(t, l.Append(Batch{Entries: makeEntries(1, 300, 1), Sync: true}))
	requireNoError(t, l.Seal())
	requireNoError(t, l.Close())
	l, c, err := openAndRead(disk.OS{}, dir, smallSegments)
	requireNoError(t, err)
	wantEntries(t, c.Entries, makeEntries(1, 300, 1))
	requireNoError(t, l.Close())
}

// TestSegmentWithOnlyHardStatesSurvivesCrash covers a segment that is started by a hard state without entries, and a segment that holds
// only hard states. The log's contents must survive a crash, and the removal of the earlier segments.
func TestSegmentWithOnlyHardStatesSurvivesCrash(t *testing.T) {
	m := memdisk.New()
	l, _ := openLog(t, m, smallSegments)
	all := makeEntries(1, 20, 1)
	requireNoError(t, l.Append(Batch{State: []byte("first"), Entries: all, Sync: true}))
	var state []byte
	votes := func(segments int) {
		for i := 0; l.Stats().Segments < segments; i++ {
			state = fmt.Appendf(nil, "term %d of segment %d", i, segments)
			requireNoError(t, l.Append(Batch{State: state, Sync: true}))
			if i > 1<<16 {
				t.Fatalf("the log has %d segments after %d hard states, want %d", l.Stats().Segments, i+1, segments)
			}
		}
	}
	holds := func(what string, c loadedContents, want []Entry) {
		t.Helper()
		if string(c.State) != string(state) {
			t.Errorf("%s: the log's hard state is %q, want %q", what, c.State, state)
		}
		wantEntries(t, c.Entries, want)
	}
	for _, segments := range []int{2, 3} { // The second segment holds only hard states when the third segment starts.
		votes(segments)
		m.Crash(memdisk.DropUnsynced())
		var c loadedContents
		l, c = openLog(t, m, smallSegments)
		holds(fmt.Sprintf("after a crash in segment %d", segments), c, all)
		if n := l.Stats().Segments; n != segments {
			t.Fatalf("the log has %d segments after the crash, want %d", n, segments)
		}
	}
	requireNoError(t, l.Mark(20, 1))
	votes(4)
	requireNoError(t, l.Release(20))
	if n := l.Stats().Segments; n != 1 {
		t.Errorf("%d segments remain after Release, want 1", n)
	}
	m.Crash(memdisk.DropUnsynced())
	l, c := openLog(t, m, smallSegments)
	holds("with one segment left", c, nil)
	if l.Stats().Base != 20 {
		t.Errorf("the snapshot index is %d, want 20", l.Stats().Base)
	}
	requireNoError(t, l.Append(Batch{Entries: makeEntries(21, 22, 2), Sync: true}))
	l, c = reopenLog(t, m, l, smallSegments)
	holds("after more entries", c, makeEntries(21, 22, 2))
	requireNoError(t, l.Close())
}

func TestAppendAllocatesNothing(t *testing.T) {
	m := memdisk.New()
	l, _ := openLog(t, m, Options{SegmentBytes: 4 << 20})
	es := makeEntries(1, 16, 1)
	state := []byte("hard state")
	requireNoError(t, l.Append(Batch{State: state, Entries: es, Sync: true}))
	if n := testing.AllocsPerRun(200, func() {
		for i := range es {
			es[i].Index += 16
		}
		requireNoError(t, l.Append(Batch{State: state, Entries: es, Sync: true}))
	}); n != 0 {
		t.Fatalf("Append makes %v allocations, want 0", n)
	}
}

// randomBytes returns n reproducible random bytes.
func randomBytes(rng *rand.Rand, n int) []byte {
	p := make([]byte, n)
	for i := range p {
		p[i] = byte(rng.Uint32())
	}
	return p
}
