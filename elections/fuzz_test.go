package elections

import (
	"bytes"
	"testing"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// fuzzSeeds returns records and rows as a table writes them, both with and without a lock delay and limits on the leader's
// tenure.
func fuzzSeeds() (records, rows [][]byte) {
	for _, d := range []sessions.Duration{0, sessions.Second} {
		for _, most := range []sessions.Duration{0, 2 * sessions.Second} {
			r, q := fuzzSeedsWith(d, most)
			records, rows = append(records, r...), append(rows, q...)
		}
	}
	return records, rows
}

func fuzzSeedsWith(delay, most sessions.Duration) (records, rows [][]byte) {
	c := newStoredTable(scriptLimits)
	for i, terms := range []Terms{{}, {Priority: -5, Preempt: true}, {Priority: 5, Preempt: true, Tenure: sessions.Second}} {
		c.applyAtNextRevision(func(at locks.Step) {
			id := locks.ClaimID{Session: sessions.ID(i + 1), Sequence: 1}
			_, _, _ = c.table.Campaign(at, Request{
				ID:    id,
				Name:  "a",
				Value: []byte("value"),
				Terms: terms,
				Wait:  sessions.Second,
				Delay: delay,
				Max:   most,
			})
		})
		for _, r := range c.store.records {
			records = append(records, bytes.Clone(r))
		}
	}
	for _, r := range c.store.rows {
		rows = append(rows, bytes.Clone(r))
	}
	c.applyAtNextRevision(func(at locks.Step) { c.table.EndSession(at, 3, locks.Expired, 1<<20) })
	return append(records, c.store.records["a"]), rows
}

// FuzzReadRecord checks that arbitrary bytes are either rejected, or decode to a record that survives re-encoding.
func FuzzReadRecord(f *testing.F) {
	records, _ := fuzzSeeds()
	for _, r := range records {
		if _, err := ReadRecord(r); err != nil {
			f.Fatalf("the valid seed was rejected: %v", err)
		}
		f.Add(r)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := ReadRecord(data)
		if err != nil {
			return
		}
		again, err := ReadRecord(r.Append(nil))
		if err != nil {
			t.Fatalf("the re-encoded record %+v cannot be decoded: %v", r, err)
		}
		if !bytes.Equal(again.Append(nil), r.Append(nil)) {
			t.Fatalf("encoding and decoding %+v returned %+v, want the same record", r, again)
		}
	})
}

// FuzzRestore checks that arbitrary records and rows are either rejected or restored to a table. A restored table that passes its
// invariant check must keep working.
func FuzzRestore(f *testing.F) {
	records, rows := fuzzSeeds()
	for _, r := range records {
		for _, q := range rows {
			f.Add(r, q, uint64(2))
		}
	}
	const now = maxTime
	restore := func(data, row []byte, order uint64) (*Table, error) {
		table := NewTable(scriptLimits, new(locks.Token(1<<40)))
		r := NewRestorer(table, now, 0)
		if err := r.Election("a", data); err != nil {
			return nil, err
		}
		if err := r.Candidate(order, row); err != nil {
			return nil, err
		}
		if err := r.Finish(1 << 40); err != nil {
			return nil, err
		}
		return table, table.Check(now, func(sessions.ID) bool { return true })
	}
	record, row := storedElection(f, DefaultAging)
	f.Add(record, row, uint64(2))
	if _, err := restore(record, row, 2); err != nil {
		f.Fatalf("the valid seed was rejected: %v", err)
	}
	f.Fuzz(func(t *testing.T, data, row []byte, order uint64) {
		table, err := restore(data, row, order)
		if err != nil {
			return
		}
		at := locks.Step{Now: now, Revision: 1 << 40}
		for range 4 {
			if _, ok := table.Due(); ok {
				table.Expire(at)
			}
		}
		if e := table.Get("a"); e != nil && e.Leader() != nil {
			table.EndSession(at, e.Leader().ID.Session, locks.Expired, 1<<20)
		}
	})
}
