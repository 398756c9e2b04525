package store

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/conch-lock/conch/testkit/cost"
)

func allocatedBytes(f func()) float64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return float64(after.TotalAlloc - before.TotalAlloc)
}

func TestCostOfDeletingAndReadingDeletedValuesIncludesNoCopy(t *testing.T) {
	const keys, valueBytes = 2000, 4000
	s := New(Options{})
	defer s.Close()
	putRevisions(s, keys, func(i int) (string, []byte) { return fmt.Sprint("k", i), make([]byte, valueBytes) })
	before := s.Revision()
	cost.AtMost(t, "bytes that a delete allocates for each key", allocatedBytes(func() {
		tx := s.Begin()
		tx.BeginRevision(1)
		tx.DeleteRange(Keys, "k", Everything)
		tx.EndRevision()
		tx.Commit()
	})/keys, 1000)
	cost.AtMost(t, "bytes that a past read allocates for each key", allocatedBytes(func() {
		if r, err := s.Range(Query{Key: "k", End: Everything, Revision: before}); len(r.Records) != keys {
			t.Errorf("the read returned %d records, error %v, want %d", len(r.Records), err, keys)
		}
	})/keys, 1000)
}

// TestChunkInPartsBehavesLikeContiguousChunk follows a large revision through reads, snapshots, a restore and a gradual compaction.
func TestChunkInPartsBehavesLikeContiguousChunk(t *testing.T) {
	sizes := []int{0, 1, minMovedBytes - 1, minMovedBytes, 3000, snapshotPieceBytes}
	key := func(i int) string { return fmt.Sprintf("k%03d%*s", i, sizes[i%5], "") }
	s := New(Options{DropEvents: 13})
	defer s.Close()
	putRevisions(s, 90, func(i int) (string, []byte) { return key(i), bytes.Repeat([]byte{byte(i)}, sizes[i%6]) })
	tx := s.Begin()
	tx.BeginRevision(1)
	for i := range 30 {
		tx.put(Keys, key(i), make([]byte, sizes[(i/5)%6]), 0)
	}
	tx.put(Keys, "k999", make([]byte, MaxValue), 0)
	tx.DeleteRange(Keys, key(30), Everything)
	events := slices.Clone(tx.Events())
	if !slices.Equal(s.ChangesAt(s.Revision()), events) {
		t.Error("the open chunk has other events than the batch")
	}
	tx.EndRevision()
	tx.Commit()

	var contiguous []byte
	for i := range events {
		contiguous = appendEvent(contiguous, nil, i == 0, &events[i])
	}
	want := snapshotBytes(s)
	if !bytes.Contains(want, contiguous) {
		t.Error("the snapshot does not contain the contiguous encoding of the revision")
	}
	restored, err := Restore(s.options, bytes.NewReader(want))
	if err != nil {
		t.Fatal(err)
	}
	defer restored.Close()
	stores := []*Store{s, restored}
	for i, s := range stores {
		s.Gradual = true
		if !slices.Equal(s.ChangesAt(s.Revision()), events) {
			t.Errorf("store %d has other events than the batch", i)
		}
	}
	pinned := s.Snapshot()
	defer pinned.Close()
	for step := 0; len(s.closedChunks) > 0; step++ {
		for _, s := range stores {
			tx := s.Begin()
			tx.CompactAll()
			tx.Commit()
			if err := s.Check(); err != nil {
				t.Fatalf("after step %d: %v", step, err)
			}
		}
		if s.Hash() != restored.Hash() {
			t.Fatalf("after step %d, the restored store has another hash", step)
		}
	}
	var got, piece []byte
	for done := false; !done; {
		piece, done = pinned.Next(piece)
		got = append(got, piece...)
	}
	if !bytes.Equal(got, want) {
		t.Error("the compaction has changed an open snapshot")
	}
}
