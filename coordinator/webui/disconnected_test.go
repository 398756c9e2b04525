package webui

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

func disconnectOp(ids ...sessions.ID) *machine.Presence { return &machine.Presence{Sessions: ids} }

// openSessions opens n sessions, whose IDs follow those of the existing sessions.
func (s *pageHarness) openSessions(n int, ttl time.Duration) (ids []sessions.ID) {
	for range n {
		op := &machine.OpenSession{TTL: uint64(ttl.Milliseconds())}
		binary.BigEndian.PutUint64(op.Nonce[8:], uint64(s.m.Sessions().LastID()))
		s.applyEntry(time.Now(), 0, op)
		ids = append(ids, s.m.Sessions().LastID())
	}
	return ids
}

// checkHolderWarnings compares the texts of the warnings about disconnected and silent holders.
func (s *pageHarness) checkHolderWarnings(when string, want ...string) {
	s.t.Helper()
	var got []string
	for _, w := range s.Warnings(s.t.Context(), s.part) {
		if w.GetWhat() == "disconnected" || w.GetWhat() == "expiring" {
			got = append(got, w.GetText())
		}
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("%s, the warnings are %q, want %q", when, got, want)
	}
}

func TestDisconnectedLeaderHasWarningUntilItHasStopped(t *testing.T) {
	const remedy = "if its work has stopped, run conch --cell default sessions end 1 --force --reason disconnected"
	s := newPageHarness(t)
	campaign := campaignOp(1, 1, "a", "db-1")
	campaign.Delay = 5000
	s.applyOps(campaign, campaignOp(2, 1, "b", "db-2"), disconnectOp(1, 2))
	s.advance(3500 * time.Millisecond)
	s.checkHolderWarnings("after 3.5 s")
	s.applyOps(&machine.Presence{Sessions: []sessions.ID{1}, Connected: true})
	s.advance(time.Second)
	s.checkHolderWarnings("after a short reconnect")
	s.applyOps(disconnectOp(1))
	s.advance(4 * time.Second)
	s.checkHolderWarnings("after 4 s", "the leader of election primary (db-1, session 1) has been disconnected for 4s: "+remedy)
	s.applyOps(&machine.EndSession{Session: 1, Why: locks.Ended, Reason: "x"})
	s.advance(9 * time.Minute)
	s.checkHolderWarnings("after the end of the session",
		"the former leader of election primary (db-1, session 1) has been disconnected for 9m04s: "+remedy)
	s.applyOps(&machine.EndSession{Session: 1, Why: locks.Ended, Reason: "x", Force: true})
	s.checkHolderWarnings("after the suggested command",
		"the former leader of election primary (db-1, session 1) has been disconnected for 9m04s: the election passes on when the lock delay ends")
	s.advance(5 * time.Second)
	s.checkHolderWarnings("after the lock delay")
}

func TestDisconnectedHolderHasOneWarningThatNamesVisibleLock(t *testing.T) {
	const text = "the holder of lock %s (host-3, session 3) has been disconnected for 6s: " +
		"if its work has stopped, run conch --cell default sessions end 3 --force --reason disconnected"
	s := newPageHarness(t)
	s.openSessions(1, 10*time.Second)
	s.applyOps(acquireOp(3, 1, "a/x"), acquireOp(3, 2, "b/x"), disconnectOp(3))
	s.advance(6 * time.Second)
	s.checkHolderWarnings("with an overdue keep-alive", fmt.Sprintf(text, "a/x"))
	for prefix, want := range map[string][]string{"b/": {fmt.Sprintf(text, "b/x")}, "c/": nil} {
		under := Among{Has: func(name string) bool { return strings.HasPrefix(name, prefix) }}
		s.part = &Part{Version: 1, Locks: under, Elections: under, Sessions: Among{Has: func(string) bool { return false }}}
		s.checkHolderWarnings("for a viewer of "+prefix, want...)
	}
}

