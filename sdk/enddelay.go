package sdk

import (
	"context"
	"errors"

	"github.com/conch-lock/conch/api"
)

// EndDelay ends the lock delay ([WithLockDelay]) of a lost lock early, so that the next waiter can acquire it. Call
// it only after all work that the lock protected has stopped. [Client.Do] calls it automatically.
//
// The delay remains if other holders shared the lock and may still be running. EndDelay has no effect until all
// nodes are upgraded to support it. It returns ErrInvalid if the lock is still held, and the session's error if the
// session has ended.
func (l *Lock) EndDelay(ctx context.Context) error {
	if l.othersMayRun() {
		return nil
	}
	for _, name := range l.names {
		err := l.endDelay(ctx, l.session.releaseOf(name, l.token, true))
		if err != nil && !errors.Is(err, ErrNotHolder) {
			return err
		}
	}
	return nil
}

// othersMayRun notes that a lost tenure of a kept lock has stopped, and reports whether other readers of its grant have not.
// Locks mu.
func (l *Lock) othersMayRun() bool {
	c := l.session.all
	c.mu.Lock()
	defer c.mu.Unlock()
	return l.within != nil && l.check() != nil && l.release == nil && !l.within.stopped(l.grant, false)
}

// EndDelay is like [Lock.EndDelay], for the delay of a lost leadership ([WithElectionDelay]). If no candidate is
// waiting, the delay ends when this session campaigns again. [Client.Lead] calls it automatically.
func (l *Leadership) EndDelay(ctx context.Context) error {
	err := l.endDelay(ctx, l.ended)
	if !errors.Is(err, ErrNotHolder) {
		return err
	}
	c := l.session.all
	c.mu.Lock()
	defer c.mu.Unlock()
	l.session.claims.delayed = l
	return nil
}

// ended is the request that ends the delay.
func (l *Leadership) ended(seq, acked uint64) *api.Request {
	s := l.session
	return &api.Request{Op: &api.Request_Resign{Resign: &api.ResignRequest{
		Cell: s.all.cfg.Cell, Session: uint64(s.id), Sequence: seq, Acked: acked, Name: l.Name(), Token: uint64(l.token), Ended: true,
	}}}
}

// endDelay sends a request of EndDelay, if there is a delay. Locks mu.
func (g *grant) endDelay(ctx context.Context, build requestBuilder) error {
	s := g.session
	if g.delay == 0 || errors.Is(g.Err(), ErrReleased) || errors.Is(g.Err(), ErrResigned) {
		return nil
	}
	_, err := s.command(ctx, "end delay", g.Name(), func() error {
		if g.check() == nil {
			return invalid("end delay", g.Name(), "the lock or leadership is still held")
		}
		return s.check()
	}, build, nil)
	return err
}

// queued ends the delay that keeps a candidate waiting, if the session has caused it and said that it has ended.
func (cs *claims) queued(cl *claim) {
	l := cs.delayed
	if l == nil || cl.req.GetCampaign() == nil || cl.name() != l.Name() {
		return
	}
	cs.delayed = nil
	cs.s.enqueue("end delay", l.Name(), l.ended, nil)
}
