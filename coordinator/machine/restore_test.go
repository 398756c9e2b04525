package machine

import (
	"errors"
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
	"pgregory.net/rapid"
)

const year2027 = 1_800_000_000_000 // in milliseconds since 1970

// TestRestoreOfRandomStateDropsSessionsAndAdvancesCounters calls Renew on states that were built from random entries. The new state must
// satisfy the invariants, have no sessions, claims or session-owned keys, have new counter values, and be restorable.
func TestRestoreOfRandomStateDropsSessionsAndAdvancesCounters(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		limits := testLimits(0)
		r := &replica{m: New(limits), limit: limits}
		defer func() { r.m.Close() }()
		w := newEntryGenerator(rt)
		var log [][]byte
		for range rapid.IntRange(0, 60).Draw(rt, "entries") {
			log = append(log, w.drawEntry())
			r.catchUp(rt, log)
			w.learnHolders(r.m)
		}
		m := r.m
		token, last, revision, now := uint64(m.LastToken()), uint64(m.Sessions().LastID()), m.Store().Revision(), m.Now()
		type closed struct{ until sessions.Time }
		held := map[locks.Name]closed{}
		for _, s := range m.SessionsAfter(0, 100) {
			m.Locks().Claims(s.ID, func(c *locks.Claim) {
				for _, it := range c.Items() {
					if c.Granted() {
						held[it.Name] = closed{max(held[it.Name].until, now+s.TTL+c.Delay)}
					}
				}
			})
		}
		level := max(m.Level(), minRenewedLevel)
		if err := m.Renew(Renewal{CellIncarnation: 7, Millis: year2027}); err != nil {
			rt.Fatal(err)
		}
		if err := m.Check(); err != nil {
			rt.Fatal(err)
		}
		if n := m.Sessions().Len(); n != 0 {
			rt.Fatalf("after Renew, %d sessions are open, want 0", n)
		}
		if m.Locks().WaitingCount() != 0 || m.Locks().LockedCount() != 0 {
			rt.Fatalf("after Renew, %d lock requests wait and %d locks are held, want 0 and 0",
				m.Locks().WaitingCount(), m.Locks().LockedCount())
		}
		if m.Level() != level {
			rt.Fatalf("after Renew, the feature level is %d, want %d", m.Level(), level)
		}
		if m.CellIncarnation() != 7 {
			rt.Fatalf("after Renew, the cell's incarnation ID (Life) is %d, want 7", m.CellIncarnation())
		}
		const least = (year2027/1000-watermarkEpochUnix)*watermarkRatePerSec + watermarkLead
		if want := max(token+restoreCounterGap, least); uint64(m.LastToken()) < want {
			rt.Fatalf("after Renew, the fencing token is %d, want at least %d", m.LastToken(), want)
		}
		if want := max(last+restoreCounterGap, least); uint64(m.Sessions().LastID()) < want {
			rt.Fatalf("after Renew, the last session ID is %d, want at least %d", m.Sessions().LastID(), want)
		}
		if want := max(revision+restoreCounterGap, least); m.Store().Revision() < want {
			rt.Fatalf("after Renew, the revision is %d, want at least %d", m.Store().Revision(), want)
		}
		if _, _, err := m.Store().Since(revision+1, 10, 1000); !errors.Is(err, store.ErrCompacted) {
			rt.Fatalf("after Renew, reading the events since revision %d returned %v, want ErrCompacted", revision+1, err)
		}
		for n, c := range held {
			if l := m.Locks().Get(n); l == nil || l.DelayedUntil() < c.until {
				rt.Fatalf("after Renew, the formerly held lock %q is %+v, want a lock delay until at least %d", n, l, c.until)
			}
		}
		m.Store().Visit(store.Query{Space: store.Elections, End: store.Everything}, func(rec store.Record) bool {
			if rec.Create <= revision {
				rt.Fatalf("after Renew, election %q has create revision %d, want more than %d", rec.Key, rec.Create, revision)
			}
			return true
		})
		r.reloadSnapshot(rt)
		// The new cell applies entries.
		r.m.Begin()
		index, term := r.m.Applied()
		err := r.m.Apply(index+1, term, Command{AuthRevision: 1 << 40,
			Op: &OpenSession{Nonce: sessions.Nonce{1}, TTL: 1000}}.Append((&Header{Level: Newest, Elapsed: MaxElapsed}).Append(nil)))
		if err != nil {
			rt.Fatal(err)
		}
		r.m.Commit()
		if err := r.m.Check(); err != nil {
			rt.Fatal(err)
		}
		if n := r.m.Sessions().Len(); n != 1 {
			rt.Fatalf("the restored cell has %d sessions after opening one, want 1", n)
		}
		if l := r.m.Locks().Get("a"); l != nil {
			rt.Fatalf("after the longest time step, lock a is %+v, want its delay over and the lock gone", l)
		}
	})
}

