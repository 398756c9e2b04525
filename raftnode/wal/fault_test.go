package wal

import (
	"bytes"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// TestFailedSyncIsNeverRetried checks that a sync that failed is never tried again,
// and that nothing reaches the disk after it.
func TestFailedSyncIsNeverRetried(t *testing.T) {
	m := memdisk.New()
	l, _ := openLog(t, m, smallSegments)
	requireNoError(t, l.Append(Batch{Entries: makeEntries(1, 2, 1), Sync: true}))
	m.Inject(memdisk.Fault{Kind: memdisk.OpSync})
	err := l.Append(Batch{Entries: makeEntries(3, 4, 1), Sync: true})
	if !errors.Is(err, syscall.EIO) {
		t.Fatalf("Append with a failing sync = %v, want %v", err, syscall.EIO)
	}
	ops := m.Ops()
	for name, again := range map[string]error{
		"append": l.Append(Batch{Entries: makeEntries(3, 4, 1), Sync: true}), "empty sync": l.Append(Batch{Sync: true}),
		"mark": l.Mark(2, 1), "release": l.Release(1), "seal": l.Seal(),
	} {
		if again != err {
			t.Errorf("%s after the failed sync = %v, want the first error, %v", name, again, err)
		}
	}
	requireNoError(t, l.Close())
	if m.Ops() != ops {
		t.Fatalf("the log ran %d disk operations after a failed sync, want none", m.Ops()-ops)
	}

	// A new process finds the unsynced bytes in the page cache. If Open returns them, they must be durable by then, although the first
	// process's sync never succeeded.
	_, c := openLog(t, m, smallSegments)
	m.Crash(memdisk.DropUnsynced())
	_, after := openLog(t, m, smallSegments)
	wantEntries(t, after.Entries, c.Entries)
	if len(after.Entries) < 2 {
		t.Fatalf("the log has %d entries after the crash, want at least the 2 acknowledged entries", len(after.Entries))
	}
}

// TestDiskErrorFailsLaterAppendAndKeepsAcknowledgedEntries fails every kind of disk operation at every place where the log performs it. The
// log must fail permanently, and all acknowledged data must survive.
func TestDiskErrorFailsLaterAppendAndKeepsAcknowledgedEntries(t *testing.T) {
	for _, kind := range []memdisk.OpKind{
		memdisk.OpWrite, memdisk.OpSync, memdisk.OpRename, memdisk.OpSyncDir, memdisk.OpCreate, memdisk.OpRemove,
	} {
		failed := 0
		for nth := 1; nth < 60; nth++ {
			m := memdisk.New()
			l, _ := openLog(t, m, smallSegments)
			m.Inject(memdisk.Fault{Kind: kind, Nth: nth, Short: 100})
			var err error
			acked := uint64(0)
			for i := uint64(1); i < 40 && err == nil; i++ {
				e := Entry{Index: i, Term: 1, Data: make([]byte, 1500)}
				err = l.Append(Batch{Entries: []Entry{e}, Sync: true})
				if err == nil {
					acked = i
				}
				if err == nil && i%10 == 0 {
					err = l.Mark(i, 1)
					if err == nil {
						err = l.Release(i)
					}
				}
			}
			if err != nil {
				failed++
				if again := l.Append(Batch{Sync: true}); again != err || !errors.Is(err, syscall.EIO) {
					t.Fatalf("after disk %v number %d failed, the log returned the errors %v and then %v, want the same EIO error twice",
						kind, nth, err, again)
				}
			}
			m.ClearFaults()
			m.Crash(memdisk.DropUnsynced())
			_, c := openLog(t, m, smallSegments)
			if acked <= c.Base {
				continue
			}
			if n := len(c.Entries); n == 0 || c.Entries[n-1].Index < acked {
				t.Fatalf("after disk %v number %d failed, the reopened log has the entries %s, want the acknowledged entry %d among them",
					kind, nth, summarizeEntries(c.Entries), acked)
			}
		}
		if failed == 0 {
			t.Errorf("no injected %v failure made the log fail, want at least one", kind)
		}
	}
}

// TestFullDiskSetsNoSpaceAndRejectsWholeBatchThatDoesNotFit fills the disk. The log must warn one segment in advance, reject a batch that
// does not fit as a whole, and continue when there is space again.
func TestFullDiskSetsNoSpaceAndRejectsWholeBatchThatDoesNotFit(t *testing.T) {
	for _, early := range []memdisk.OpKind{memdisk.OpWrite, memdisk.OpSync} {
		m := memdisk.New()
		l, _ := openLog(t, m, smallSegments)
		if early == memdisk.OpWrite {
			m.SetFreeSpace(5000)
		} else { // Simulate a file system with delayed allocation.
			m.Inject(memdisk.Fault{Kind: memdisk.OpSync, Name: preallocFileName, Err: syscall.ENOSPC, Always: true})
		}
		var all []Entry
		var err error
		for i := uint64(1); err == nil; i++ {
			e := Entry{Index: i, Term: 1, Data: make([]byte, 300)}
			err = l.Append(Batch{Entries: []Entry{e}, Sync: true})
			if err != nil {
				break
			}
			all = append(all, e)
			if !l.Stats().NoSpace {
				t.Fatalf("disk full at %v: Stats.NoSpace is false after %d appends, want true", early, i)
			}
			requireNoError(t, l.Seal())
		}
		if !errors.Is(err, ErrNoSpace) || !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("disk full at %v: Append = %v, want both ErrNoSpace and ENOSPC", early, err)
		}
		if want := "the batch was not written"; !strings.Contains(err.Error(), want) {
			t.Fatalf("disk full at %v: Append = %v, want an error that contains %q", early, err, want)
		}
		if len(all) < 15 {
			t.Fatalf("disk full at %v: %d appends fit into the segment, want at least 15", early, len(all))
		}
		requireNoError(t, l.Close())
		l, c := openLog(t, m, smallSegments) // The disk is still full, but the existing entries can be read.
		wantEntries(t, c.Entries, all)
		if c.Torn != 0 {
			t.Fatalf("disk full at %v: Open reported %d torn bytes, want 0", early, c.Torn)
		}
		requireNoError(t, l.Close())
		m.SetFreeSpace(-1)
		m.ClearFaults()
		l, c = openLog(t, m, smallSegments)
		checkStillAppends(t, m, l, smallSegments, c)
	}
}

