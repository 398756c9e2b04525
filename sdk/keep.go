package sdk

import (
	"container/list"
	"context"
	"maps"
	"time"

	"github.com/conch-lock/conch/api"
)

const (
	// MaxKeepFor is the maximum duration for [KeepFor].
	MaxKeepFor = time.Minute
	// maxIdle is how many locks a session keeps without using them.
	maxIdle = 1000
)

// KeepFor caches the lock in the client. After Unlock, the session keeps the lock for up to d (at most 1 min) as
// long as no other request waits for it. The next Lock call of the session then succeeds locally, in microseconds
// and with a higher token, if it uses KeepFor and the same mode, lock delay and labels. When another request waits,
// the session returns an idle lock immediately, and a lock in use at the next Unlock.
//
// Caching starts only if this session was also the last to release the lock. The session's goroutines share one
// place in the cluster's queue, and take turns inside the client. [Shared] holders of a session share one grant
// from the cluster.
//
// Caching has these costs:
//
//   - Another client waits one more commit for an idle lock, or the session's TTL if this client dies. Its TryLock
//     waits for up to 2 s for this client to respond.
//   - Tokens increase for each lock, but not across locks, and not among shared holders in different sessions.
//   - Until the client learns that an operator has broken the lock or ended the session, it can start new tenures
//     with tokens lower than the next holder's. The resource must check fencing tokens.
//
// KeepFor cannot be combined with [And], [Or], [Permits], [AtLeast] or [AtMost]. It has no effect if d is 0, or
// until all nodes are upgraded to support it.
func KeepFor(d time.Duration) LockOption { return lockOption(func(o *lockOptions) { o.keepFor = d }) }

// keeps are the locks that a session uses with KeepFor.
type keeps struct {
	s      *Session
	byName map[string]*turns // while they have a block, a claim or a line
	idle   list.List         // of *block, the one that has been idle longest first
}

// turns decides which user of a lock in one session is next.
type turns struct {
	all      *keeps
	name     string
	block    *block    // that may give further tenures; nil: none
	claiming bool      // a user asks the cell
	line     list.List // of *turn: the others
}

// turn is one call of Lock or TryLock with KeepFor.
type turn struct {
	op      string
	req     *api.AcquireRequest
	keepFor time.Duration

	// How it goes on. With neither, it makes a claim like one without KeepFor.
	tenure  *grant
	claims  bool          // it asks the cell for all
	decided chan struct{} // closed when it leaves the line; nil: it never stood there
	place   *list.Element // in the line; nil: it is not there
}

// keeping is acquire with KeepFor. Locks mu.
func (s *Session) keeping(ctx context.Context, u *turn, outer *holding) (*grant, error) {
	name := u.req.GetItems()[0].GetName()
	if ctx.Err() != nil {
		return nil, &waitError{op: u.op, name: name, ctx: causeOf(ctx)}
	}
	s.all.mu.Lock()
	t, err := s.keeps.join(name, u)
	s.all.mu.Unlock()
	if err == nil && u.decided != nil {
		err = t.await(ctx, u)
	}
	if err != nil || u.tenure != nil {
		return u.tenure, err
	}
	u.req.Keep = u.claims
	cl := s.newClaim(u.op, u.req)
	g, err := cl.send(ctx, outer)
	if !u.claims {
		return g, err
	}
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	t.claiming = false
	defer t.advance()
	switch {
	case err != nil:
		return nil, err
	case g.err != nil:
		return nil, g.err
	case g.tokens == 0:
		t.dismissReaders(u)
		return g, nil
	}
	t.block = newBlock(t, g, u.req)
	g = t.block.begin(u)
	if cl.recalled {
		g.within.spend()
		g.within.reportInUse()
	}
	return g, nil
}

// join decides how a call goes on, or puts it in line.
func (k *keeps) join(name string, u *turn) (*turns, error) {
	if err := k.s.check(); err != nil {
		return nil, err
	}
	t := k.byName[name]
	if t == nil {
		if k.byName == nil {
			k.byName = map[string]*turns{}
		}
		t = &turns{all: k, name: name}
		k.byName[name] = t
	}
	switch b := t.block; {
	case t.line.Len() == 0 && t.serve(u):
	case u.req.GetTry() && b != nil && b.occupied():
		in := b.tenures[0]
		return nil, &Error{Op: u.op, Name: name, Code: CodeHeld, Definite: true, Holder: k.s.id, Token: in.token, Since: in.since, HolderLabels: b.labels}
	case u.req.GetTry() || len(u.req.GetUnder()) > 0: // the cell must see the wait of a caller that holds other locks
	default:
		u.decided = make(chan struct{})
		u.place = t.line.PushBack(u)
	}
	return t, nil
}

