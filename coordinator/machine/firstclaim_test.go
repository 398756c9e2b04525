package machine

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// addFirstClaim gives a random OpenSession command a creation time, which may be too far off, and usually a claim.
func (w *entryGenerator) addFirstClaim(o *OpenSession) {
	o.CreatedMillis = uint64(max(1, w.now+[]int64{0, 0, -40, 9000, 11_000, -11_000}[w.drawInt(6, "skew")]))
	name, try := lockNames[w.drawInt(len(lockNames), "first")], w.drawInt(3, "try") == 0
	switch w.drawInt(4, "claim") {
	case 0:
	case 1:
		o.FirstClaim = &Campaign{Name: name, Value: []byte("first"), Try: try}
	default:
		o.FirstClaim = &Acquire{Items: []locks.Item{w.drawItem(name)}, Try: try}
	}
}

const openingMillis = 1_000_000

// openWithLock opens the nth session of a test with a claim for the lock "x".
func openWithLock(n byte, createdMillis uint64) *OpenSession {
	o := openSessionOp(n, "")
	o.CreatedMillis, o.FirstClaim = createdMillis, &Acquire{Items: []locks.Item{{Name: "x"}}}
	return o
}

// setWallTime applies an entry that sets the cell's wall time.
func setWallTime(t *testing.T, m *Machine, millis int64) {
	t.Helper()
	index, term := m.Applied()
	m.Begin()
	defer m.Commit()
	if err := m.Apply(index+1, max(term, 1), (&Header{Level: Newest, Millis: millis, Corrects: true}).Append(nil)); err != nil {
		t.Fatal(err)
	}
}

func newOpeningReplica(t *testing.T, maxNonces int) *replica {
	r := &replica{limit: Limits{Nonces: maxNonces}}
	r.m = New(r.limit)
	t.Cleanup(func() { r.m.Close() })
	setWallTime(t, r.m, openingMillis)
	return r
}

func TestRetriedOpenSessionAcquiresItsLockOnlyOnce(t *testing.T) {
	r := newOpeningReplica(t, 0)
	holder, waiter := openWithLock(1, openingMillis), openWithLock(2, openingMillis)
	first := applyOps(t, r.m, holder, waiter)
	token := first[0].FirstClaim.Claim.Token
	if token == 0 || first[1].FirstClaim.Claim.Position != 1 {
		t.Fatalf("the acquires in two OpenSession commands got token %d and the lock request %+v, want a nonzero token and Position 1",
			token, first[1].FirstClaim.Claim)
	}
	r.reloadSnapshot(t)
	again := applyOps(t, r.m, holder, holder.FirstClaimOf(first[0].Session))
	if again[0].Session != first[0].Session {
		t.Fatalf("the retried OpenSession returned session %d, want %d", again[0].Session, first[0].Session)
	}
	if got := again[0].FirstClaim.Claim.Token; got != token {
		t.Errorf("the retried OpenSession returned token %d, want %d", got, token)
	}
	if got := again[1].Claim.Token; got != token {
		t.Errorf("the acquire, retried as a separate command, returned token %d, want %d", got, token)
	}
	release := &Release{Session: first[0].Session, Sequence: 2, Acked: 1, Name: "x", Token: token}
	again = applyOps(t, r.m, release, holder, waiter)
	if c := again[1].FirstClaim.Claim; c != nil {
		t.Errorf("after the release, the former holder's retry got the lock request %+v, want none", c)
	}
	if c := again[2].FirstClaim.Claim; !c.Granted {
		t.Errorf("after the release, the waiter's retry got the lock request %+v, want a granted one", c)
	}
	if n := r.m.Locks().WaitingCount(); n != 0 {
		t.Errorf("after the release, %d lock requests wait, want 0", n)
	}
	applyOps(t, r.m, &EndSession{Session: first[0].Session, Why: locks.Closed})
	r.reloadSnapshot(t)
	if p := applyOps(t, r.m, holder)[0]; p.Code != SessionNotFound || r.m.Sessions().Len() != 1 {
		t.Errorf("after the session's end, a retried OpenSession returned code %d and left %d sessions, want %d (SessionNotFound) and 1",
			p.Code, r.m.Sessions().Len(), SessionNotFound)
	}
}

func TestReplayedOpenSessionIsRejectedAfterNonceEviction(t *testing.T) {
	r := newOpeningReplica(t, 3)
	var ended []Op
	openAndClose := func(createdMillis uint64) {
		t.Helper()
		o := openWithLock(byte(len(ended)+1), createdMillis)
		p := applyOps(t, r.m, o)[0]
		if p.Code != OK {
			t.Fatalf("opening a session with a lock was rejected: %s", p.Message)
		}
		applyOps(t, r.m, &EndSession{Session: p.Session, Why: locks.Closed})
		ended = append(ended, o)
	}
	wantRejected := func(when string, nonces int) {
		t.Helper()
		r.reloadSnapshot(t)
		applyOps(t, r.m, ended...)
		if r.m.Sessions().Len() != 0 || r.m.usedNonces.count != nonces {
			t.Errorf("%s, the replayed commands left %d sessions and %d stored nonces, want 0 and %d",
				when, r.m.Sessions().Len(), r.m.usedNonces.count, nonces)
		}
	}
	for i := range uint64(6) {
		openAndClose(openingMillis + i)
	}
	wantRejected("with a full table", 3)
	setWallTime(t, r.m, 2*openingMillis)
	openAndClose(2 * openingMillis)
	wantRejected("after the nonces have expired", 1)
	setWallTime(t, r.m, openingMillis)
	wantRejected("after the clock was set back", 1)
}