// TestRetryClearsNoSpaceAfterDiskSpaceIsFreed checks that the disk-full warning clears without a restart.
func TestRetryClearsNoSpaceAfterDiskSpaceIsFreed(t *testing.T) {
	m := memdisk.New()
	l, _ := openLog(t, m, smallSegments)
	m.SetFreeSpace(100)
	requireNoError(t, l.Append(Batch{Entries: makeEntries(1, 1, 1), Sync: true}))
	if !l.Stats().NoSpace {
		t.Fatal("Stats.NoSpace is false on a full disk, want true")
	}
	m.SetFreeSpace(-1)
	requireNoError(t, l.Retry())
	if l.Stats().NoSpace {
		t.Fatal("Stats.NoSpace is still true after space was freed, want false")
	}
}

// TestReserveFailsOnFullDiskAndSucceedsAfterSpaceIsFreed checks that Reserve reports before an append whether the data fits on a full disk,
// and that the log detects freed space without an append.
func TestReserveFailsOnFullDiskAndSucceedsAfterSpaceIsFreed(t *testing.T) {
	m := memdisk.New()
	l, _ := openLog(t, m, smallSegments)
	m.SetFreeSpace(1000)
	const need, spare = 400, 3000
	last := uint64(0)
	for ; l.Reserve(need + spare); last++ {
		requireNoError(t, l.Append(Batch{Entries: []Entry{{Index: last + 1, Term: 1, Data: make([]byte, 300)}}, Sync: true}))
	}
	if !l.Stats().NoSpace {
		t.Fatal("Stats.NoSpace is false after Reserve failed, want true")
	}
	if last == 0 {
		t.Fatal("the first Reserve failed, want at least one append to fit")
	}
	if free := l.segments[0].size - l.writeOffset; free < spare || free > need+spare+100 {
		t.Fatalf("%d bytes of the segment are free after Reserve failed, want %d to %d", free, spare, need+spare+100)
	}
	for term := range 5 {
		before := m.Ops()
		if reserved := l.Reserve(need + spare); reserved || m.Ops() != before {
			t.Fatalf("Reserve on a full disk returned %t after %d disk operations, want false after 0", reserved, m.Ops()-before)
		}
		requireNoError(t, l.Append(Batch{State: []byte{byte(term)}, Sync: true})) // This write uses the spare bytes.
	}
	m.SetFreeSpace(-1)
	requireNoError(t, l.Retry())
	if reserved := l.Reserve(need + spare); !reserved || l.Stats().NoSpace {
		t.Fatalf("after space was freed, Reserve = %v and Stats.NoSpace = %v, want true and false", reserved, l.Stats().NoSpace)
	}
	requireNoError(t, l.Append(Batch{Entries: makeEntries(last+1, last+100, 1), Sync: true}))
	_, c := reopenLog(t, m, l, smallSegments)
	if n := len(c.Entries); n != int(last)+100 {
		t.Fatalf("the reopened log has %d entries, want %d", n, last+100)
	}
}

