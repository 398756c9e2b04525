package sdk

import (
	"container/list"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
)

// block is a grant of the cell with many tokens, from which the client grants tenures; see [KeepFor]. Guarded by core.mu.
type block struct {
	turns  *turns
	grant  *grant // of the cell; users get only tenures
	mode   api.Mode
	labels map[string]string

	used    int      // tokens
	tenures []*grant // that stand, or were lost and may still be running
	nested  int      // claims that wait in the cell under a tenure
	keepFor time.Duration

	idle      *list.Element // among the idle ones of its session; nil: it is in use, or spent
	idleUntil time.Duration
}

func newBlock(t *turns, g *grant, req *api.AcquireRequest) *block {
	b := &block{turns: t, grant: g, mode: req.GetItems()[0].GetMode(), labels: maps.Clone(req.GetLabels())}
	g.block = b
	g.session.claims.held-- // its tenures count
	c := g.session.all
	if c.blocks == nil {
		c.blocks = map[string][]*block{}
	}
	c.blocks[t.name] = append(c.blocks[t.name], b)
	return b
}

// occupied reports whether a further tenure has to wait.
func (b *block) occupied() bool { return b.mode == api.Mode_EXCLUSIVE && len(b.tenures) > 0 }

// spent reports whether the block gives no further tenures. It is released when the last one ends.
func (b *block) spent() bool { return b.turns.block != b }

// newest is the last token that was given out.
func (b *block) newest() Token { return b.grant.token + Token(b.used) - 1 }

// begin grants the next tenure.
func (b *block) begin(u *turn) *grant {
	of, s := b.grant, b.grant.session
	g := &grant{
		session: s, op: u.op, names: of.names, token: of.token + Token(b.used), delay: of.delay, revision: of.revision, since: of.since,
		until: never, predecessor: of.predecessor, done: make(chan struct{}), within: b,
	}
	if b.used > 0 {
		g.since = time.Now()
		if b.mode == api.Mode_EXCLUSIVE {
			g.predecessor = Predecessor{Token: b.newest(), Session: s.id, Ended: ReasonReleased}
		}
	}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	b.wake()
	b.used, b.tenures, b.keepFor = b.used+1, append(b.tenures, g), u.keepFor
	s.claims.held++
	if s.progress > 0 {
		s.progressed = s.all.cfg.Now()
		s.wakeBy(s.stallsAt())
	}
	if b.used == of.tokens {
		b.spend()
	}
	return g
}

// leave takes a tenure that its user has ended. It returns the release of the grant, for the caller to send; nil: the lock stays.
func (b *block) leave(g *grant, r *release) *call {
	b.tenures = slices.DeleteFunc(b.tenures, func(o *grant) bool { return o == g })
	if b.nested > 0 { // the cell would take the next tenure for the one that waits
		b.turns.drop(b)
	}
	if b.spent() && len(b.tenures) == 0 {
		return b.release(r)
	}
	if b.turns.advance(); !b.spent() && len(b.tenures) == 0 {
		b.rest()
	}
	return nil
}

// rest begins the time for which the lock is kept.
func (b *block) rest() {
	k := b.turns.all
	b.idle, b.idleUntil = k.idle.PushBack(b), k.s.all.cfg.Now()+b.keepFor
	k.s.wakeBy(b.idleUntil)
	if k.idle.Len() > maxIdle {
		k.idle.Front().Value.(*block).recall()
	}
}

// wake ends that time.
func (b *block) wake() {
	if b.idle != nil {
		b.turns.all.idle.Remove(b.idle)
		b.idle = nil
	}
}

// drop takes a block from the users of its lock.
func (t *turns) drop(b *block) {
	if b.wake(); t.block == b {
		t.block = nil
	}
}

// spend gives the lock back, now or with the end of the last tenure. The caller sees to the line.
func (b *block) spend() {
	if b.turns.drop(b); len(b.tenures) == 0 && b.grant.err == nil {
		b.grant.session.all.calls.enqueue(b.release(nil))
	}
}

// recall is spend, after which the next user in line asks the cell.
func (b *block) recall() {
	b.spend()
	b.turns.advance()
}