func TestOpenSessionWithAcquireNeedsRecentNonce(t *testing.T) {
	r := newOpeningReplica(t, 0)
	for i, c := range []struct {
		createdMillis uint64
		want          Code
	}{
		{openingMillis - maxNonceSkewMillis, OK},
		{openingMillis + maxNonceSkewMillis, OK},
		{openingMillis - maxNonceSkewMillis - 1, SessionNotFound},
		{openingMillis + maxNonceSkewMillis + 1, SessionNotFound},
		{1<<64 - 1, SessionNotFound},
		{0, InvalidArgument},
	} {
		if p := applyOps(t, r.m, openWithLock(byte(i+1), c.createdMillis))[0]; p.Code != c.want {
			t.Errorf("OpenSession with a nonce created at %d returned code %d, want %d", c.createdMillis, p.Code, c.want)
		}
	}
}

func TestOpenSessionWithAcquireKeepsOwnerAndLabelsAndObeysQuotas(t *testing.T) {
	r := newQuotaReplica(t, &rbac.Quota{Of: "ann", Limits: rbac.Amounts{rbac.OpenSessions: 2, rbac.HeldLocks: 1}})
	setWallTime(t, r.m, openingMillis)
	var ops []Op
	for i, name := range lockNames[:3] {
		o := openWithLock(byte(i+1), openingMillis)
		o.Opener, o.Labels, o.FirstClaim = "ann", sessions.Labels{{Key: "host", Value: "h"}}, &Acquire{Items: []locks.Item{{Name: name}}}
		ops = append(ops, o)
	}
	p := applyOps(t, r.m, ops...)
	s := r.m.Sessions().Get(p[0].Session)
	if s.Owner() != "ann" {
		t.Errorf("the session's owner is %q, want ann", s.Owner())
	}
	if s.Labels.Map()["host"] != "h" {
		t.Errorf("the session's labels are %v, want host=h", s.Labels.Map())
	}
	if !p[0].FirstClaim.Claim.Granted {
		t.Errorf("the first session's lock request is %+v, want a granted one", p[0].FirstClaim.Claim)
	}
	if p[1].Code != OK || p[1].FirstClaim.Resource != rbac.HeldLocks {
		t.Errorf("the second session got code %d and its acquire %+v, want OK and a rejection by the lock quota",
			p[1].Code, p[1].FirstClaim)
	}
	if p[2].Resource != rbac.OpenSessions || p[2].FirstClaim != nil {
		t.Errorf("the third session got %+v, want a rejection by the session quota and no reply to its acquire", p[2])
	}
	needs := ops[0].Access()
	if !needs.Acquires {
		t.Error("OpenSession with an acquire has Access().Acquires = false, want true because it takes a lock")
	}
	if len(needs.Needs) != 1 {
		t.Errorf("the command needs the permissions %+v, want only the permission for its lock", needs.Needs)
	}
	if len(needs.Sessions) != 0 {
		t.Errorf("the command needs the sessions %+v, want none", needs.Sessions)
	}
}

func TestAcquireInOpenSessionNeedsFeatureLevel5(t *testing.T) {
	o := openWithLock(1, openingMillis)
	if got := MinLevel(o); got != 5 {
		t.Errorf("MinLevel of an OpenSession with an acquire = %d, want 5", got)
	}
}

// TestFutureDatedNonceStaysRejectedAfterClockCatchesUp checks that a request that was rejected because its client's clock is ahead
// still opens no session once the cluster reaches that time.
func TestFutureDatedNonceStaysRejectedAfterClockCatchesUp(t *testing.T) {
	m := New(Limits{Nonces: 4})
	defer m.Close()
	const early = openingMillis + 15_000
	for n := range byte(4) { // more nonces than the table holds
		for range 2 {
			if p := applyAt(t, m, openingMillis, openWithLock(1+n, early)); p.Code != SessionNotFound {
				t.Fatalf("OpenSession with the future-dated nonce %d returned code %v, want SessionNotFound", n, p.Code)
			}
		}
	}
	for n := range byte(8) {
		if p := applyAt(t, m, openingMillis+int64(n), openWithLock(10+n, openingMillis+uint64(n))); p.Code != OK {
			t.Fatalf("after future-dated nonces, a nonce from a correct clock was rejected: %v", p.Message)
		}
	}
	if p := applyAt(t, m, early, openWithLock(1, early)); p.Code != SessionNotFound {
		t.Errorf("the delayed duplicate of a future-dated request got code %v, want SessionNotFound", p.Code)
	}
	if p := applyAt(t, m, early, openWithLock(9, early)); p.Code != OK {
		t.Errorf("another nonce of the same time was rejected: %v", p.Message)
	}
	if err := m.Check(); err != nil {
		t.Error(err)
	}
}
