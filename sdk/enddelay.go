package sdk

import (
	"context"
	"errors"

	"github.com/conch-lock/conch/api"
)

// EndDelay ends the lock delay ([WithLockDelay]) of a lost lock early, so that the next waiter can acquire it. Call
// it only after all work that the lock protected has stopped. [Client.Do] calls it automatically.
//
// The delay remains if other holders shared the lock and may still be running. EndDelay returns ErrInvalid if the lock
// is still held, and the session's error if the session has ended.
func (l *Lock) EndDelay(ctx context.Context) error {
	if l.markStoppedAndCheckReaders() {
		return nil
	}
	for _, name := range l.names {
		err := l.endDelay(ctx, l.session.releaseBuilder(name, l.token, true))
		if err != nil && !errors.Is(err, ErrNotHolder) {
			return err
		}
	}
	return nil
}

// markStoppedAndCheckReaders records that the work under a lost tenure of a cached lock has stopped. It reports whether other
// shared holders of the cached lock may still be running.
func (l *Lock) markStoppedAndCheckReaders() bool {
	c := l.session.table
	c.mu.Lock()
	defer c.mu.Unlock()
	return l.kind.markStoppedLocked()
}

// EndDelay is like [Lock.EndDelay], for the delay of a lost leadership ([WithElectionDelay]). If no candidate is
// waiting, the delay ends when this session campaigns again. [Client.Lead] calls it automatically.
func (l *Leadership) EndDelay(ctx context.Context) error {
	if steppedDown, err := l.finishStepDown(ctx); steppedDown || (l.drains && l.Err() != nil) {
		return err
	}
	err := l.endDelay(ctx, l.endDelayRequest)
	if !errors.Is(err, ErrNotHolder) {
		return err
	}
	c := l.session.table
	c.mu.Lock()
	defer c.mu.Unlock()
	l.session.claims.lostLeadership = l.cellGrant
	return nil
}

// endDelayRequest builds the request that ends the lock delay of a lost leadership.
func (g *cellGrant) endDelayRequest(seq, acked uint64) *api.Request {
	s := g.session
	return &api.Request{Op: &api.Request_Resign{Resign: &api.ResignRequest{
		Cell: s.table.cfg.Cell, Session: uint64(s.id), Sequence: seq, Acked: acked, Name: g.Name(), Token: uint64(g.token), Ended: true,
	}}}
}

// endDelay sends the request for EndDelay, unless the grant has no lock delay or was released normally.
func (g *grant) endDelay(ctx context.Context, build requestBuilder) error {
	s := g.session
	if g.lockDelay == 0 || errors.Is(g.Err(), ErrReleased) || errors.Is(g.Err(), ErrResigned) {
		return nil
	}
	_, err := s.runCommand(ctx, "end delay", g.Name(), func() error {
		if g.checkLocked() == nil {
			return invalidArgument("end delay", g.Name(), "the lock or leadership is still held")
		}
		return s.checkLocked()
	}, build, nil)
	return err
}

// endOwnElectionDelayLocked is called when a claim is queued. If the claim is a campaign that waits behind the lock delay of this
// session's own lost leadership, and EndDelay was called for that leadership, it ends the delay.
func (cs *claimTable) endOwnElectionDelayLocked(cl *claim) {
	l := cs.lostLeadership
	if l == nil || cl.req.GetCampaign() == nil || cl.name() != l.Name() {
		return
	}
	cs.lostLeadership = nil
	cs.session.enqueueCleanupLocked("end delay", l.claim, l.endDelayRequest, nil)
}
