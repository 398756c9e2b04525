package admin_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/conchtest"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testenv"
)

// scene is a cluster with one client.
type scene struct {
	*testing.T
	ctx      context.Context
	client   *sdk.Client
	operator *admin.Client
}

func newScene(t *testing.T) scene {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	t.Cleanup(cancel)
	client := conchtest.New(t).Client()
	return scene{t, ctx, client, admin.New(client)}
}

func (s scene) wantError(what string, got, want error) {
	s.Helper()
	if !errors.Is(got, want) {
		s.Fatalf("%s: got the error %v, want %v", what, got, want)
	}
}

// wantEnd waits until a lock or leadership ends, and checks the error and the reason in its text.
func (s scene) wantEnd(held context.Context, want error, reason string) {
	s.Helper()
	select {
	case <-held.Done():
	case <-s.ctx.Done():
		s.Fatalf("the holder was not told of the end, want %v", want)
	}
	err := context.Cause(held)
	s.wantError("the holder", err, want)
	if !strings.Contains(err.Error(), reason) {
		s.Errorf("the holder got %q, want the reason %q", err, reason)
	}
}

func (s scene) openSession() *sdk.Session {
	s.Helper()
	session, err := s.client.NewSession(s.ctx, sdk.WithTTL(time.Hour))
	s.wantError("NewSession", err, nil)
	return session
}

func (s scene) lock(name string, opts ...sdk.LockOption) *sdk.Lock {
	s.Helper()
	l, err := s.openSession().Lock(s.ctx, name, opts...)
	s.wantError("Lock", err, nil)
	return l
}

func (s scene) lead(name string) *sdk.Leadership {
	s.Helper()
	l, err := s.openSession().Campaign(s.ctx, name, nil)
	s.wantError("Campaign", err, nil)
	return l
}

func TestBreakLockReturnsStoppingHolder(t *testing.T) {
	s := newScene(t)
	l := s.lock("a")
	stopping, err := s.operator.BreakLock(s.ctx, "a", l.Token(), admin.Intervention{Reason: "stuck"})
	s.wantError("BreakLock", err, nil)
	if stopping == nil || stopping.Token != l.Token() {
		t.Errorf("BreakLock returned the stopping holder %v, want the holder with token %v", stopping, l.Token())
	}
	s.wantEnd(l.Context(), sdk.ErrBroken, "stuck")
}

func TestForceBreakEndsLock(t *testing.T) {
	s := newScene(t)
	l := s.lock("a")
	_, err := s.operator.BreakLock(s.ctx, "a", l.Token(), admin.Intervention{Reason: "gone", Force: true})
	s.wantError("a forced BreakLock", err, nil)
	s.wantEnd(l.Context(), sdk.ErrBroken, "gone")
	_, err = s.openSession().TryLock(s.ctx, "a")
	s.wantError("TryLock before the former holder has confirmed its stop", err, nil)
}

func TestEndSessionEndsItsLocks(t *testing.T) {
	s := newScene(t)
	l := s.lock("a")
	info, err := s.operator.ShowSession(s.ctx, l.Session().ID())
	if err != nil || !slices.Equal(info.Locks, []string{"a"}) {
		t.Errorf("ShowSession returned the locks %q and the error %v, want the lock a", info.Locks, err)
	}
	_, err = s.operator.EndSession(s.ctx, l.Session().ID(), admin.Intervention{Reason: "maintenance"})
	s.wantError("EndSession", err, nil)
	s.wantEnd(l.Context(), sdk.ErrSessionEnded, "maintenance")
}

func TestTransferElectionElectsCandidateAfterLeaderHasStopped(t *testing.T) {
	s := newScene(t)
	one, candidate := s.lead("e"), s.openSession()
	_, err := s.operator.TransferElection(s.ctx, "e", one.Token(), candidate.ID(), "")
	s.wantError("TransferElection to a non-candidate", err, sdk.ErrNotFound)
	elected := make(chan error, 1)
	go func() {
		_, err := candidate.Campaign(s.ctx, "e", nil)
		elected <- err
	}()
	s.wantError("the wait for the candidate", poll.Until(s.ctx, "a candidate", func() bool {
		info, _ := s.client.ShowElection(s.ctx, "e")
		return len(info.Candidates) > 0
	}), nil)
	transfer, err := s.operator.TransferElection(s.ctx, "e", one.Token(), candidate.ID(), "maintenance")
	s.wantError("TransferElection", err, nil)
	if transfer.Token != 0 || transfer.Stopping == nil {
		t.Errorf("TransferElection returned %+v, want no token and a stopping leader", transfer)
	}
	s.wantEnd(one.Context(), sdk.ErrTransferred, "maintenance")
	s.wantError("EndDelay", one.EndDelay(s.ctx), nil)
	s.wantError("the candidate's Campaign", <-elected, nil)
	_, err = s.operator.ResignElection(s.ctx, "e", one.Token(), admin.Intervention{})
	s.wantError("ResignElection with the former leader's token", err, sdk.ErrTokenMismatch)
}

func TestAnotherCallerCanProclaimAndResignForLeader(t *testing.T) {
	s := newScene(t)
	l := s.lead("e")
	s.wantError("ProclaimAs", s.operator.ProclaimAs(s.ctx, "e", l.Token(), []byte("by hand")), nil)
	if info, err := s.client.ShowElection(s.ctx, "e"); err != nil || string(info.Leader.Value) != "by hand" {
		t.Errorf("after ProclaimAs, ShowElection returned %+v and the error %v, want the new value", info, err)
	}
	s.wantError("ResignAs with the wrong session", s.operator.ResignAs(s.ctx, "e", s.openSession().ID(), l.Token(), ""), sdk.ErrNotHolder)
	s.wantError("ResignAs with session 0", s.operator.ResignAs(s.ctx, "e", 0, l.Token(), ""), sdk.ErrInvalid)
	s.wantError("ResignAs", s.operator.ResignAs(s.ctx, "e", l.Session().ID(), l.Token(), "enough"), nil)
	s.wantEnd(l.Context(), sdk.ErrResigned, "enough")
	if info, err := s.client.ShowElection(s.ctx, "e"); err != nil || info.Last.Ended != sdk.ReasonReleased {
		t.Errorf("after ResignAs, ShowElection returned %+v and the error %v, want Last.Ended %q", info, err, sdk.ReasonReleased)
	}
}

func TestRenewHandleReportsTimeThatAtMostLeaves(t *testing.T) {
	s := newScene(t)
	h, err := s.lock("a", sdk.AtMost(time.Hour)).Detach(s.ctx, 2*time.Hour)
	s.wantError("Detach", err, nil)
	renewal, err := s.operator.RenewHandle(s.ctx, h, 3*time.Hour)
	s.wantError("RenewHandle", err, nil)
	if renewal.TTL != 3*time.Hour {
		t.Errorf("the TTL is %v, want 3h", renewal.TTL)
	}
	if renewal.Remaining <= 0 || renewal.Remaining > time.Hour {
		t.Errorf("the lock stays held for %v, want up to 1h", renewal.Remaining)
	}
}
