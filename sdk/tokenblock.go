package sdk

import (
	"container/list"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
)

// tokenBlock is a cached lock: one grant from the cell that covers a range of fencing tokens. The client hands the tokens out
// locally, one per tenure; see [KeepFor]. Guarded by core.mu.
type tokenBlock struct {
	entry  *cacheEntry
	grant  *cellGrant // the grant from the cell; callers receive only local tenures
	mode   api.Mode
	labels map[string]string

	usedTokens int      // number of tokens handed out so far
	tenures    []*grant // tenures that are held, or that were lost while their work may still be running
	keepFor    time.Duration

	idleElement *list.Element // position in lockCache.idle; nil while the block is in use or retired
	idleUntil   time.Duration
}

func newTokenBlockLocked(t *cacheEntry, g *cellGrant, req *api.AcquireRequest) *tokenBlock {
	b := &tokenBlock{entry: t, grant: g, mode: req.GetItems()[0].GetMode(), labels: maps.Clone(req.GetLabels())}
	g.kind = &cachedGrant{cellGrant: g, block: b}
	g.session.claims.heldCount-- // The block's tenures count as held instead of the block's own grant.
	c := g.session.table
	if c.blocks == nil {
		c.blocks = map[string][]*tokenBlock{}
	}
	c.blocks[t.name] = append(c.blocks[t.name], b)
	return b
}

// exclusivelyHeldLocked reports whether an exclusive tenure is active, so that the next tenure has to wait.
func (b *tokenBlock) exclusivelyHeldLocked() bool {
	return b.mode == api.Mode_EXCLUSIVE && len(b.tenures) > 0
}

// retiredLocked reports whether the block has stopped granting tenures. A retired block is released when its last tenure ends.
func (b *tokenBlock) retiredLocked() bool { return b.entry.block != b }

// lastTokenLocked returns the most recent token that the block handed out.
func (b *tokenBlock) lastTokenLocked() Token { return b.grant.token + Token(b.usedTokens) - 1 }

// beginTenureLocked grants the cached lock locally to a caller, with the block's next token.
func (b *tokenBlock) beginTenureLocked(u *cacheRequest) *localTenure {
	parent, s := b.grant, b.grant.session
	g := &localTenure{block: b}
	g.grant = grant{
		kind: g, root: &g.grant, source: parent, session: s, op: u.op, names: parent.names, token: parent.token + Token(b.usedTokens),
		lockDelay: parent.lockDelay, revision: parent.revision, since: parent.since, predecessor: parent.predecessor,
		done: make(chan struct{}),
	}
	if b.usedTokens > 0 {
		g.since = time.Now()
		if b.mode == api.Mode_EXCLUSIVE {
			g.predecessor = Predecessor{Token: b.lastTokenLocked(), Session: s.id, Ended: ReasonReleased}
		}
	}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	b.stopIdleTimerLocked()
	b.usedTokens, b.tenures, b.keepFor = b.usedTokens+1, append(b.tenures, &g.grant), u.keepFor
	s.countHeldLocked()
	if b.usedTokens == parent.tokenCount {
		b.retireLocked()
	}
	return g
}

// endTenureLocked removes a tenure that its holder has released. It returns the request that releases the block in the cell, which the
// caller must send, or nil if the client keeps the lock.
func (b *tokenBlock) endTenureLocked(g *grant, r *pendingRelease) *call {
	b.removeTenureLocked(g)
	if b.grant.nestedWaits > 0 { // The cell would mistake the next tenure for the tenure whose caller is still waiting for another lock.
		b.entry.detachBlockLocked(b)
	}
	if b.retiredLocked() && len(b.tenures) == 0 {
		return b.releaseLocked(r)
	}
	b.entry.serveWaitersLocked()
	if !b.retiredLocked() && len(b.tenures) == 0 {
		b.startIdleTimerLocked()
	}
	return nil
}

// startIdleTimerLocked marks the cached lock as unused, so that it is released after the KeepFor duration.
func (b *tokenBlock) startIdleTimerLocked() {
	k := b.entry.cache
	b.idleElement, b.idleUntil = k.idle.PushBack(b), k.session.table.cfg.Now()+b.keepFor
	k.session.wakeByLocked(b.idleUntil)
	if k.idle.Len() > maxIdleCachedLocks {
		k.idle.Front().Value.(*tokenBlock).recallLocked()
	}
}

// stopIdleTimerLocked removes the block from the list of idle cached locks.
func (b *tokenBlock) stopIdleTimerLocked() {
	if b.idleElement != nil {
		b.entry.cache.idle.Remove(b.idleElement)
		b.idleElement = nil
	}
}

// detachBlockLocked stops serving callers of the lock from the token block b.
func (t *cacheEntry) detachBlockLocked(b *tokenBlock) {
	b.stopIdleTimerLocked()
	if t.block == b {
		t.block = nil
	}
}

