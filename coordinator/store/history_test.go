package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/bubble"
)

// TestHistoryBytes checks that fast-growing history is dropped by size, so that it never fills the quota, whether it grows
// in many revisions or in one batch. The current state may use the rest of the quota.
func TestHistoryBytes(t *testing.T) {
	const quota, value = 4 << 20, 40_000
	s := New(Options{QuotaBytes: quota})
	for n := range 300 {
		tx := s.Begin()
		for range 1 + n%7 {
			tx.BeginRevision(int64(n))
			if _, err := tx.Put(Locks, "semaphore", []byte(strings.Repeat("h", value+n)), 0); err != nil {
				t.Fatal(err)
			}
			tx.EndRevision()
			if s.Full() {
				t.Fatalf("full at revision %d, with %d bytes of history and %d in all", s.Revision(), s.history.closedBytes, s.Bytes())
			}
		}
		tx.AutoCompact(int64(n))
		tx.Commit()
		// One chunk may have been added since the last check, with the new and the previous value of a record.
		if most := int64(quota/historyQuotaDivisor + 2*(value+300+100)); s.history.closedBytes > most {
			t.Fatalf("%d bytes of history at revision %d, want at most %d", s.history.closedBytes, s.Revision(), most)
		}
	}
	if kept := s.Revision() - s.Compacted(); kept < quota/historyQuotaDivisor/(2*value+1000)-1 {
		t.Errorf("only %d revisions can be read back", kept)
	}
	if _, err := s.Range(Query{Space: Locks, Key: "semaphore", Revision: s.Compacted()}); err != nil {
		t.Error(err)
	}
	if _, err := s.Range(Query{Space: Locks, Key: "semaphore", Revision: s.Compacted() - 1}); !errors.Is(err, ErrCompacted) {
		t.Errorf("a revision that was dropped: %v", err)
	}
	if err := s.Check(); err != nil {
		t.Error(err)
	}
}

// TestLargeWritesAfterSmallOnes checks that the history of many small changes is dropped to make space for large changes,
// so that the store is never full.
func TestLargeWritesAfterSmallOnes(t *testing.T) {
	s := New(Options{QuotaBytes: 16 << 20})
	s.Gradual = true
	write := func(n, size int) {
		tx := s.Begin()
		tx.BeginRevision(int64(n))
		if _, err := tx.Put(Keys, fmt.Sprint(n%10), make([]byte, size), 0); err != nil {
			t.Fatal(err)
		}
		tx.EndRevision()
		tx.AutoCompact(int64(n))
		tx.Commit()
		if s.Full() {
			t.Fatalf("full with %d bytes of history after change %d of %d bytes", s.history.closedBytes, n, size)
		}
	}
	for n := range 50_000 {
		write(n, 20)
	}
	for n := range 1000 {
		write(n, 100_000)
	}
}

// TestHistoryBytesRestored checks that a store that was restored from a snapshot drops its history at the same revisions
// as the original store.
func TestHistoryBytesRestored(t *testing.T) {
	options := Options{QuotaBytes: 1 << 20}
	a := New(options)
	put := func(s *Store, n int) {
		tx := s.Begin()
		tx.BeginRevision(int64(n))
		if _, err := tx.Put(Keys, fmt.Sprint(n%5), []byte(strings.Repeat("v", 3000)), 0); err != nil {
			t.Fatal(err)
		}
		tx.EndRevision()
		tx.AutoCompact(int64(n))
		tx.Commit()
	}
	for n := range 100 {
		put(a, n)
	}
	b, err := Restore(options, bytes.NewReader(snapshotBytes(a)))
	if err != nil {
		t.Fatal(err)
	}
	for n := 100; n < 400; n++ {
		put(a, n)
		put(b, n)
		if a.Hash() != b.Hash() || a.Compacted() != b.Compacted() {
			t.Fatalf("after %d: compacted to %d and %d, %d and %d bytes of history",
				n, a.Compacted(), b.Compacted(), a.history.closedBytes, b.history.closedBytes)
		}
	}
	if a.Compacted() < 200 {
		t.Errorf("compacted to %d only: the test shows nothing", a.Compacted())
	}
}