// serve gives a call a tenure or has it ask the cell, and reports whether it did. The session's state must be up to date.
func (t *turns) serve(u *turn) bool {
	if t.claiming {
		return false
	}
	if b := t.block; b != nil {
		switch s := t.all.s; {
		case !b.fits(u.req) || s.state != Healthy || s.on != s.all.conns.current: // in jeopardy a notice could not arrive
			b.spend()
		case b.occupied():
			return false
		default:
			u.tenure = b.begin(u)
			return true
		}
	}
	t.claiming, u.claims = true, true
	return true
}

// advance serves the line as far as that is possible.
func (t *turns) advance() {
	for t.line.Len() > 0 && t.all.s.check() == nil && t.serve(t.first()) {
		t.next()
	}
	if t.block == nil && !t.claiming && t.line.Len() == 0 && t.all.byName[t.name] == t {
		delete(t.all.byName, t.name)
	}
}

// next lets the first call in line go on.
func (t *turns) next() {
	u := t.first()
	t.line.Remove(u.place)
	u.place = nil
	close(u.decided)
}

// first returns the first call in line, which must not be empty.
func (t *turns) first() *turn { return t.line.Front().Value.(*turn) }

// dismissReaders lets the readers behind one that got no block make claims of their own, so that they read together.
func (t *turns) dismissReaders(first *turn) {
	reads := func(u *turn) bool { return u.req.GetItems()[0].GetMode() == api.Mode_SHARED }
	for reads(first) && t.line.Len() > 0 && reads(t.first()) {
		t.next()
	}
}

// await waits in line. It leaves the rest of a bounded wait in the request. Locks mu.
func (t *turns) await(ctx context.Context, u *turn) error {
	s := t.all.s
	var timeout <-chan time.Time
	wait, began := millis(u.req.GetWaitMs()), time.Duration(0)
	if wait > 0 {
		timer := time.NewTimer(wait)
		defer timer.Stop()
		timeout, began = timer.C, s.all.cfg.Now()
	}
	var err error
	select {
	case <-u.decided:
	case <-ctx.Done():
		err = &waitError{op: u.op, name: t.name, ctx: causeOf(ctx), note: "still waiting behind other calls of the same session"}
	case <-timeout:
		err = &Error{Op: u.op, Name: t.name, Code: CodeWaitTimedOut, Definite: true}
	case <-s.done:
	}
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	if err != nil || s.err != nil {
		if u.place != nil {
			t.line.Remove(u.place)
			t.advance()
			if err == nil {
				err = s.err
			}
			return err
		}
	}
	if u.tenure != nil && u.tenure.check() != nil { // before it has begun
		g := u.tenure
		u.tenure = nil
		g.within.stopped(g, true)
		return g.err
	}
	if wait > 0 {
		u.req.WaitMs = ceilMillis(max(wait-(s.all.cfg.Now()-began), 1))
	}
	return nil
}

// expire gives back the locks that have been idle for their time, and returns when to look again.
func (k *keeps) expire(now time.Duration) time.Duration {
	next := never
	for e := k.idle.Front(); e != nil; {
		b := e.Value.(*block)
		if e = e.Next(); b.idleUntil <= now {
			b.recall()
		} else {
			next = min(next, b.idleUntil)
		}
	}
	return next
}

// recallAll gives back all kept locks, and those that are yet to be granted: their notices may have been lost.
func (k *keeps) recallAll() {
	if len(k.byName) == 0 {
		return
	}
	for _, cl := range k.s.claims.inOrder() {
		cl.recall()
	}
}

// recall notes that the lock of a claim may not be kept. The notice can come before the grant.
func (cl *claim) recall() {
	cl.recalled = true
	if g := cl.grant; g != nil && g.block != nil {
		g.block.recall()
		g.block.reportInUse()
	}
}

// fits reports whether a claim would get a grant like that of the block.
func (b *block) fits(req *api.AcquireRequest) bool {
	return req.GetItems()[0].GetMode() == b.mode && millis(req.GetLockDelayMs()) == b.grant.delay && maps.Equal(req.GetLabels(), b.labels)
}
