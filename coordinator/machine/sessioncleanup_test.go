package machine

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
	"github.com/conch-lock/conch/testkit/tier"
)

// newLargeSession gives a session locks and keys, and queues another session for every hundredth lock.
func newLargeSession(t *testing.T, each int) *entryApplier {
	a := newEntryApplier(t, 2)
	a.h.Level = Newest
	for i := 0; i < each; {
		a.entry = a.h.Append(a.entry[:0])
		for range min(500, each-i) {
			name := fmt.Sprintf("lock/%06d", i)
			a.entry = Command{
				Op: &Acquire{
					Session: 1, Sequence: sessions.Sequence(i + 1), Acked: sessions.Sequence(i),
					Items: []locks.Item{{Name: locks.Name(name)}},
				},
			}.Append(a.entry)
			if i%100 == 0 {
				a.entry = Command{
					Op: &Acquire{
						Session: 2, Sequence: sessions.Sequence(i + 1), Acked: sessions.Sequence(i),
						Items: []locks.Item{{Name: locks.Name(name)}},
					},
				}.Append(a.entry)
			}
			a.entry = Command{
				Op: &Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "key/" + name, Session: 1}}}}},
			}.Append(a.entry)
			i++
		}
		a.applyEntry(t)
	}
	return a
}

// TestClosedSessionIsCleanedUpInBatchesOnlyIfItHasManyLocks ends a session with many locks. No entry may change many records, no lock may
// be granted before its former holder's claim has ended, and other sessions must be served meanwhile. Up to Limits.Together records end in
// one revision.
func TestClosedSessionIsCleanedUpInBatchesOnlyIfItHasManyLocks(t *testing.T) {
	tier.Require(t, tier.CI, "takes thousands of locks")
	for _, x := range []struct {
		each, most int
		whole      bool
	}{{4_000, 8_000 + 40, true}, {30_000, 2 * 25, false}} {
		t.Run(fmt.Sprint(x.each), func(t *testing.T) {
			a := newLargeSession(t, x.each)
			before := a.m.Store().Revision()
			a.entry = Command{Origin: 1, Request: 1, Op: &EndSession{Session: 1, Why: locks.Closed}}.Append(a.h.Append(a.entry[:0]))
			out := a.applyEntry(t)
			if len(out.Results) != 1 || out.Results[0].Reply.Code != OK {
				t.Fatalf("EndSession has the results %+v, want one OK", out.Results)
			}
			if a.m.Sessions().Get(1) != nil {
				t.Fatal("the session is still open after EndSession")
			}
			last := &Acquire{Session: 1, Sequence: sessions.Sequence(x.each), Items: []locks.Item{{Name: "repeated"}}}
			if p := last.apply(a.m); p.Code != SessionNotFound {
				t.Errorf("a retried acquire of the ended session got the reply %+v, want SessionNotFound", p)
			}
			granted, entries := len(out.Events)-1, 0
			for longest := len(out.Changes); ; entries++ {
				if longest > x.most {
					t.Fatalf("log entry %d of the session's cleanup changed %d records, want at most %d", entries, longest, x.most)
				}
				if err := a.m.endingSessions.check(); err != nil {
					t.Fatal(err)
				}
				if at, ok := a.m.NextDue(); !ok || at > a.m.Now() {
					break
				}
				// Another session's request and keep-alive share an entry with the next cleanup step.
				a.h.KeepAlives = []KeepAlive{{Session: 2, Number: uint64(entries + 1)}}
				free := locks.Name(fmt.Sprint("free/", entries))
				a.entry = Command{
					Origin:  1,
					Request: 1,
					Op: &Acquire{
						Session: 2, Sequence: sessions.Sequence(1_000_000 + entries), Acked: 999_999,
						Items: []locks.Item{{Name: free}},
					},
				}.Append(a.h.Append(a.entry[:0]))
				out = a.applyEntry(t)
				if c := out.Results[0].Reply.Claim; c == nil || !c.Granted {
					t.Fatalf("in cleanup entry %d, another session's acquire got the reply %s, want a grant",
						entries, formatFullReply(out.Results[0].Reply))
				}
				granted += len(out.Events) - 1
				longest = len(out.Changes) - 1
			}
			if x.whole {
				if entries != 0 || a.m.Store().Revision() != before+1 {
					t.Errorf("the cleanup took %d further entries and %d revisions, want 0 and 1", entries, a.m.Store().Revision()-before)
				}
			} else if entries < x.each/25 {
				t.Errorf("the cleanup took %d further entries, want at least %d", entries, x.each/25)
			}
			if granted != x.each/100 {
				t.Errorf("the cleanup granted %d locks to the waiting session, want %d", granted, x.each/100)
			}
			if a.m.Locks().LockedCount() != granted+entries {
				t.Errorf("%d locks are held after the cleanup, want %d", a.m.Locks().LockedCount(), granted+entries)
			}
			if n := a.m.Store().Len(store.Keys); n != 0 {
				t.Errorf("%d keys remain after the cleanup, want 0", n)
			}
			if err := a.m.Check(); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestMassExpiryOfWaitsAndSessionsIsSpreadOverSeveralLogEntries checks that sessions that expire at the same time are ended over several
// entries, and so are waits that time out together.
func TestMassExpiryOfWaitsAndSessionsIsSpreadOverSeveralLogEntries(t *testing.T) {
	const n = 3000
	a := newEntryApplier(t, n+1)
	a.h.Level = Newest
	a.entry = Command{
		Op: &Acquire{Session: n + 1, Sequence: 1, Items: []locks.Item{{Name: "held"}}},
	}.Append(a.h.Append(a.entry[:0]))
	for id := range sessions.ID(n) {
		a.entry = Command{
			Op: &Acquire{Session: id + 1, Sequence: 1, Items: []locks.Item{{Name: "held"}}, Wait: 1000},
		}.Append(a.entry)
	}
	a.applyEntry(t)
	for _, elapsed := range []sessions.Duration{2 * sessions.Second, MaxElapsed} {
		a.h.Elapsed = elapsed
		ended := 0
		for ended < n {
			a.entry = a.h.Append(a.entry[:0])
			out := a.applyEntry(t)
			if len(out.Events) == 0 || len(out.Events) > 2*a.m.limits.Piece {
				t.Fatalf("after %d expiries, the next entry has %d expiry events, want 1 to %d", ended, len(out.Events), 2*a.m.limits.Piece)
			}
			ended += len(out.Events)
			a.h.Elapsed = 0
			if err := a.m.Check(); err != nil {
				t.Fatal(err)
			}
		}
	}
	a.entry = a.h.Append(a.entry[:0]) // The holder's session may need one more entry.
	a.applyEntry(t)
	if left := a.m.Sessions().Len(); left != 0 {
		t.Errorf("%d sessions remain after their TTL, want 0", left)
	}
}

// TestSessionCleanupBatchSizeGrowsWithElapsedTime checks that the amount of pending cleanup work that an entry does is proportional to the
// time since the previous entry, within limits.
func TestSessionCleanupBatchSizeGrowsWithElapsedTime(t *testing.T) {
	m := New(Limits{Piece: 500})
	for elapsed, want := range map[sessions.Duration]int{0: 50, 999: 50, 1000: 50, 3000: 150, 10_000: 500, 60 * sessions.Second: 500} {
		if got := m.cleanupBudget(elapsed); got != want {
			t.Errorf("cleanupBudget(%d µs) = %d, want %d", elapsed, got, want)
		}
	}
	if got := New(Limits{Piece: 1}).cleanupBudget(0); got != 1 {
		t.Errorf("with a batch size (Limits.Piece) of 1, cleanupBudget(0) = %d, want 1", got)
	}
}

// TestClosedSessionsShareCleanupBatches checks that sessions that are closed together are cleaned up in as few entries as a single
// session with all their locks.
func TestClosedSessionsShareCleanupBatches(t *testing.T) {
	const n, each = 300, 100
	a := newEntryApplier(t, n)
	a.h.Level = Newest
	for id := range sessions.ID(n) {
		a.entry = a.h.Append(a.entry[:0])
		for i := range sessions.Sequence(each) {
			name := locks.Name(fmt.Sprint("lock/", id, "/", i))
			a.entry = Command{
				Op: &Acquire{Session: id + 1, Sequence: i + 1, Acked: i, Items: []locks.Item{{Name: name}}},
			}.Append(a.entry)
		}
		a.applyEntry(t)
	}
	a.entry = a.h.Append(a.entry[:0])
	for id := range sessions.ID(n) {
		a.entry = Command{Op: &EndSession{Session: id + 1, Why: locks.Closed}}.Append(a.entry)
	}
	if first := len(a.applyEntry(t).Changes); first != a.m.limits.Together/10 || a.m.Sessions().Len() != 0 {
		t.Fatalf("closing all sessions changed %d records and left %d sessions, want %d and 0",
			first, a.m.Sessions().Len(), a.m.limits.Together/10)
	}
	entries := 0
	a.h.Elapsed = 10 * sessions.Millisecond
	for ; a.m.Locks().LockedCount() > 0; entries++ {
		if err := a.m.endingSessions.check(); err != nil {
			t.Fatal(err)
		}
		a.entry = a.h.Append(a.entry[:0])
		if ended := len(a.applyEntry(t).Changes); ended != a.m.limits.Piece {
			t.Fatalf("log entry %d of the sessions' cleanup changed %d records, want a full batch of %d", entries, ended, a.m.limits.Piece)
		}
	}
	if want := (n*each - a.m.limits.Together/10) / a.m.limits.Piece; entries != want {
		t.Errorf("the cleanup took %d entries, want %d", entries, want)
	}
	if err := a.m.Check(); err != nil {
		t.Error(err)
	}
}

// TestLeaseIDCannotBeReusedUntilItsKeysAreDeleted checks that a new lease cannot reuse the ID of a lease whose records have not been
// cleaned up yet.
func TestLeaseIDCannotBeReusedUntilItsKeysAreDeleted(t *testing.T) {
	a := &entryApplier{m: New(Limits{Together: 1, Piece: 1})}
	t.Cleanup(func() { a.m.Close() })
	a.h.Level = Newest
	const wanted = 1 << 40
	do := func(op Op) Reply {
		a.entry = Command{Origin: 1, Request: 1, Op: op}.Append(a.h.Append(a.entry[:0]))
		return a.applyEntry(t).Results[0].Reply
	}
	open := func(nonce byte) Reply {
		return do(&OpenSession{Nonce: sessions.Nonce{nonce}, TTL: 60_000, Lease: true, Wanted: wanted})
	}
	open(1)
	for _, key := range []string{"a", "b", "c"} {
		do(&Txn{Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: key, Session: wanted}}}}})
	}
	do(&EndSession{Session: wanted, Why: locks.Closed})
	if p := open(2); p.Code != InvalidArgument || p.Cause != SessionExists {
		t.Errorf("reusing a lease ID whose keys remain got the reply %+v, want InvalidArgument with cause SessionExists", p)
	}
	for a.m.Store().Len(store.Keys) > 0 {
		do(&Hash{})
	}
	if p := open(3); p.Session != wanted {
		t.Errorf("reusing the lease ID after the cleanup got the reply %+v, want session %d", p, uint64(wanted))
	}
	if err := a.m.Check(); err != nil {
		t.Error(err)
	}
}
