package sdk

import (
	"bytes"
	"context"
	"runtime"
	"time"

	"github.com/conch-lock/conch/api"
)

// Reentrant lets a caller enter a lock that it already holds. The inner lock has the same token and ends with the outer one,
// and releasing it leaves the outer one held. The client learns what a caller holds from the context that [Client.Do] passes
// to its function, or from [Lock.Context]. Without the option, such a call fails with ErrDeadlock if it could never succeed.
//
// Goroutines that enter under the same holder take turns, unless that holder has a shared lock. TryLock and [WithWait] limit
// the wait for a turn; the other options have no effect. A nested call enters at once: one with the context of an inner lock,
// or on the goroutine that entered it. The holder of a shared lock cannot enter it exclusively.
//
// A turn covers all the holder's locks ([And]) and permits. Deadlock detection does not see the wait for a turn, so enter
// before taking other locks.
func Reentrant() LockOption { return lockOption(func(o *lockOptions) { o.reentrant = true }) }

// turnstile admits one inner lock of a grant at a time. Guarded by core.mu.
type turnstile struct {
	taken     chan struct{} // has one element while a caller has the turn
	inner     *grant        // of that caller; nil: none, or not made yet
	goroutine string        // on which inner was entered
}

// innermostKey is the context key for the innermost lock that was entered under a grant of the cell.
type innermostKey struct{ root *grant }

// root returns the outermost grant: the one that was not entered with Reentrant.
func (g *grant) root() *grant {
	for g.outer != nil {
		g = g.outer
	}
	return g
}

// enter makes an inner lock for a caller that holds h. The lock ends with the innermost one of the context. Locks mu.
func (h *holding) enter(ctx context.Context, op string, req *api.AcquireRequest) (*Lock, error) {
	outer, ok := ctx.Value(innermostKey{h.grant}).(*grant)
	if !ok || h.item.GetMode() == api.Mode_SHARED {
		outer = h.grant
	}
	in := &grant{
		session: outer.session, op: op, names: outer.names, token: outer.token, revision: outer.revision, since: outer.since,
		predecessor: outer.predecessor, done: make(chan struct{}), outer: outer,
	}
	in.ctx, in.cancel = context.WithCancelCause(outer.ctx)
	if h.item.GetMode() != api.Mode_SHARED {
		if err := in.takeTurn(ctx, req); err != nil {
			in.cancel(err)
			return nil, err
		}
	}
	context.AfterFunc(in.ctx, func() { _ = in.Err() }) // closes Done with the outer grant
	if err := in.Err(); err != nil {
		return nil, err
	}
	return &Lock{in, h.item}, nil
}

// takeTurn waits until the inner lock g has passed a turnstile. That is the one of its outer lock, unless this goroutine is
// inside there already: a function that takes a lock and passes its own context on would otherwise wait for itself. Locks mu.
func (g *grant) takeTurn(ctx context.Context, req *api.AcquireRequest) error {
	var timeout <-chan time.Time
	if wait := millis(req.GetWaitMs()); wait > 0 {
		timeout = time.After(wait)
	}
	c, goroutine := g.session.all, currentGoroutine()
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		if err := g.outer.check(); err != nil {
			return err
		}
		of := g.outer
		for of.turn != nil && of.turn.inner != nil && of.turn.goroutine == goroutine {
			of = of.turn.inner
		}
		if of.turn == nil {
			of.turn = &turnstile{taken: make(chan struct{}, 1)}
		}
		c.mu.Unlock()
		err := g.awaitTurn(ctx, of.turn, req, timeout)
		c.mu.Lock()
		if err != nil {
			return err
		}
		if of.turnOf == nil || of.turnOf.turn.inner == of {
			g.turnOf, of.turn.inner, of.turn.goroutine = of, g, goroutine
			return nil
		}
		<-of.turn.taken // of has ended meanwhile, and passed its own turn on
	}
}

// awaitTurn waits until a turnstile is free, and takes it. Locks mu.
func (g *grant) awaitTurn(ctx context.Context, turn *turnstile, req *api.AcquireRequest, timeout <-chan time.Time) error {
	select {
	case turn.taken <- struct{}{}:
		return nil
	default:
	}
	name := req.GetItems()[0].GetName()
	if req.GetTry() {
		return &Error{Op: g.op, Name: name, Code: CodeHeld, Definite: true, Holder: g.session.id, Token: g.token, Since: g.since}
	}
	select {
	case turn.taken <- struct{}{}:
		return nil
	case <-timeout:
		return &Error{Op: g.op, Name: name, Code: CodeWaitTimedOut, Definite: true}
	case <-g.outer.done:
	case <-ctx.Done():
	}
	if err := g.outer.Err(); err != nil {
		return err
	}
	return &waitError{op: g.op, name: name, ctx: causeOf(ctx), note: "another goroutine has entered the lock under the same holder"}
}

// passTurn lets the next caller enter once the grant has ended, and so have the locks that were entered in its turn.
func (g *grant) passTurn() {
	if g.turn != nil && g.turn.inner != nil {
		_ = g.turn.inner.check() // if it ends with g, that calls passTurn again
		return
	}
	if of := g.turnOf; of != nil && of.turn.inner == g {
		of.turn.inner = nil
		if <-of.turn.taken; of.err != nil {
			of.passTurn()
		}
	}
}

// currentGoroutine identifies the calling goroutine by the beginning of its stack trace: "goroutine 18 [running]:".
func currentGoroutine() string {
	var buf [32]byte
	id, _, _ := bytes.Cut(bytes.TrimPrefix(buf[:runtime.Stack(buf[:], false)], []byte("goroutine ")), []byte(" "))
	return string(id)
}
