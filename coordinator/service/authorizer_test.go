package service

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/sessions"
)

// TestAdoptionOpensNoSession checks that the adoption of a session that has just ended opens no new session, whatever the clock shows.
// A machine without a real-time clock starts in the first seconds of 1970.
func TestAdoptionOpensNoSession(t *testing.T) {
	for _, wallMillis := range []int64{4000, 1_800_000_000_000} {
		n := newNodeWith(t, 1, func(cfg *cell.Config) { cfg.Wall = func() int64 { return wallMillis } })
		n.enableAuth()
		ended := &sessions.Session{ID: 7, Nonce: sessions.Nonce{1}, TTL: 10 * sessions.Second}
		c, it := n.prepareRequest(&fakeCaller{name: "me"}, nil, "range", &api.RangeRequest{Key: []byte("k")})
		it.Run = func() {
			n.service.authorizer.adoptSession(it.Call, ended, func() { t.Error("the adoption succeeded") })
		}
		n.Submit(it)
		n.runUntilIdle()
		opened := n.cell.Machine().Sessions().FindByNonce(ended.Nonce)
		if opened != nil || c.answer.GetError().GetCode() != api.Code_SESSION_NOT_FOUND {
			t.Errorf("at Unix time %d ms, the response is %v, and the nonce has the session %+v", wallMillis, c.answer, opened)
		}
	}
}

// TestAdoptionBelowLevel5NeedsPermission checks that an identity that may not open a session cannot open one through an adoption,
// at a level whose commands have no creation time.
func TestAdoptionBelowLevel5NeedsPermission(t *testing.T) {
	for identity, want := range map[string]bool{"me": true, "stranger": false} {
		n := newNodeWith(t, 1, func(cfg *cell.Config) { cfg.MaxLevel = 4 })
		n.enableAuth()
		ended := &sessions.Session{ID: 7, Nonce: sessions.Nonce{1}, TTL: 10 * sessions.Second}
		_, it := n.prepareRequest(&fakeCaller{name: identity}, nil, "range", &api.RangeRequest{Key: []byte("k")})
		if got := n.service.authorizer.adoptSession(it.Call, ended, func() {}); got != want {
			t.Errorf("%s starts an adoption: got %v, want %v", identity, got, want)
		}
	}
}
