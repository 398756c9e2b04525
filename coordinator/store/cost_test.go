package store

import (
	"bytes"
	"testing"

	"github.com/conch-lock/conch/testkit/cost"
)

// These are the allocation limits. A change that raises a limit gives the reason here; a change that allocates less lowers
// the limit.
const (
	allocsOfPut     = 0.25 // per overwritten record, in a batch of 200
	allocsOfTxn     = 2.3  // per transaction with one put, as a client sends it
	allocsOfRange   = 0.17 // per record, for 100 records
	allocsOfEvent   = 0.16 // per event, for 100 events
	allocsOfPiece   = 7    // per 64 KiB of a snapshot, read into a reused buffer
	allocsOfRestore = 0.35 // per record of a snapshot: its share of a block, a leaf and a history chunk
)

func TestCostOfPutStaysWithinAllocationLimit(t *testing.T) {
	const batch = 200
	s, keys := newFilledStore(t, 1000)
	value := bytes.Repeat([]byte("w"), 150)
	n := 0
	revision := s.Revision()
	allocs := testing.AllocsPerRun(50, func() {
		tx := s.Begin()
		for range batch {
			tx.BeginRevision(1)
			tx.Put(Locks, keys[n*7919%len(keys)], value, 0)
			tx.EndRevision()
			n++
		}
		tx.Commit()
	}) / batch
	cost.AtMost(t, "allocations of a put", allocs, allocsOfPut)
	if done := s.Revision() - revision; done != uint64(n) {
		t.Errorf("%d puts created %d revisions, want one each", n, done)
	}
}

func TestCostOfTxnStaysWithinAllocationLimit(t *testing.T) {
	const batch = 200
	s, keys := newFilledStore(t, 1000)
	put := &PutOp{Value: bytes.Repeat([]byte("w"), 150)}
	txn := Txn{Success: []Op{{Put: put}}}
	allocs := testing.AllocsPerRun(50, func() {
		tx := s.Begin()
		for _, put.Key = range keys[:batch] {
			tx.BeginRevision(1)
			if _, err := tx.Txn(txn); err != nil {
				t.Fatal(err)
			}
			tx.EndRevision()
		}
		tx.Commit()
	}) / batch
	cost.AtMost(t, "allocations of a transaction with one put", allocs, allocsOfTxn)
}

func TestCostOfRangeAndEventReadsStaysWithinAllocationLimit(t *testing.T) {
	s, keys := newFilledStore(t, 10_000)
	allocs := testing.AllocsPerRun(100, func() {
		r, err := s.Range(Query{Space: Locks, Key: keys[1000], End: keys[1100]})
		if err != nil || len(r.Records) != 100 {
			t.Fatalf("Range returned %d records, error %v, want 100 records and no error", len(r.Records), err)
		}
	}) / 100
	cost.AtMost(t, "allocations of a record of a range", allocs, allocsOfRange)
	allocs = testing.AllocsPerRun(100, func() {
		e, _, err := s.Since(5000, 100, 1<<20)
		if err != nil || len(e) != 100 {
			t.Fatalf("Since returned %d events, error %v, want 100 events and no error", len(e), err)
		}
	}) / 100
	cost.AtMost(t, "allocations of an event", allocs, allocsOfEvent)
}

// TestCostOfRangePageIsLimitedToVisitingItsOwnRecords checks that a page without a count visits only its own records, at any revision that
// few changes have followed. A count is computed in steps.
func TestCostOfRangePageIsLimitedToVisitingItsOwnRecords(t *testing.T) {
	s, keys := newFilledStore(t, 10_000)
	steps := func(q Query, most int) (n int) {
		r, err := s.Read(q)
		for done := false; !done && err == nil; n++ {
			done, err = r.Step(most)
		}
		found := r.Result()
		if err != nil {
			t.Fatalf("query %+v: %v", q, err)
		}
		if q.Limit > 0 && len(found.Records) != int(q.Limit) {
			t.Fatalf("query %+v returned %d records, want %d", q, len(found.Records), q.Limit)
		}
		if q.CountOnly && found.Count != 10_000 {
			t.Fatalf("query %+v counted %d records, want 10,000", q, found.Count)
		}
		return n
	}
	for _, revision := range []uint64{0, s.Revision() - 1} {
		page := Query{Space: Locks, Key: keys[5000], End: Everything, Revision: revision, Limit: 100, NoCount: true}
		if n := steps(page, 103); n != 1 {
			t.Errorf("reading 100 records at revision %d took %d steps, want 1; a step visits at most 103 records", revision, n)
		}
	}
	if n := steps(Query{Space: Locks, Key: Everything, End: Everything, CountOnly: true}, 1000); n < 10 || n > 11 {
		t.Errorf("10,000 records were counted in %d steps of 1000, want 10 or 11", n)
	}
}

func TestCostOfSnapshotAndRestoreStaysWithinAllocationLimit(t *testing.T) {
	const n = 10_000
	s, _ := newFilledStore(t, n)
	buf := make([]byte, 0, 128<<10)
	pieces := 0
	allocs := testing.AllocsPerRun(3, func() {
		pieces = 0
		w := s.Snapshot()
		defer w.Close()
		for done := false; !done; pieces++ {
			_, done = w.Next(buf)
		}
	})
	if pieces < 20 {
		t.Fatalf("the snapshot has %d chunks, want at least 20", pieces)
	}
	cost.AtMost(t, "allocations of a piece of a snapshot", allocs/float64(pieces), allocsOfPiece)
	all := snapshotBytes(s)
	allocs = testing.AllocsPerRun(3, func() {
		r, err := Restore(Options{}, bytes.NewReader(all))
		if err != nil {
			t.Fatal(err)
		}
		r.Close()
	}) / n
	cost.AtMost(t, "allocations of a record that is restored", allocs, allocsOfRestore)
}
