package service

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

func TestGrantNamesTheHolderOfTheOtherKindIfTheCallerMayObserveIt(t *testing.T) {
	n := newNode(t, 0)
	n.enableAuth()
	send := func(kind string, q any) *api.Response {
		c := n.submitRequest("root", nil, kind, q)
		n.runUntilIdle()
		if c.answer == nil || c.answer.GetError() != nil {
			t.Fatalf("the response to %s is %v, want a success", kind, c.answer)
		}
		return c.answer
	}
	session := send("open_session", &api.OpenSessionRequest{TtlMs: 10_000, Nonce: []byte("0123456789abcdef")}).GetOpenSession().GetSession()
	acquire := func(sequence uint64, name string) *api.AcquireResponse {
		items := []*api.ClaimItem{{Name: name}}
		return send("acquire", &api.AcquireRequest{Session: session, Sequence: sequence, Items: items}).GetAcquire()
	}
	campaign := func(sequence uint64, name string) *api.CampaignResponse {
		return send("campaign", &api.CampaignRequest{Session: session, Sequence: sequence, Name: name}).GetCampaign()
	}

	lock, leader := acquire(1, "a"), campaign(2, "b")
	if lock.GetConflictToken() != 0 || leader.GetConflictToken() != 0 {
		t.Errorf("grants with different names report a conflict: %v and %v", lock, leader)
	}
	if got := campaign(3, "a").GetConflictToken(); got != lock.GetToken() {
		t.Errorf("the leader beside a lock got the conflict token %d, want %d", got, lock.GetToken())
	}
	if got := acquire(4, "b").GetConflictToken(); got != leader.GetToken() {
		t.Errorf("the lock beside a leader got the conflict token %d, want %d", got, leader.GetToken())
	}
	if got := n.service.conflictToken(&fakeCaller{name: "stranger"}, &machine.ClaimState{Names: []locks.Name{"b"}}); got != 0 {
		t.Errorf("a caller that may not observe the election got the conflict token %d, want 0", got)
	}
}