// reportInUse tells the cell if a recalled lock cannot be returned yet, so that tries stop waiting for it. While the session is
// not attached, nothing is sent: the lock is recalled again after the reconnect.
func (b *block) reportInUse() {
	g, s := b.grant, b.grant.session
	if len(b.tenures) == 0 || g.err != nil || s.on == nil || s.on != s.all.conns.current {
		return
	}
	s.all.calls.enqueue(&call{op: "report use", name: g.Name(), kind: perConn, session: s, finish: func(*api.Response, error) {},
		req: &api.Request{Op: &api.Request_WatchContention{WatchContention: &api.WatchContentionRequest{
			Cell: s.all.cfg.Cell, Session: uint64(s.id), Sequence: g.seq, InUse: true,
		}}}})
}

// release ends the grant, and returns the request that tells the cell. It also ends a lock delay: no tenure is left. r gets the
// answer; it may be nil.
func (b *block) release(r *release) *call {
	s := b.grant.session
	b.grant.end(ErrReleased)
	return s.newCleanup("unlock", b.turns.name, s.releaseOf(b.turns.name, b.newest(), b.grant.delay > 0), func(_ *api.Response, err error) {
		b.forget()
		if r != nil {
			r.finish(err)
		}
	})
}

// over ends the tenures with their grant.
func (b *block) over(err error) {
	if err == ErrReleased {
		return
	}
	for _, g := range b.tenures {
		g.end(err)
	}
	b.turns.drop(b)
	b.forget()
	b.stopped(nil, true)
	b.turns.advance()
}

// stopped notes that nothing runs under a lost tenure any more, and reports whether that is so of all. With tell it then ends the
// lock delay.
func (b *block) stopped(g *grant, tell bool) (all bool) {
	b.tenures = slices.DeleteFunc(b.tenures, func(o *grant) bool { return o == g })
	if s := b.grant.session; tell && len(b.tenures) == 0 && b.grant.delay > 0 && s.err == nil {
		s.enqueue("end delay", b.turns.name, s.releaseOf(b.turns.name, b.newest(), true), nil)
	}
	return len(b.tenures) == 0
}

// forget is for a block that the cell does not have any more.
func (b *block) forget() {
	all, name := b.grant.session.all.blocks, b.turns.name
	if all[name] = slices.DeleteFunc(all[name], func(o *block) bool { return o == b }); len(all[name]) == 0 {
		delete(all, name)
	}
}

// blockOf finds the block that has a token of a lock, and reports whether the tenure with that token stands.
func (c *sessions) blockOf(name string, token Token) (b *block, stands bool) {
	for _, b := range c.blocks[name] {
		if first := b.grant.token; first <= token && token-first < Token(b.grant.tokens) {
			return b, slices.ContainsFunc(b.tenures, func(g *grant) bool { return g.token == token })
		}
	}
	return nil, false
}

// fence makes the compares of [LockHeld] as strict for kept locks as for others, although the cell accepts each token of a block:
// the lock of a tenure that stands is released with it, and one that has ended is compared as 0, which is never held. Messages
// that change are copied, because users may send them again.
func (c *sessions) fence(req *api.TxnRequest) *api.TxnRequest {
	if len(c.blocks) == 0 {
		return req
	}
	out := &api.TxnRequest{
		Cell: req.Cell, Session: req.Session, Sequence: req.Sequence, Acked: req.Acked,
		Compares: slices.Clone(req.Compares), Success: slices.Clone(req.Success), Failure: slices.Clone(req.Failure),
	}
	for i, x := range out.Compares {
		if x.GetTarget() != api.Compare_HELD_LOCK {
			continue
		}
		if b, stands := c.blockOf(string(x.GetKey()), Token(x.GetNumber())); stands {
			b.recall()
		} else if b != nil {
			out.Compares[i] = LockHeld(string(x.GetKey()), 0).wire
		}
	}
	for _, ops := range [...][]*api.Op{out.Success, out.Failure} {
		for i, op := range ops {
			if inner := op.GetTxn(); inner != nil {
				ops[i] = &api.Op{Op: &api.Op_Txn{Txn: c.fence(inner)}}
			}
		}
	}
	return out
}