// TestReadWithinRead checks that rows can be read and listed during another listing, however long that listing takes.
func TestReadWithinRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := New(Options{})
		defer time.Sleep(2 * time.Second) // buntdb notices within a second that it is closed
		defer s.Close()
		tx := s.Begin()
		for _, key := range []string{"a", "b"} {
			tx.Set('t', []byte(key), []byte("of "+key))
		}
		tx.Commit()
		var seen []string
		s.Rows('t', nil, func(key, value string) bool {
			time.Sleep(time.Minute)
			if again, ok := s.Row('t', []byte(key)); !ok || again != value {
				t.Errorf("%s: %q, %t; listed as %q", key, again, ok, value)
			}
			within := 0
			s.Rows('t', nil, func(string, string) bool {
				time.Sleep(time.Minute)
				within++
				return true
			})
			if within != 2 {
				t.Errorf("%d rows were listed within the list", within)
			}
			seen = append(seen, key)
			return true
		})
		if !slices.Equal(seen, []string{"a", "b"}) {
			t.Errorf("%v", seen)
		}
	})
}

// TestLargeRevisionIsDroppedInSteps checks that no step drops many changes, that each dropped change is reported once,
// that a partly dropped revision is never visible, and that a restored store continues in the same way.
func TestLargeRevisionIsDroppedInSteps(t *testing.T) {
	const changes = 10_000
	dropped := map[string]int{}
	options := Options{KeepMillis: 1000}
	follow := func(s *Store) *Store {
		s.Gradual = true
		s.Dropped = func(e *Event) { dropped[fmt.Sprint(e.Revision(), e.Record.Key, e.Millis)]++ }
		return s
	}
	s := follow(New(options))
	for n, many := range []int{10, changes, 10} {
		tx := s.Begin()
		tx.BeginRevision(int64(n))
		for i := range many {
			if _, err := tx.Put(Locks, fmt.Sprint("lock/", i), []byte("free"), 0); err != nil {
				t.Fatal(err)
			}
		}
		tx.EndRevision()
		tx.Commit()
	}
	steps := 0
	for ; s.Compacting(2000); steps++ {
		before := len(dropped)
		tx := s.Begin()
		tx.AutoCompact(2000)
		tx.Commit()
		if n := len(dropped) - before; n > 2*defaultDropEvents {
			t.Fatalf("step %d drops %d changes", steps, n)
		}
		if err := s.Check(); err != nil {
			t.Fatal(err)
		}
		if from := s.WatchableFrom(); from != 4 {
			t.Fatalf("changes are shown from revision %d on", from)
		}
		if _, _, err := s.Since(3, 10, 1000); !errors.Is(err, ErrCompacted) {
			t.Fatalf("a revision that is being dropped: %v", err)
		}
		if steps%20 == 10 {
			restored, err := Restore(options, bytes.NewReader(snapshotBytes(s)))
			if err != nil {
				t.Fatal(err)
			}
			if s.Hash() != restored.Hash() {
				t.Fatal("the restored store is another one")
			}
			s = follow(restored)
		}
	}
	if steps < changes/(2*defaultDropEvents) || len(dropped) != changes+10 {
		t.Errorf("%d changes are dropped in %d steps", len(dropped), steps)
	}
	for change, times := range dropped {
		if times != 1 {
			t.Errorf("change %s is passed on %d times", change, times)
		}
	}
}

// TestFullWhileHistoryIsDropped checks that a store whose large revision is dropped in steps stays full until its size
// falls below Room.
func TestFullWhileHistoryIsDropped(t *testing.T) {
	s := New(Options{QuotaBytes: 400_000, KeepMillis: 1000})
	s.Gradual = true
	tx := s.Begin()
	tx.BeginRevision(1)
	for i := 0; !s.Full(); i++ {
		if _, err := tx.Put(Keys, fmt.Sprint(i%1000), []byte("value"), 0); err != nil {
			t.Fatal(err)
		}
	}
	tx.EndRevision()
	tx.Commit()
	for steps := 0; s.Bytes() >= s.Room(); steps++ {
		if !s.Full() {
			t.Fatalf("after %d steps the store is not full any more, with %d bytes; there is room below %d", steps, s.Bytes(), s.Room())
		}
		tx := s.Begin()
		tx.AutoCompact(2000)
		tx.Commit()
	}
	if s.Full() {
		t.Errorf("the store is full with %d bytes; there is room below %d", s.Bytes(), s.Room())
	}
}