// TestLaterRestoreContinuesAtHigherTokensAndSessionIDs checks that a cell that is restored later has higher counters than any earlier
// cell, even if it is restored from an older backup.
func TestLaterRestoreContinuesAtHigherTokensAndSessionIDs(t *testing.T) {
	newest := func(millis int64, above uint64, generations ...int64) uint64 {
		m := newMachine(t)
		for _, at := range append(generations, millis) {
			if err := m.Renew(Renewal{CellIncarnation: 1, Millis: at, Above: above}); err != nil {
				t.Fatal(err)
			}
		}
		if uint64(m.LastToken()) != uint64(m.Sessions().LastID()) {
			t.Fatalf("after Renew, the token is %d and the last session ID %d, want them equal", m.LastToken(), m.Sessions().LastID())
		}
		return uint64(m.LastToken())
	}
	const hour = 3_600_000
	first := newest(year2027, 0)
	again := newest(year2027+2*hour, 0, year2027)
	older := newest(year2027+4*hour, 0)
	if !(first+restoreCounterGap <= again && again < older) {
		t.Errorf("three successive restores continue at the tokens %d, %d and %d, want rising tokens with a first gap of at least %d",
			first, again, older, uint64(restoreCounterGap))
	}
	if got := newest(year2027, MaxAbove); got != MaxAbove {
		t.Errorf("Renew with Above = MaxAbove continues at token %d, want %d", got, uint64(MaxAbove))
	}

	m := newMachine(t)
	if err := m.Renew(Renewal{CellIncarnation: 1, Millis: year2027}); err != nil {
		t.Fatal(err)
	}
	if err := m.Renew(Renewal{CellIncarnation: 1, Millis: year2027 - hour}); !errors.Is(err, ErrClock) {
		t.Errorf("Renew with a clock that is an hour behind returned the error %v, want ErrClock", err)
	}
	if err := m.Renew(Renewal{CellIncarnation: 1, Millis: year2027 - hour, Above: 1}); err != nil {
		t.Errorf("Renew with an explicit minimum token (Above) and a clock that is an hour behind failed: %v", err)
	}
}

// applyAt applies commands as one entry of the newest level, and returns the reply to the last command.
func applyAt(t *testing.T, m *Machine, millis int64, ops ...Op) Reply {
	t.Helper()
	b := (&Header{Level: Newest, LockRules: true, Millis: millis}).Append(nil)
	for _, op := range ops {
		b = Command{Origin: 1, Request: 1, AuthRevision: 1 << 40, Op: op}.Append(b)
	}
	index, term := m.Applied()
	m.Begin()
	if err := m.Apply(index+1, term, b); err != nil {
		t.Fatal(err)
	}
	return m.Commit().Results[len(ops)-1].Reply
}

// TestRestoreCapsTheLockDelayOfALongLease checks that a lock that was held under a 30-day lease is unavailable after a restore only for the
// maximum lock delay.
func TestRestoreCapsTheLockDelayOfALongLease(t *testing.T) {
	m := New(Limits{})
	defer m.Close()
	id := applyAt(t, m, year2027, &OpenSession{Nonce: sessions.Nonce{1}, Lease: true, TTL: 30 * 24 * 3_600_000}).Session
	applyAt(t, m, year2027, &Acquire{Session: id, Sequence: 1, Items: []locks.Item{{Name: "a"}}})
	if err := m.Renew(Renewal{CellIncarnation: 7, Millis: year2027}); err != nil {
		t.Fatal(err)
	}
	if closed := m.Locks().Get("a").DelayedUntil() - m.Now(); closed != locks.MaxDelay {
		t.Errorf("the lock delay after the restore is %d µs, want the maximum, %d", closed, locks.MaxDelay)
	}
}

// TestLockCachingIsSuspendedRightAfterRestore checks that a renewed cell grants the token blocks for cached locks only after time
// has passed, because its counters start where a restore at that time would start.
func TestLockCachingIsSuspendedRightAfterRestore(t *testing.T) {
	m := New(Limits{})
	defer m.Close()
	if err := m.Renew(Renewal{CellIncarnation: 7, Millis: year2027}); err != nil {
		t.Fatal(err)
	}
	q := Request{Session: applyAt(t, m, year2027, &OpenSession{Nonce: sessions.Nonce{1}, TTL: 1000}).Session}
	for _, later := range []int64{0, 0, maxClockLagMillis, maxClockLagMillis + 1000} {
		q.Sequence++
		c := applyAt(t, m, year2027+later, &Acquire{Request: q, Items: []locks.Item{{Name: "a"}}, Cache: true}).Claim
		if c.Cached != (later > maxClockLagMillis) {
			t.Errorf("%d ms after the restore the grant has Kept (cached) = %t, want %t", later, c.Cached, later > maxClockLagMillis)
		}
		q.Sequence++
		applyAt(t, m, year2027+later, &Release{Request: q, Name: "a", Token: c.Token})
	}
}
