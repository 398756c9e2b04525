package service

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/sessions"
)

// TestAssigningOwnerToEndedSessionOpensNoNewSession checks that the adoption of a session that has just ended opens no new session,
// whatever the clock shows. A machine without a real-time clock starts in the first seconds of 1970.
func TestAssigningOwnerToEndedSessionOpensNoNewSession(t *testing.T) {
	for _, wallMillis := range []int64{4000, 1_800_000_000_000} {
		n := newNodeWith(t, 1, func(cfg *cell.Config) { cfg.Wall = func() int64 { return wallMillis } })
		n.enableAuth()
		ended := &sessions.Session{ID: 7, Nonce: sessions.Nonce{1}, TTL: 10 * sessions.Second}
		c, it := n.prepareRequest(&fakeCaller{name: "me"}, nil, "range", &api.RangeRequest{Key: []byte("k")})
		it.Run = func() {
			n.service.authorizer.adoptSession(it.Call, ended, func() { t.Error("an ended session got a new owner, want a rejection") })
		}
		n.Submit(it)
		n.runUntilIdle()
		opened := n.cell.Machine().Sessions().FindByNonce(ended.Nonce)
		if opened != nil || c.answer.GetError().GetCode() != api.Code_SESSION_NOT_FOUND {
			t.Errorf("at Unix time %d ms, assigning an owner got the response %v and opened the session %+v, "+
				"want SESSION_NOT_FOUND and no session", wallMillis, c.answer, opened)
		}
	}
}

// TestAttachDuringSessionOwnerChangeSucceedsOnlyForNewOwner checks that only the new owner attaches a session that was adopted while
// the request waited for its read. An owner whose credential expired meanwhile must not be told that the session has ended.
func TestAttachDuringSessionOwnerChangeSucceedsOnlyForNewOwner(t *testing.T) {
	for _, tc := range []struct {
		identity string
		expires  bool
		want     api.Code
	}{{"me", false, api.Code_OK}, {"stranger", false, api.Code_SESSION_NOT_FOUND}, {"me", true, api.Code_UNAUTHENTICATED}} {
		n := newNodeWith(t, 1, func(*cell.Config) {})
		nonce := sessions.Nonce{1}
		n.cell.Submit(n.now, &machine.OpenSession{Nonce: nonce, TTL: 10_000}, func(machine.Reply, error) {})
		n.runUntilIdle()
		n.enableAuth()
		id := uint64(n.cell.Machine().Sessions().FindByNonce(nonce).ID)
		attach := func(caller *fakeCaller, number uint64, nonce []byte) *client {
			stream := &Stream{Number: number, Out: noopQueue{}, Caller: caller}
			c, item := n.prepareRequest(caller, stream, "attach_session", &api.AttachSessionRequest{Session: id, Nonce: nonce})
			n.Submit(item)
			return c
		}
		turn := func() {
			items := n.inbox
			n.inbox = nil
			n.service.Turn(items)
			n.service.Flush()
		}

		attach(&fakeCaller{name: "me"}, 1, nonce[:])
		turn()
		finishRead := n.reads[0]
		n.reads = nil
		finishRead(nil) // This submits the adoption.
		caller := &fakeCaller{name: tc.identity}
		waiting := attach(caller, 2, nil)
		turn()
		if tc.expires {
			caller.last.Identity, caller.last.Rejection = rbac.Anonymous, &api.Error{Code: api.Code_UNAUTHENTICATED}
		}
		adoption, _ := n.cell.Propose(n.now, 1<<20)
		for _, entry := range adoption {
			n.applyEntry(entry)
		}
		n.runUntilIdle()
		if waiting.answer == nil || waiting.answer.GetError().GetCode() != tc.want {
			t.Errorf("attaching as %q (credential expired: %v) got the response %v, want the code %v",
				tc.identity, tc.expires, waiting.answer, tc.want)
		}
	}
}
