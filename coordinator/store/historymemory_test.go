package store

import (
	"fmt"
	"testing"
)

func compactTo(t *testing.T, s *Store, revision uint64) {
	t.Helper()
	tx := s.Begin()
	defer tx.Commit()
	if err := tx.Compact(revision); err != nil {
		t.Fatal(err)
	}
}

func keyIndexBytes(s *Store) (n int64) {
	for _, chunk := range s.closedChunks {
		n += int64(keyHashBytes * len(chunk.keyHashes))
	}
	return n
}

func TestHistoryMemoryCountsCompressedBytesAndExcludesCompactedChunks(t *testing.T) {
	s := New(Options{})
	defer s.Close()
	putRevisions(s, 10_000, func(i int) (string, []byte) { return fmt.Sprint("k", i), make([]byte, 100) })
	total, retained := s.HistoryMemory()
	if want := storedHistoryBytes(s) + keyIndexBytes(s); total != want || retained != want {
		t.Fatalf("HistoryMemory = %d and %d, want %d for both", total, retained, want)
	}
	keep := total / 4
	compactTo(t, s, s.RevisionKeeping(keep, 0))
	total, retained = s.HistoryMemory()
	if want := storedHistoryBytes(s) + keyIndexBytes(s); total != want {
		t.Errorf("after the compaction, the total is %d bytes, want %d", total, want)
	}
	if retained < keep || retained > keep+chunkBytes/4 {
		t.Errorf("after the compaction, %d bytes are retained, want %d and less than one more chunk", retained, keep)
	}
	for _, bytes := range []int64{keep, 100 * keep} {
		if got := s.RevisionKeeping(bytes, 0); got != 0 {
			t.Errorf("RevisionKeeping(%d) = %d with %d bytes retained, want 0", bytes, got, retained)
		}
	}
}

func TestChangeAboveKeptSizeStaysReadableUntilItIsOld(t *testing.T) {
	const writtenMillis, keep = 1, 100 << 10
	s := New(Options{})
	defer s.Close()
	putRevisions(s, 10, func(i int) (string, []byte) { return fmt.Sprint("k", i), make([]byte, 2*keep) })
	if got, want := s.RevisionKeeping(keep, writtenMillis-1), s.Revision()-1; got != want {
		t.Errorf("while the last change is recent, RevisionKeeping = %d, want %d", got, want)
	}
	if got, want := s.RevisionKeeping(keep, writtenMillis), s.Revision(); got != want {
		t.Errorf("once the last change is old, RevisionKeeping = %d, want %d", got, want)
	}
}

func TestDroppedHistoryIsPinnedUntilSnapshotIsClosed(t *testing.T) {
	s := New(Options{})
	defer s.Close()
	putRevisions(s, 10, func(i int) (string, []byte) { return fmt.Sprint("k", i), make([]byte, 100<<10) })
	before, _ := s.HistoryMemory()
	snapshot := s.Snapshot()
	compactTo(t, s, s.Revision())
	if after, _ := s.HistoryMemory(); after == before || s.PinnedBytes() < before-after {
		t.Errorf("the history went from %d to %d bytes, and %d are pinned, want the difference pinned", before, after, s.PinnedBytes())
	}
	snapshot.Close()
	if got := s.PinnedBytes(); got != 0 {
		t.Errorf("%d bytes are pinned after the snapshot is closed, want 0", got)
	}
}

func TestHistoryMemorySinceFollowsClockCorrections(t *testing.T) {
	const writtenMillis = 1
	var correctionMillis int64
	s := New(Options{Moved: func(uint64) int64 { return correctionMillis }})
	defer s.Close()
	putRevisions(s, 10_000, func(i int) (string, []byte) { return fmt.Sprint("k", i), make([]byte, 100) })
	total, _ := s.HistoryMemory()
	for _, correctionMillis = range []int64{0, -5000, 5000} {
		written := writtenMillis + correctionMillis
		if before, after := s.HistoryMemorySince(written-1), s.HistoryMemorySince(written); before != total || after != 0 {
			t.Errorf("with a correction of %d ms, %d bytes follow the time before the writes, and %d their own time, want %d and 0",
				correctionMillis, before, after, total)
		}
	}
}
