package machine

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/cost"
)

// bytesOfTenure is the size of a tenure whose history is gone, with a name of 12 bytes.
const bytesOfTenure = 320

// tenureRecorder acquires and releases locks, with one entry for each command, and records the tenures.
type tenureRecorder struct {
	*entryApplier
	t        *testing.T
	sequence sessions.Sequence
	held     map[locks.Name][]PastTenure // in the order in which the tenures ended
}

// newTenureRecorder returns a recorder whose cell keeps the history of a hundred revisions.
func newTenureRecorder(t *testing.T, l Limits) *tenureRecorder {
	l.Store.KeepRevisions = 100
	a := &entryApplier{m: New(l)}
	t.Cleanup(func() { a.m.Close() })
	a.h = Header{Level: Newest, Millis: 1_000_000}
	x := &tenureRecorder{entryApplier: a, t: t, held: map[locks.Name][]PastTenure{}}
	x.applyOp(&OpenSession{Nonce: sessions.Nonce{1}, TTL: 3_600_000})
	return x
}

func (x *tenureRecorder) applyOp(op Op) Reply {
	x.t.Helper()
	x.h.Millis += 10
	x.entry = Command{Origin: 1, Request: 1, Op: op}.Append(x.h.Append(x.entry[:0]))
	r := x.applyEntry(x.t).Results[0].Reply
	if r.Code != OK {
		x.t.Fatalf("command %+v got the reply %+v, want OK", op, r)
	}
	return r
}

func (x *tenureRecorder) nextRequest() Request {
	x.sequence++
	return Request{Session: 1, Sequence: x.sequence, Acked: x.sequence - 1}
}

func (x *tenureRecorder) acquireLock(how locks.Item) PastTenure {
	x.t.Helper()
	labels := sessions.Labels{{Key: "run", Value: fmt.Sprint(x.sequence)}}
	c := x.applyOp(&Acquire{Request: x.nextRequest(), Items: []locks.Item{how}, Labels: labels}).Claim
	return PastTenure{Token: c.Token, Session: 1, Labels: labels, From: c.Revision, Since: c.Since}
}

// endTenure ends a tenure. A broken tenure gets a note.
func (x *tenureRecorder) endTenure(n locks.Name, p PastTenure, broken bool) {
	x.t.Helper()
	p.Ended = locks.Released
	if broken {
		p.Ended, p.Note = locks.Broken, &locks.Note{Reason: "it is late", By: "ann"}
		p.To = x.applyOp(&Break{Name: n, Token: p.Token, Reason: p.Note.Reason, By: p.Note.By, Force: true}).Revision
	} else {
		p.To = x.applyOp(&Release{Request: x.nextRequest(), Name: n, Token: p.Token}).Revision
	}
	p.Until = x.h.Millis
	x.held[n] = append(x.held[n], p)
}

// checkTenures compares the last tenures of a lock with the recorded tenures.
func (x *tenureRecorder) checkTenures(n locks.Name) {
	x.t.Helper()
	want := x.held[n]
	want = want[max(0, len(want)-TenuresOfLock):]
	got := x.m.Tenures(n)
	if fmt.Sprintf("%+v", formatTenures(got)) != fmt.Sprintf("%+v", formatTenures(want)) {
		x.t.Fatalf("lock %q has the past holders\n%+v, want\n%+v", n, formatTenures(got), formatTenures(want))
	}
}

// formatTenures formats tenures with their notes, which are pointers.
func formatTenures(l []PastTenure) (out []string) {
	for _, t := range l {
		note := t.Note.String()
		t.Note = nil
		out = append(out, fmt.Sprintf("%+v %s\n", t, note))
	}
	return out
}

// TestPastLockHoldersSurviveCompactionAndRestore checks that the state machine keeps the last tenures of a lock before, while and after its
// history is dropped. It covers all lock modes, all ways in which a tenure ends, and a restart.
func TestPastLockHoldersSurviveCompactionAndRestore(t *testing.T) {
	x := newTenureRecorder(t, Limits{})
	names := []locks.Name{"alone", "shared", "permits"}
	var open []PastTenure
	for i := range 30 {
		x.endTenure("alone", x.acquireLock(locks.Item{Name: "alone"}), i%7 == 0)
		open = append(open, x.acquireLock(locks.Item{Name: "shared", Mode: locks.Shared}))
		if i > 5 {
			k := i % len(open) // tenures do not end in the order in which they began
			x.endTenure("shared", open[k], i%5 == 0)
			open = slices.Delete(open, k, k+1)
		}
		x.endTenure("permits", x.acquireLock(locks.Item{Name: "permits", Mode: locks.Permits, Permits: 2, Capacity: 3}), false)
		for _, n := range names {
			x.checkTenures(n)
		}
	}
	for i := range 300 {
		x.endTenure("other", x.acquireLock(locks.Item{Name: "other"}), false)
		if i%20 == 0 {
			for _, n := range names {
				x.checkTenures(n)
			}
		}
	}
	if _, ok := x.m.Store().Get(store.Locks, "alone"); ok || len(x.m.Store().ChangesAt(x.held["alone"][29].To)) > 0 {
		t.Fatalf("after 600 further revisions, lock \"alone\" has record found = %t and %d changes in the history, want false and 0",
			ok, len(x.m.Store().ChangesAt(x.held["alone"][29].To)))
	}
	all := snapshotOf(x.m)
	index, term := x.m.Applied()
	fresh := New(x.m.limits)
	if err := fresh.Restore(bytes.NewReader(all), index, term); err != nil {
		t.Fatal(err)
	}
	x.m.Close()
	x.m = fresh
	for _, n := range append(names, "other") {
		x.checkTenures(n)
	}
	if err := x.m.Check(); err != nil {
		t.Fatal(err)
	}
	if err := x.m.Renew(Renewal{CellIncarnation: 1, Millis: x.h.Millis + 1000}); err != nil {
		t.Fatal(err)
	}
	x.checkTenures("other")
	x.checkTenures("alone")
	if err := x.m.Check(); err != nil {
		t.Fatal(err)
	}
}

