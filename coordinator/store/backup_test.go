package store

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// writeRandomRevisions writes and deletes records of all spaces. Some revisions have many events or large values.
func writeRandomRevisions(t *rapid.T, s *Store) {
	tx := s.Begin()
	defer tx.Commit()
	for range rapid.IntRange(0, 60).Draw(t, "revisions") {
		millis := int64(s.Revision())
		space := rapid.SampledFrom([]Space{Keys, Locks, Elections, Holders, numSpaces}).Draw(t, "space")
		size := rapid.SampledFrom([]int{0, 10, 10, 10, 3000, 40_000}).Draw(t, "size")
		events := rapid.SampledFrom([]int{1, 1, 1, 3, 70}).Draw(t, "events")
		first, deletes := rapid.IntRange(0, 9).Draw(t, "first"), rapid.IntRange(0, 3).Draw(t, "deletes") == 0
		tx.BeginRevision(millis)
		for i := first; i < first+events; i++ {
			in := space
			if space == numSpaces { // stands for a mix of all spaces
				in = Space(i) % numSpaces
			}
			if deletes {
				tx.Delete(in, fmt.Sprint(i))
			} else {
				tx.put(in, fmt.Sprint(i), bytes.Repeat([]byte{byte(millis)}, size/events), 0)
			}
		}
		tx.EndRevision()
		tx.AutoCompact(millis)
	}
}

// restoreAndJump restores a store, and drops its history. It returns the dropped events of locks and holders, and the resulting state.
func restoreAndJump(t *rapid.T, o Options, snapshot []byte) (events []Event, state []byte) {
	s, err := Restore(o, bytes.NewReader(snapshot))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Check(); err != nil {
		t.Fatal(err)
	}
	s.Dropped = func(e *Event) {
		if e.Space == Locks || e.Space == Holders {
			events = append(events, *e)
		}
	}
	tx := s.Begin()
	tx.Jump(s.Revision() + 1000)
	tx.Commit()
	return events, snapshotBytes(s)
}

// TestBackupKeepsAllRecordsAndLockEvents compares a backup with a full snapshot. The store changes and compacts while the backup is read.
func TestBackupKeepsAllRecordsAndLockEvents(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		o := Options{
			KeepRevisions: rapid.SampledFrom([]uint64{3, 20, 1000}).Draw(t, "keep"),
			DropEvents:    rapid.SampledFrom([]int{1, 13, 0}).Draw(t, "drop"),
		}
		s := New(o)
		defer s.Close()
		s.Gradual = true
		writeRandomRevisions(t, s)
		full, w := snapshotBytes(s), s.SnapshotForBackup()
		defer w.Close()
		backup, done := w.Next(nil)
		writeRandomRevisions(t, s)
		for !done {
			var piece []byte
			piece, done = w.Next(nil)
			backup = append(backup, piece...)
		}
		wantEvents, wantState := restoreAndJump(t, o, full)
		events, state := restoreAndJump(t, o, backup)
		if !slices.Equal(events, wantEvents) {
			t.Fatalf("the %d lock events of the backup differ from the %d of the full snapshot", len(events), len(wantEvents))
		}
		if !bytes.Equal(state, wantState) {
			t.Fatal("the state from the backup differs from the state from the full snapshot")
		}
	})
}

// TestBackupOmitsOldValuesInShortSteps checks the size of a backup, and that each piece reads only a little of the history.
func TestBackupOmitsOldValuesInShortSteps(t *testing.T) {
	const revisions, valueBytes, bytesPerRevision = 200, 16_000, 40
	s := New(Options{})
	defer s.Close()
	putRevisions(s, revisions, func(int) (string, []byte) { return "job", make([]byte, valueBytes) })
	w := s.SnapshotForBackup()
	defer w.Close()
	size := 0
	for done := false; !done; {
		var piece []byte
		before := s.Examined()
		piece, done = w.Next(nil)
		size += len(piece)
		if rows := s.Examined() - before; rows > 4 {
			t.Fatalf("one piece read %d rows, want at most 4", rows)
		}
	}
	if limit := valueBytes + revisions*bytesPerRevision; size > limit {
		t.Errorf("the backup has %d bytes, want at most %d", size, limit)
	}
}
