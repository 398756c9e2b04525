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

// enter makes an inner lock for a caller that holds h. Locks mu.
func (h *holding) enter(ctx context.Context, op string, req *api.AcquireRequest) (*Lock, error) {
	outer, goroutine := h.grant, ""
	var turn *turnstile
	if h.item.GetMode() != api.Mode_SHARED {
		goroutine = currentGoroutine()
		outer, turn = h.innermost(ctx, goroutine)
		if err := outer.awaitTurn(ctx, turn, op, req); err != nil {
			return nil, err
		}
	}
	in := &grant{
		session: outer.session, op: op, names: outer.names, token: outer.token, revision: outer.revision, since: outer.since,
		predecessor: outer.predecessor, done: make(chan struct{}), outer: outer,
	}
	in.ctx, in.cancel = context.WithCancelCause(outer.ctx)
	c := outer.session.all
	c.mu.Lock()
	defer c.mu.Unlock()
	if turn != nil {
		turn.inner, turn.goroutine = in, goroutine
	}
	if err := in.check(); err != nil {
		return nil, err
	}
	context.AfterFunc(in.ctx, func() { _ = in.Err() }) // closes Done with the outer grant
	return &Lock{in, h.item}, nil
}

// innermost returns the grant under which a caller enters, and its turnstile. The goroutine counts as well as the context: a
// function that takes a lock and passes its own context on would otherwise wait for itself. Locks mu.
func (h *holding) innermost(ctx context.Context, goroutine string) (*grant, *turnstile) {
	g, ok := ctx.Value(innermostKey{h.grant}).(*grant)
	if !ok {
		g = h.grant
	}
	g.session.all.mu.Lock()
	defer g.session.all.mu.Unlock()
	for g.turn != nil && g.turn.inner != nil && g.turn.goroutine == goroutine {
		g = g.turn.inner
	}
	if g.turn == nil {
		g.turn = &turnstile{taken: make(chan struct{}, 1)}
	}
	return g, g.turn
}

// awaitTurn waits until no other inner lock of the grant is held. Locks mu.
func (g *grant) awaitTurn(ctx context.Context, turn *turnstile, op string, req *api.AcquireRequest) error {
	select {
	case turn.taken <- struct{}{}:
		return nil
	default:
	}
	name := req.GetItems()[0].GetName()
	if req.GetTry() {
		return &Error{Op: op, Name: name, Code: CodeHeld, Definite: true, Holder: g.session.id, Token: g.token, Since: g.since}
	}
	var timeout <-chan time.Time
	if wait := millis(req.GetWaitMs()); wait > 0 {
		timeout = time.After(wait)
	}
	select {
	case turn.taken <- struct{}{}:
		return nil
	case <-timeout:
		return &Error{Op: op, Name: name, Code: CodeWaitTimedOut, Definite: true}
	case <-g.done:
	case <-ctx.Done():
	}
	if err := g.Err(); err != nil {
		return err
	}
	return &waitError{op: op, name: name, ctx: causeOf(ctx), note: "another goroutine has entered the lock under the same holder"}
}

// leave lets the next caller enter, if g has the turn.
func (t *turnstile) leave(g *grant) {
	if t != nil && t.inner == g {
		t.inner = nil
		<-t.taken
	}
}

// currentGoroutine identifies the calling goroutine by the beginning of its stack trace: "goroutine 18 [running]:".
func currentGoroutine() string {
	var buf [32]byte
	id, _, _ := bytes.Cut(bytes.TrimPrefix(buf[:runtime.Stack(buf[:], false)], []byte("goroutine ")), []byte(" "))
	return string(id)
}