func TestLockHandleIsNeverDisconnected(t *testing.T) {
	handle := machine.Handle{Name: "deploy", Token: 1, Session: 1, Nonce: sessions.Nonce{1}}
	s := newPageHarness(t)
	s.applyOps(acquireOp(1, 1, "deploy"), disconnectOp(1), &machine.RenewHandle{Handle: handle, Detach: true})
	s.advance(time.Minute)
	s.checkHolderWarnings("with a handle")
	s.applyOps(&machine.Break{Name: "deploy", Token: 1, Reason: "x"})
	s.advance(time.Minute)
	s.checkHolderWarnings("with a broken handle")
}

func TestLongestDisconnectedHoldersAreFoundAmongWaiters(t *testing.T) {
	s := newPageHarness(t)
	s.applyOps(acquireOp(1, 1, "busy"))
	var holders []sessions.ID
	for i, id := range slices.Backward(s.openSessions(100, time.Hour)) {
		name := "busy"
		if i%2 == 0 {
			name, holders = fmt.Sprint("own/", id), append(holders, id)
		}
		s.applyOps(acquireOp(int(id), 1, name), disconnectOp(id))
	}
	s.advance(time.Minute)
	if got := warnings.DisconnectedSessions(s.m, 5); !slices.Equal(got, holders[:5]) {
		t.Errorf("the longest disconnected holders are the sessions %v, want %v", got, holders[:5])
	}
}

func TestLockViewListsDisconnectedWaiterButNeverAsNext(t *testing.T) {
	s := newPageHarness(t)
	s.applyOps(acquireOp(1, 1, "deploy"), acquireOp(2, 1, "deploy"), disconnectOp(1, 2))
	for _, isShown := range []bool{false, true} {
		f := s.nextFrame(Request{View: "lock", Name: "deploy"})
		l, queue := f.objects["lock"].(lockDetails), f.tables["queue"]
		if l.FirstWaiter != nil || l.NextHost != "" {
			t.Errorf("the next waiter is %+v on the host %q, want none", l.FirstWaiter, l.NextHost)
		}
		if got, want := [...]int{l.Waiting, l.Aside, queue.total}, [...]int{0, 1, 1}; got != want {
			t.Errorf("the numbers of connected, disconnected and listed waiters are %v, want %v", got, want)
		}
		for role, since := range map[string]int64{"holder": l.Disconnected, "waiter": s.catalog.contactOf(2).Disconnected} {
			if (since != 0) != isShown {
				t.Errorf("the %s is disconnected since %d, want a time only after a second", role, since)
			}
		}
		s.advance(time.Second)
	}
}

func TestCandidateIsOverdueOnceItHasMissedOneKeepAlive(t *testing.T) {
	for ttl, overdueAfter := range map[time.Duration]time.Duration{10 * time.Second: 5 * time.Second, 10 * time.Minute: 210 * time.Second} {
		s := newPageHarness(t)
		s.openSessions(1, ttl)
		s.applyOps(campaignOp(1, 1, "a", "db-1"), campaignOp(3, 1, "b", "db-2"))
		s.advance(overdueAfter - 100*time.Millisecond)
		before, _ := s.ensureCatalog().electionRow("primary")
		s.advance(100 * time.Millisecond)
		after, _ := s.catalog.electionRow("primary")
		if before.Candidates[0].Expiry != 0 || after.Candidates[0].Expiry == 0 {
			t.Errorf("with a TTL of %v, the candidate is %+v and then %+v, want it overdue after %v", ttl, before, after, overdueAfter)
		}
	}
}

func BenchmarkDisconnectedSessions(b *testing.B) {
	for role, lockCount := range map[string]int{"holders": 100_000, "waiters": 10} {
		b.Run(role, func(b *testing.B) {
			s := newPageHarness(b)
			for i, id := range s.openSessions(100_000, time.Hour) {
				s.applyOps(acquireOp(int(id), 1, fmt.Sprint(i%lockCount)), disconnectOp(id))
			}
			for b.Loop() {
				warnings.DisconnectedSessions(s.m, maxDisconnectedCandidates)
			}
		})
	}
}
