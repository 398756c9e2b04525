package store

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// TestLockHolderListsMatchModelAtEveryRevision compares the holder lists of three locks with a model that stores every list in full, at
// every revision and for every way of reading them.
func TestLockHolderListsMatchModelAtEveryRevision(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := New(Options{KeepRevisions: 1 << 20, KeepMillis: 1 << 40})
		defer s.Close()
		names := []string{"a", "a/b", "b"}
		held := map[string][]uint64{}
		was := []map[string]string{{}, {}} // the state of the locks at each revision
		var reading *IncrementalRead
		var began uint64
		step := func(most int) {
			done, err := reading.Step(most)
			if err != nil {
				rt.Fatal(err)
			}
			if done {
				checkHeld(rt, reading.Result().Records, was[began])
				reading = nil
			}
		}
		token := uint64(0)
		for range rapid.IntRange(1, 60).Draw(rt, "batches") {
			tx, first := s.Begin(), s.Revision()
			for range rapid.IntRange(1, 4).Draw(rt, "revisions") {
				tx.BeginRevision(0)
				now := maps.Clone(was[len(was)-1])
				for _, n := range names {
					begin, end := rapid.IntRange(0, 2).Draw(rt, "begin"), rapid.IntRange(0, 2).Draw(rt, "end")
					for ; end > 0 && len(held[n]) > 0; end-- {
						i := rapid.IntRange(0, len(held[n])-1).Draw(rt, "which")
						tx.UnsetHolder(n, held[n][i])
						held[n] = slices.Delete(held[n], i, i+1)
					}
					for ; begin > 0; begin-- {
						token++
						tx.SetHolder(n, token, fmt.Appendf(nil, " %d", token))
						held[n] = append(held[n], token)
					}
					value := fmt.Sprintf("%s %d:", n, len(held[n]))
					if _, err := tx.Put(Locks, n, []byte(value), 0); err != nil {
						rt.Fatal(err)
					}
					for _, h := range held[n] {
						value += fmt.Sprintf(" %d", h)
					}
					now[n] = value
				}
				tx.EndRevision()
				was = append(was, now)
			}
			events := tx.Events()
			tx.Commit()
			completeEvents(rt, s.HoldersBefore(events), events, was)
			if reading != nil {
				step(rapid.IntRange(1, 50).Draw(rt, "most"))
			} else if rapid.Bool().Draw(rt, "read") {
				began = uint64(rapid.IntRange(2, len(was)-1).Draw(rt, "at"))
				var err error
				reading, err = s.Read(Query{Space: Locks, Key: "a", End: "c", Revision: began})
				if err != nil {
					rt.Fatal(err)
				}
			}
			if s.Revision() != uint64(len(was)-1) || first == s.Revision() {
				rt.Fatalf("a batch moved the revision from %d to %d, want an increase to %d", first, s.Revision(), len(was)-1)
			}
		}
		for reading != nil {
			step(7)
		}
		for rev := uint64(2); rev <= s.Revision(); rev++ {
			r, err := s.Range(Query{Space: Locks, Key: Everything, End: Everything, Revision: rev})
			if err != nil {
				rt.Fatal(err)
			}
			checkHeld(rt, r.Records, was[rev])
		}
		// Read the changes in steps, starting at a random revision.
		from := uint64(rapid.IntRange(2, len(was)-1).Draw(rt, "from"))
		l := s.HoldersAt(from - 1)
		for !l.Learn(5) {
		}
		events, _, err := s.Since(from, 1<<30, 1<<30)
		if err != nil {
			rt.Fatal(err)
		}
		completeEvents(rt, l, events, was)
		if err := s.Check(); err != nil {
			rt.Fatal(err)
		}
	})
}

// checkHeld compares lock records with the expected state of the locks.
func checkHeld(t *rapid.T, records []Record, want map[string]string) {
	t.Helper()
	if len(records) != len(want) {
		t.Fatalf("the read returned %d locks, want %d", len(records), len(want))
	}
	for _, r := range records {
		if r.Value != want[r.Key] {
			t.Fatalf("the record of lock %q with its holder list is %q, want %q as in the model", r.Key, r.Value, want[r.Key])
		}
	}
}

// completeEvents completes the lock records of the events, one revision at a time, and checks the records.
func completeEvents(t *rapid.T, l *HolderLists, events []Event, was []map[string]string) {
	t.Helper()
	for i := range events {
		e := &events[i]
		l.Pass(e)
		if e.Space != Locks {
			continue
		}
		if got, want := l.Whole(e.Record).Value, was[e.Revision()][e.Record.Key]; got != want {
			t.Fatalf("the event of lock %q at revision %d has the value and holder list %q, want %q as in the model",
				e.Record.Key, e.Revision(), got, want)
		}
	}
}

// TestRangeAndTxnRejectTheInternalHoldersKeyspace checks that users cannot read the internal Holders space.
func TestRangeAndTxnRejectTheInternalHoldersKeyspace(t *testing.T) {
	s := New(testOptions)
	defer s.Close()
	_, err := s.Range(Query{Space: Holders, Key: "a"})
	txn := CheckTxn(&Txn{Success: []Op{{Range: &Query{Space: Holders, Key: "a"}}}}, CurrentLimits())
	for _, err := range []error{err, txn} {
		if err == nil || !strings.Contains(err.Error(), "space 3: no such space") {
			t.Errorf("reading the internal Holders space returned %v, want a \"no such space\" error", err)
		}
	}
}
