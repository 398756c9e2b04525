package sdk

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/internal/convert"
)

// pendingResignation belongs to a leadership that has ended in the client, but that the cell still counts as the leader. A
// resignation skips the lock delay, so the client holds it back until the work has stopped and the load balancer has noticed.
// If the session ends meanwhile, the cell applies the lock delay itself.
type pendingResignation struct {
	claim         *claim
	build         requestBuilder // builds the resignation
	reportStopped func()         // reports that the leader's work has stopped; may be called repeatedly
	done          chan struct{}  // closed when the cell has responded to the resignation, or the session has ended
}

// stepDown ends the leadership in the client with the given reason, and resigns in the background. The election's history gets
// the note. stepDown does nothing if the leadership has already ended.
func (l *Leadership) stepDown(reason error, note string) {
	s := l.session
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	if l.checkLocked() != nil {
		return
	}
	stopped := make(chan struct{})
	r := &pendingResignation{claim: l.claim, reportStopped: sync.OnceFunc(func() { close(stopped) }), done: make(chan struct{})}
	r.build = l.resignationBuilder(note, errors.Is(reason, ErrUnhealthy))
	if s.claims.resignations == nil {
		s.claims.resignations = map[string]*pendingResignation{}
	}
	l.resignation, s.claims.resignations[l.Name()] = r, r
	l.endLocked(reason)
	if l.drains {
		go l.resignAfter(r, nil) // This goroutine ends with the session, at the latest.
	} else {
		go l.resignAfter(r, stopped)
	}
}

// resignAfter resigns when stopped is closed or the lock delay is over.
func (l *Leadership) resignAfter(r *pendingResignation, stopped <-chan struct{}) {
	s := l.session
	select {
	case <-stopped:
	case <-time.After(l.delay):
	case <-s.Done():
	}
	finish := func(_ *api.Response, err error) {
		if err == nil {
			l.clearStoppingLocked()
		}
		if s.claims.resignations[l.Name()] == r {
			delete(s.claims.resignations, l.Name())
		}
		close(r.done)
	}
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	if err := s.checkLocked(); err != nil {
		finish(nil, err)
		return
	}
	s.enqueueCleanupLocked("resign", l.claim, r.build, finish)
}

// finishStepDown records that the work of a leader that has stepped down has stopped, and waits for the resignation unless the
// lock delay must run first. steppedDown is false if the leader has not stepped down.
func (l *Leadership) finishStepDown(ctx context.Context) (steppedDown bool, err error) {
	c := l.session.table
	c.mu.Lock()
	r := l.resignation
	c.mu.Unlock()
	if r == nil {
		return false, nil
	}
	r.reportStopped()
	if l.drains {
		go func() { // This goroutine ends with the session, at the latest.
			<-r.done
			c.mu.Lock()
			defer c.mu.Unlock()
			l.reportStoppedLocked() // The session may have ended before the resignation.
		}()
		return true, nil
	}
	err = r.wait(ctx, "resign", l.Name())
	if err == nil {
		l.confirmAfterLoss(ctx) // The session may have ended before the resignation.
	}
	return true, err
}

// awaitResignation waits until the cell no longer counts this session as the leader of an election from which the session has
// stepped down.
func (s *Session) awaitResignation(ctx context.Context, name string) error {
	s.table.mu.Lock()
	r := s.claims.resignations[name]
	s.table.mu.Unlock()
	if r == nil {
		return nil
	}
	return r.wait(ctx, "campaign", name)
}

func (r *pendingResignation) wait(ctx context.Context, op, name string) error {
	select {
	case <-r.done:
		return nil
	case <-ctx.Done():
		return &waitError{op: op, name: name, contextErr: convert.Cause(ctx), note: "the resignation continues in the background"}
	}
}
