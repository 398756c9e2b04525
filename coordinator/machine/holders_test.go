package machine

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/cost"
)

// bytesOfSharedHold is how many bytes an acquire and a release of a shared lock write into the state and the history, for
// any number of other holders.
const bytesOfSharedHold = 210

// holdRepeatedly has one session hold a lock many times.
func (a *entryApplier) holdRepeatedly(t *testing.T, from, to int, how locks.Item) {
	t.Helper()
	a.entry = a.h.Append(a.entry[:0])
	for i := from; i < to; i++ {
		q := Request{Session: 1, Sequence: sessions.Sequence(i + 1), Acked: sessions.Sequence(i)}
		a.entry = Command{Origin: 1, Request: uint64(i), Op: &Acquire{Request: q, Items: []locks.Item{how}}}.Append(a.entry)
	}
	for _, r := range a.applyEntry(t).Results {
		if r.Reply.Claim == nil || !r.Reply.Claim.Granted {
			t.Fatalf("an acquire got the reply %+v, want a grant", r.Reply)
		}
	}
}

// TestCostOfSharedLockInBytesWrittenIsIndependentOfHolders checks that an acquire and a release write the same amount of data with one,
// a hundred and a thousand other holders.
func TestCostOfSharedLockInBytesWrittenIsIndependentOfHolders(t *testing.T) {
	for _, how := range []locks.Item{{Name: "many", Mode: locks.Shared}, {Name: "many", Mode: locks.Permits, Permits: 1, Capacity: 2000}} {
		for _, others := range []int{1, 100, 1000} {
			a := newEntryApplier(t, 2)
			a.h.Level = Newest
			a.holdRepeatedly(t, 0, others, how)
			written := 0
			do := func(op Op) Reply {
				a.entry = Command{Origin: 1, Request: 1, Op: op}.Append(a.h.Append(a.entry[:0]))
				out := a.applyEntry(t)
				for i := range out.Changes {
					e := &out.Changes[i]
					written += 2*len(e.Record.Key) + 2*len(e.Record.Value) + len(e.Prev.Value) // the record and the event
				}
				return out.Results[0].Reply
			}
			p := do(&Acquire{Session: 2, Sequence: 1, Items: []locks.Item{how}})
			if p.Claim == nil || !p.Claim.Granted {
				t.Fatalf("the acquire beside %d holders got the reply %+v, want a grant", others, p)
			}
			p = do(&Release{Session: 2, Sequence: 2, Name: how.Name, Token: p.Claim.Token})
			if p.Code != OK {
				t.Fatalf("the release beside %d holders got the reply %+v, want OK", others, p)
			}
			cost.AtMost(t, fmt.Sprintf("bytes of an acquire and release beside %d holders (%v)", others, how.Mode),
				float64(written), bytesOfSharedHold)
		}
	}
}

// TestSharedHoldersMoveToSeparateRowsAfterFeatureLevelUpgrade checks that a lock's record contains its holders below feature level 3.
// From level 3 on, the holders move to separate rows with the next change of the lock. A snapshot restores both formats.
func TestSharedHoldersMoveToSeparateRowsAfterFeatureLevelUpgrade(t *testing.T) {
	const many = 50
	a := newEntryApplier(t, 1)
	a.holdRepeatedly(t, 0, many, locks.Item{Name: "many", Mode: locks.Shared})
	a.holdRepeatedly(t, many, many+1, locks.Item{Name: "alone"})
	check := func(rows uint64, holders int) {
		t.Helper()
		if n := a.m.Store().Len(store.Holders); n != rows {
			t.Fatalf("the store has %d holder rows, want %d", n, rows)
		}
		all := snapshotOf(a.m)
		index, term := a.m.Applied()
		fresh := New(Limits{})
		if err := fresh.Restore(bytes.NewReader(all), index, term); err != nil {
			t.Fatal(err)
		}
		if err := fresh.Check(); err != nil {
			t.Fatal(err)
		}
		if n := fresh.Locks().Get("many").Holders(); n != holders {
			t.Fatalf("the restored lock has %d holders, want %d", n, holders)
		}
		if !bytes.Equal(snapshotOf(fresh), all) {
			t.Fatal("a snapshot of the restored state differs from the snapshot that was restored")
		}
		a.m.Close()
		a.m = fresh
	}
	check(0, many)
	a.h.Level = Newest
	a.entry = a.h.Append(a.entry[:0])
	a.applyEntry(t)
	check(0, many) // the level change alone rewrites nothing
	first := a.m.Locks().Get("many").Holder().Token
	a.entry = Command{
		Op: &Release{Session: 1, Sequence: many + 2, Name: "many", Token: first},
	}.Append(a.h.Append(a.entry[:0]))
	a.applyEntry(t)
	check(many-1, many-1)
	a.holdRepeatedly(t, many+2, many+3, locks.Item{Name: "many", Mode: locks.Shared})
	check(many, many)
	a.entry = Command{Op: &EndSession{Session: 1, Why: locks.Closed}}.Append(a.h.Append(a.entry[:0]))
	a.applyEntry(t)
	if n := a.m.Store().Len(store.Holders); n != 0 {
		t.Fatalf("after the session's end the store has %d holder rows, want 0", n)
	}
	if err := a.m.Check(); err != nil {
		t.Fatal(err)
	}
}
