package coordinator

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// TestHolderIdentitiesAreShownOnlyWithPermission checks that holders and waiters are shown with the identity that opened their
// session, to that identity and to callers who may see its sessions. The history keeps the identity after the session has ended.
func TestHolderIdentitiesAreShownOnlyWithPermission(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	mine, next := b.openSession("me"), b.openSession("other")
	me, other, root := b.loginAs("me"), b.loginAs("other"), b.loginAs("root")
	b.sendRequest(me, acquireOf(mine, 1, "x"))
	b.sendRequest(other, acquireOf(next, 1, "x"))
	show := func(st *stream) (holder, waiter string) {
		l := b.sendRequest(st, &api.Request{Id: 5, Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{Name: "x"}}}).
			GetShowLock().GetLock()
		return l.GetHolders()[0].GetIdentity(), l.GetWaiters()[0].GetIdentity()
	}
	for who, want := range map[*stream][2]string{me: {"me", ""}, other: {"", "other"}, root: {"me", "other"}} {
		if holder, waiter := show(who); holder != want[0] || waiter != want[1] {
			t.Errorf("ShowLock shows the holder's identity %q and the waiter's identity %q, want %q and %q",
				holder, waiter, want[0], want[1])
		}
	}
	end := &api.EndSessionRequest{Session: mine, Reason: "gone", Force: true}
	b.sendRequest(root, &api.Request{Id: 6, Op: &api.Request_EndSession{EndSession: end}})
	for who, want := range map[*stream][2]string{me: {"me", ""}, other: {"", "other"}, root: {"me", "other"}} {
		past := b.sendRequest(who, &api.Request{Id: 7, Op: &api.Request_LockHistory{LockHistory: &api.LockHistoryRequest{Name: "x"}}}).
			GetLockHistory().GetTenures()
		if len(past) != 2 {
			t.Errorf("the lock history has the entries %v, want 2 entries", past)
		} else if got := [2]string{past[0].GetIdentity(), past[1].GetIdentity()}; got != want {
			t.Errorf("the entries of the lock history have the identities %q, want %q", got, want)
		}
	}
	b.stopAndCheck(me, other, root)
}