// retireLocked stops granting tenures, and releases the lock in the cell now or when the last tenure ends. The caller must advance the
// queue of local waiters.
func (b *tokenBlock) retireLocked() {
	b.entry.detachBlockLocked(b)
	if len(b.tenures) == 0 && b.grant.err == nil {
		b.grant.session.table.calls.enqueueLocked(b.releaseLocked(nil))
	}
}

// recallLocked retires the block, and lets the next local waiter request the lock from the cell.
func (b *tokenBlock) recallLocked() {
	b.retireLocked()
	b.entry.serveWaitersLocked()
}

// reportInUseLocked tells the cell that a recalled lock cannot be returned yet, so that other clients' TryLock calls stop waiting for
// the lock. Nothing is sent while the session is not attached, because the lock is recalled again after the reconnect.
func (b *tokenBlock) reportInUseLocked() {
	g, s := b.grant, b.grant.session
	if len(b.tenures) == 0 || g.err != nil || s.attachedConn == nil || s.attachedConn != s.table.conns.current {
		return
	}
	s.table.calls.enqueueLocked(&call{
		op: "report use", name: g.Name(), policy: connScoped, owner: s, onFinish: func(*api.Response, error) {},
		req: &api.Request{Op: &api.Request_WatchContention{WatchContention: &api.WatchContentionRequest{
			Cell: s.table.cfg.Cell, Session: uint64(s.id), Sequence: g.claim.seq, InUse: true,
		}}},
	})
}

// releaseLocked ends the block's grant, and returns the request that releases the lock in the cell. If r is not nil, it receives the
// result.
func (b *tokenBlock) releaseLocked(r *pendingRelease) *call {
	g, token := b.grant, b.lastTokenLocked()
	g.endLocked(ErrReleased)
	return g.newReleaseLocked("unlock", token, g.session.releaseBuilder(b.entry.name, token), func(err error) {
		b.unregisterLocked()
		if r != nil {
			r.finish(err)
		}
	})
}

// handleGrantEndedLocked ends all tenures of the block when the grant from the cell is lost.
func (b *tokenBlock) handleGrantEndedLocked(err error) {
	if err == ErrReleased {
		return
	}
	for _, g := range b.tenures {
		g.endLocked(err)
	}
	b.entry.detachBlockLocked(b)
	b.unregisterLocked()
	b.confirmIfStoppedLocked()
	b.entry.serveWaitersLocked()
}

// removeTenureLocked records that the work under the tenure g has stopped.
func (b *tokenBlock) removeTenureLocked(g *grant) {
	b.tenures = slices.DeleteFunc(b.tenures, func(o *grant) bool { return o == g })
}

// confirmIfStoppedLocked confirms the stop of a lost block once no tenure is left. It returns the confirmation, or nil until then.
func (b *tokenBlock) confirmIfStoppedLocked() *pendingRelease {
	if g := b.grant; g.isStopping && len(b.tenures) == 0 {
		g.confirmation = g.session.confirmLocked(g.claim, b.lastTokenLocked())
		g.clearStoppingLocked()
	}
	return b.grant.confirmation
}

// unregisterLocked removes the block from the client's index once the cell has ended its grant.
func (b *tokenBlock) unregisterLocked() {
	all, name := b.grant.session.table.blocks, b.entry.name
	all[name] = slices.DeleteFunc(all[name], func(o *tokenBlock) bool { return o == b })
	if len(all[name]) == 0 {
		delete(all, name)
	}
}

// findTokenBlockLocked returns the block of the named lock that contains token, and reports whether the tenure with that token is
// still held.
func (c *sessionTable) findTokenBlockLocked(name string, token Token) (b *tokenBlock, held bool) {
	for _, b := range c.blocks[name] {
		if first := b.grant.token; first <= token && token-first < Token(b.grant.tokenCount) {
			return b, slices.ContainsFunc(b.tenures, func(g *grant) bool { return g.token == token })
		}
	}
	return nil, false
}

// rewriteLockComparesLocked makes [LockHeld] comparisons as strict for cached locks as for other locks, although the cell accepts
// every token of a block. If the compared tenure is held, the lock is recalled, so that it is released when that tenure ends. If
// the tenure has ended, its token is replaced with 0, which is never held. The request is copied, because the caller may reuse
// it.
func (c *sessionTable) rewriteLockComparesLocked(req *api.TxnRequest) *api.TxnRequest {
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
		if b, held := c.findTokenBlockLocked(string(x.GetKey()), Token(x.GetNumber())); held {
			b.recallLocked()
		} else if b != nil {
			out.Compares[i] = LockHeld(string(x.GetKey()), 0).wire
		}
	}
	for _, ops := range [...][]*api.Op{out.Success, out.Failure} {
		for i, op := range ops {
			if inner := op.GetTxn(); inner != nil {
				ops[i] = &api.Op{Op: &api.Op_Txn{Txn: c.rewriteLockComparesLocked(inner)}}
			}
		}
	}
	return out
}
