package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

// TestHistoryIsCompactedBeforeItFillsStorageQuota checks that fast-growing history is dropped by size, so that it never fills the quota,
// whether it grows in many revisions or in one batch. The current state may use the rest of the quota.
func TestHistoryIsCompactedBeforeItFillsStorageQuota(t *testing.T) {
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
				t.Fatalf("the store is full at revision %d, with %d bytes of history in %d bytes, want the history dropped before that",
					s.Revision(), s.history.closedBytes, s.Bytes())
			}
		}
		tx.AutoCompact(int64(n))
		tx.Commit()
		// One chunk may have been added since the last check, with the new and the previous value of a record.
		if most := int64(quota/historyQuotaDivisor + 2*(value+300+100)); s.history.closedBytes > most {
			t.Fatalf("the history has %d bytes at revision %d, want at most %d", s.history.closedBytes, s.Revision(), most)
		}
	}
	if kept := s.Revision() - s.Compacted(); kept < quota/historyQuotaDivisor/(2*value+1000)-1 {
		t.Errorf("the history keeps %d revisions, want at least %d", kept, quota/historyQuotaDivisor/(2*value+1000)-1)
	}
	if _, err := s.Range(Query{Space: Locks, Key: "semaphore", Revision: s.Compacted()}); err != nil {
		t.Error(err)
	}
	if _, err := s.Range(Query{Space: Locks, Key: "semaphore", Revision: s.Compacted() - 1}); !errors.Is(err, ErrCompacted) {
		t.Errorf("Range at a dropped revision = %v, want ErrCompacted", err)
	}
	if err := s.Check(); err != nil {
		t.Error(err)
	}
}

// TestLargeWritesAfterManySmallOnesDoNotFillTheQuota checks that the history of many small changes is dropped to make space for large
// changes, so that the store is never full.
func TestLargeWritesAfterManySmallOnesDoNotFillTheQuota(t *testing.T) {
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
			t.Fatalf("the store is full after write %d (%d bytes), with %d bytes of history, want the history dropped before that",
				n, size, s.history.closedBytes)
		}
	}
	for n := range 50_000 {
		write(n, 20)
	}
	for n := range 1000 {
		write(n, 100_000)
	}
}

// TestRestoredStoreAutoCompactsLikeTheOriginal checks that a store that was restored from a snapshot drops its history at the same
// revisions as the original store.
func TestRestoredStoreAutoCompactsLikeTheOriginal(t *testing.T) {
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
			t.Fatalf("after put %d the restored store has the hash %x and is compacted to %d, want %x and %d as the original",
				n, b.Hash(), b.Compacted(), a.Hash(), a.Compacted())
		}
	}
	if a.Compacted() < 200 {
		t.Errorf("the store is compacted to revision %d, want at least 200, or the test shows nothing", a.Compacted())
	}
}

// TestRowsCanBeReadDuringAListing checks that rows can be read and listed during another listing, however long that listing takes.
func TestRowsCanBeReadDuringAListing(t *testing.T) {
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
				t.Errorf("Row(%q) during a listing = %q, found = %t, want the listed value %q and true", key, again, ok, value)
			}
			within := 0
			s.Rows('t', nil, func(string, string) bool {
				time.Sleep(time.Minute)
				within++
				return true
			})
			if within != 2 {
				t.Errorf("the nested listing saw %d rows, want 2", within)
			}
			seen = append(seen, key)
			return true
		})
		if !slices.Equal(seen, []string{"a", "b"}) {
			t.Errorf("the outer listing saw the keys %v, want [a b]", seen)
		}
	})
}

// TestLargeRevisionIsCompactedInBoundedSteps checks that no step drops many changes, that each dropped change is reported once,
// that a partly dropped revision is never visible, and that a restored store continues in the same way.
func TestLargeRevisionIsCompactedInBoundedSteps(t *testing.T) {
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
			t.Fatalf("compaction step %d dropped %d changes, want at most %d", steps, n, 2*defaultDropEvents)
		}
		if err := s.Check(); err != nil {
			t.Fatal(err)
		}
		if from := s.WatchableFrom(); from != 4 {
			t.Fatalf("while revision 3 is being dropped, WatchableFrom = %d, want 4", from)
		}
		if _, _, err := s.Since(3, 10, 1000); !errors.Is(err, ErrCompacted) {
			t.Fatalf("Since for a revision that is being dropped = %v, want ErrCompacted", err)
		}
		if steps%20 == 10 {
			restored, err := Restore(options, bytes.NewReader(snapshotBytes(s)))
			if err != nil {
				t.Fatal(err)
			}
			if s.Hash() != restored.Hash() {
				t.Fatalf("after step %d, the restored store has a different hash than the original", steps)
			}
			s = follow(restored)
		}
	}
	if steps < changes/(2*defaultDropEvents) || len(dropped) != changes+10 {
		t.Errorf("%d changes were dropped in %d steps, want %d changes in at least %d steps",
			len(dropped), steps, changes+10, changes/(2*defaultDropEvents))
	}
	for change, times := range dropped {
		if times != 1 {
			t.Errorf("change %s was reported as dropped %d times, want once", change, times)
		}
	}
}

// TestStoreStaysFullUntilCompactionFreesEnoughSpace checks that a store whose large revision is dropped in steps stays full until its size
// falls below ResumeBytes.
func TestStoreStaysFullUntilCompactionFreesEnoughSpace(t *testing.T) {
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
	for steps := 0; s.Bytes() >= s.ResumeBytes(); steps++ {
		if !s.Full() {
			t.Fatalf("after %d steps Full = false with %d bytes, want true until the size is below %d", steps, s.Bytes(), s.ResumeBytes())
		}
		tx := s.Begin()
		tx.AutoCompact(2000)
		tx.Commit()
	}
	if s.Full() {
		t.Errorf("Full = true with %d bytes, want false below %d", s.Bytes(), s.ResumeBytes())
	}
}