// TestArchiveOfPastLockHoldersIsLimitedByCountSizeAndAge checks that the oldest tenure rows are dropped beyond a limit on their number,
// size or age. A lock that changes holders often has no such rows.
func TestArchiveOfPastLockHoldersIsLimitedByCountSizeAndAge(t *testing.T) {
	name := func(i int) locks.Name { return locks.Name(fmt.Sprintf("job/%08d", i)) }
	run := func(x *tenureRecorder, n int) {
		t.Helper()
		for i := range n {
			x.endTenure(name(i), x.acquireLock(locks.Item{Name: name(i)}), false)
		}
	}
	many := newTenureRecorder(t, Limits{Tenures: 50})
	run(many, 400)
	if n := many.m.tenureArchive.totals.tenures; n != 50 {
		t.Errorf("%d past holders are archived, want 50", n)
	}
	small := newTenureRecorder(t, Limits{Store: store.Options{QuotaBytes: 1 << 20}})
	run(small, 400)
	if n := small.m.tenureArchive.totals.bytes; n > 1<<20/tenureQuotaDivisor || n < 1<<20/tenureQuotaDivisor/2 {
		t.Errorf("the archive of past holders takes %d bytes, want between half and all of its limit, %d", n, 1<<20/tenureQuotaDivisor)
	}
	for _, x := range []*tenureRecorder{many, small} {
		if gone, kept := x.m.Tenures(name(0)), x.m.Tenures(name(399-51)); len(gone) != 0 || len(kept) != 1 {
			t.Errorf("the oldest lock has %d past holders and a recent lock %d, want 0 and 1", len(gone), len(kept))
		}
		if err := x.m.Check(); err != nil {
			t.Error(err)
		}
	}

	old := newTenureRecorder(t, Limits{})
	run(old, 400)
	cost.AtMost(t, "bytes of a tenure whose history is gone",
		float64(old.m.tenureArchive.totals.bytes)/float64(old.m.tenureArchive.totals.tenures), bytesOfTenure)
	old.h.Millis += (maxTenureAgeHours + 1) * 3_600_000
	run(old, 1)
	if len(old.m.Tenures(name(1))) != 0 || len(old.m.Tenures(name(0))) != 1 {
		t.Errorf("after 30 days, an idle lock has %d past holders and a lock that was held again %d, want 0 and 1",
			len(old.m.Tenures(name(1))), len(old.m.Tenures(name(0))))
	}
	for range 100 {
		old.endTenure("hot", old.acquireLock(locks.Item{Name: "hot"}), false)
	}
	if n := old.m.tenureArchive.totals.tenures; n > 100 {
		t.Errorf("%d past holders are archived after the old ones expired, want at most 100", n)
	}
	old.checkTenures("hot")
}

// TestPastLockHoldersSurviveStepwiseCompaction checks that each lock keeps its tenures, even across a restart, while the revision
// that ended a session with many locks is dropped from the history in steps.
func TestPastLockHoldersSurviveStepwiseCompaction(t *testing.T) {
	limits := Limits{Store: store.Options{DropEvents: 3}}
	x := newTenureRecorder(t, limits)
	x.applyOp(&OpenSession{Nonce: sessions.Nonce{2}, TTL: 3_600_000})
	var names []locks.Name
	for i := range sessions.Sequence(40) {
		how := locks.Item{Name: locks.Name(fmt.Sprint("lock", i)), Mode: []locks.Mode{locks.Exclusive, locks.Shared}[i%2]}
		names = append(names, how.Name)
		x.applyOp(&Acquire{Session: 2, Sequence: i + 1, Acked: i, Items: []locks.Item{how}})
		if how.Mode == locks.Shared {
			x.acquireLock(how)
		}
	}
	last := x.applyOp(&EndSession{Session: 2, Why: locks.Closed}).Revision
	for _, n := range names {
		x.held[n] = x.m.Tenures(n)
		if len(x.held[n]) != 1 || x.held[n][0].From == 0 {
			t.Fatalf("lock %q has the past holders %+v, want one with a start revision", n, x.held[n])
		}
	}
	parts := 0
	for left := -1; left != 0; {
		x.applyOp(&Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "key"}}}}})
		was := left
		left = len(x.m.Store().ChangesAt(last))
		if was > left {
			parts++
		}
		if parts%5 == 2 {
			m := New(limits)
			index, term := x.m.Applied()
			if err := m.Restore(bytes.NewReader(snapshotOf(x.m)), index, term); err != nil {
				t.Fatal(err)
			}
			x.m = m
		}
		for _, n := range names {
			x.checkTenures(n)
		}
	}
	if parts < 10 {
		t.Errorf("compaction dropped the revision that ended the session in %d steps, want at least 10", parts)
	}
}