func TestNewLogOnFullDiskLeavesNoSegment(t *testing.T) {
	m := memdisk.New()
	m.SetFreeSpace(1000)
	if _, _, err := Open(m, testDir, smallSegments); !errors.Is(err, ErrNoSpace) {
		t.Fatalf("Open on a full disk = %v, want %v", err, ErrNoSpace)
	}
	if names, _ := m.List(testDir); len(names) != 1 || names[0] != lockName {
		t.Fatalf("the failed Open left the files %v, want only %s", names, lockName)
	}
	m.SetFreeSpace(-1)
	if _, c := openLog(t, m, smallSegments); !c.New {
		t.Fatal("Contents.New is false after a failed first Open, want true")
	}
}

// TestReadErrorIsNotReportedAsCorruption checks that an I/O error is not reported as corruption.
func TestReadErrorIsNotReportedAsCorruption(t *testing.T) {
	m := memdisk.New()
	l, _ := openLog(t, m, smallSegments)
	requireNoError(t, l.Close())
	for nth := 1; nth <= 2; nth++ {
		m.Inject(memdisk.Fault{Kind: memdisk.OpRead, Nth: nth})
		_, _, err := Open(m, testDir, smallSegments)
		if !errors.Is(err, syscall.EIO) {
			t.Fatalf("read %d failed: Open = %v, want %v", nth, err, syscall.EIO)
		}
		if _, ok := errors.AsType[*CorruptError](err); ok {
			t.Fatalf("read %d failed: Open = %v, want an error that is not a CorruptError", nth, err)
		}
		if !strings.Contains(err.Error(), segmentName(1)) {
			t.Fatalf("read %d failed: Open = %v, want an error that names %s", nth, err, segmentName(1))
		}
	}
}

// FuzzOpen opens a log whose only segment is arbitrary bytes, padded with zeros to the segment size. Open must not panic. If it
// succeeds, the log must accept appends and read back the same data.
func FuzzOpen(f *testing.F) {
	var valid [][]byte
	for _, n := range []uint64{0, 1, 30} {
		m := memdisk.New()
		l, _ := openLog(f, m, smallSegments)
		if n > 0 {
			requireNoError(f, l.Append(Batch{State: []byte("state"), Entries: makeEntries(1, n, 1), Sync: true}))
			requireNoError(f, l.Append(Batch{Entries: makeEntries(n, n+2, 2)}))
			requireNoError(f, l.Mark(n, 2))
			requireNoError(f, l.Seal())
		}
		requireNoError(f, l.Close())
		p, err := m.ReadFile(filepath.Join(testDir, segmentName(1)))
		requireNoError(f, err)
		valid = append(valid, bytes.TrimRight(p, "\x00"))
		f.Add(valid[len(valid)-1])
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		isValid := slices.ContainsFunc(valid, func(seed []byte) bool { return bytes.Equal(seed, p) })
		if short := MinSegment - len(p); short > 0 {
			p = append(bytes.Clone(p), make([]byte, short)...)
		}
		m := memdisk.New()
		requireNoError(t, m.MkdirAll(testDir))
		requireNoError(t, m.WriteFile(filepath.Join(testDir, segmentName(1)), p))
		l, c, err := openAndRead(m, testDir, smallSegments)
		if isValid && err != nil {
			t.Fatalf("Open rejected a valid seed: %v", err)
		}
		if err != nil {
			return
		}
		checkStillAppends(t, m, l, smallSegments, c)
	})
}

// FuzzFrames puts arbitrary payloads into frames with valid checksums, as a bug in the writer could.
func FuzzFrames(f *testing.F) {
	valid := Batch{Entries: makeEntries(1, 3, 1)}
	for _, b := range []Batch{{}, {State: []byte("s")}, valid, {Mark: Mark{9, 9}, Entries: makeEntries(10, 11, 9)}} {
		f.Add(b.encode(nil, b.Mark != Mark{}))
	}
	f.Add([]byte{kindSegmentEnd, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, payload []byte) {
		if len(payload) > 8000 {
			return
		}
		m := memdisk.New()
		l, _ := openLog(t, m, smallSegments)
		frame := pad(append(make([]byte, headerBytes), payload...))
		requireNoError(t, l.ensureSpace(len(frame)))
		l.linkFrame(frame, len(payload))
		requireNoError(t, l.write(frame, false))
		requireNoError(t, l.Close())
		l, c, err := openAndRead(m, testDir, smallSegments)
		if bytes.Equal(payload, valid.encode(nil, false)) {
			if err != nil {
				t.Fatalf("Open rejected the valid seed: %v", err)
			}
			wantEntries(t, c.Entries, valid.Entries)
		}
		if err != nil {
			if _, ok := errors.AsType[*CorruptError](err); !ok {
				t.Fatalf("Open = %v, want no error or a CorruptError", err)
			}
			return
		}
		if c.Base < 1<<62 {
			checkStillAppends(t, m, l, smallSegments, c)
		}
	})
}
