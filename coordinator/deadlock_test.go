package coordinator

import (
	"fmt"
	"slices"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/locks"
)

// TestDeadlockErrorHidesNamesOfLocksThatCallerMayNotRead checks that a deadlock error and the list of locks that a holder waits for name
// only locks that the caller may see.
func TestDeadlockErrorHidesNamesOfLocksThatCallerMayNotRead(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	b.changeAsAdmin(rbac.Change{Item: &rbac.Grant{To: "me", Role: "client", Within: rbac.Under("my")}}, revokeRole("me", "client"))
	mine, foreign := b.openSession("me"), b.openSession("other")
	st, other := b.loginAs("me"), b.loginAs("other")
	under := func(q *api.Request, token uint64) *api.Request {
		q.GetAcquire().Under = []uint64{token}
		return q
	}
	b.sendRequest(st, acquireOf(mine, 1, "my/a"))
	b.sendRequest(other, acquireOf(foreign, 1, "my/b"))
	b.sendRequest(other, acquireOf(foreign, 2, "secret"))
	b.sendRequest(other, under(acquireOf(foreign, 3, "secret"), 2))
	b.sendRequest(other, under(acquireOf(foreign, 4, "my/a"), 3))

	e := b.sendRequest(st, under(acquireOf(mine, 2, "my/b"), 1)).GetError()
	want := fmt.Sprintf(`deadlock: "my/b" (held by session %d) -> another lock -> "my/a" (held by the caller)`, foreign)
	if e.GetCode() != api.Code_DEADLOCK || e.GetMessage() != want {
		t.Errorf("the acquire that closes the cycle got {%v}\nwant DEADLOCK with the message %s", e, want)
	}
	if n := e.GetCircleLength(); n != 3 {
		t.Errorf("the deadlock error reports a cycle of length %d, want 3", n)
	} else if hidden := e.GetCircle()[1]; hidden.SizeVT() != 0 {
		t.Errorf("in the deadlock error, the entry for the lock that the caller may not read is {%v}, want it to be empty", hidden)
	}
	for from, name := range map[*stream]string{st: "", other: "secret"} {
		r := b.sendRequest(from, &api.Request{Id: 50, Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{Name: "my/b"}}})
		w := r.GetShowLock().GetLock().GetHolders()[0].GetWaits()
		if len(w) != 1 {
			t.Errorf("the holder's pending lock requests are %v, want exactly 1", w)
		} else if !w[0].GetUnder() || !slices.Equal(w[0].GetNames(), []string{name}) {
			t.Errorf("the holder's pending lock request is {%v}, want under = true and the name %q", w[0], name)
		}
	}
	b.stopAndCheck(st, other)
}

// TestHolderIsAskedToReleaseCachedLockWhenPermissionIsRevoked checks that the holder of a cached lock is asked to release it when the
// holder loses its permission. Otherwise the holder would keep using the lock without contacting the cell.
func TestHolderIsAskedToReleaseCachedLockWhenPermissionIsRevoked(t *testing.T) {
	b := newAuthHarness(t, rbac.On, "client")
	b.changeAsAdmin(rbac.Change{Item: &rbac.Grant{To: "me", Role: "reader", Within: rbac.Under("a")}})
	mine, st := b.openSession("me"), b.loginAs("me")
	b.sendRequest(st, acquireOf(mine, 1, "x"))
	b.sendRequest(st, &api.Request{
		Id: 50,
		Op: &api.Request_Release{Release: &api.ReleaseRequest{Session: mine, Sequence: 2, Name: "x", Token: 1}},
	})
	again := acquireOf(mine, 3, "x")
	again.GetAcquire().Keep = true
	if r := b.sendRequest(st, again); r.GetAcquire().GetTokens() != locks.TokenBlockSize {
		t.Fatalf("the acquire of a cached lock got %v, want a block of %d tokens", r, locks.TokenBlockSize)
	}
	b.changeAsAdmin(revokeRole("me", "client"))
	pushed, _ := responsesForID(st, 0)
	if !slices.ContainsFunc(pushed, func(r *api.Response) bool { return r.GetContention().GetGiveBack() }) {
		t.Errorf("after its role was revoked, the holder of a cached lock has the events %v, want one with give_back = true", pushed)
	}
	b.stopAndCheck(st)
}
