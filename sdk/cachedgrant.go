package sdk

// cachedGrant is the kind of a cellGrant once a tokenBlock hands out its tokens. The block's tenures count as held in its place.
type cachedGrant struct {
	*cellGrant
	block *tokenBlock
}

func (g *cachedGrant) handleEndedLocked(err error) {
	g.session.claims.removeGrantLocked(g.cellGrant)
	g.recordEndLocked(err, len(g.block.tenures) > 0)
	g.block.handleGrantEndedLocked(err)
}

func (g *cachedGrant) stopCachingLocked() {
	g.block.recallLocked()
	g.block.reportInUseLocked()
}

// localTenure is one use of a cached lock, which the client has granted without asking the cell.
type localTenure struct {
	grant
	block *tokenBlock
}

// endIfInvalidLocked checks only the session, because a cached lock has no maximum hold time.
func (g *localTenure) endIfInvalidLocked() { _ = g.session.checkLocked() }

func (g *localTenure) handleEndedLocked(error) { g.session.claims.heldCount-- }

func (g *localTenure) beginReleaseLocked(_ string, _ requestBuilder, r *pendingRelease) *call {
	ca := g.block.endTenureLocked(&g.grant, r)
	if ca != nil {
		g.block.entry.serveWaitersLocked()
	}
	return ca
}

func (g *localTenure) releaseOnCloseLocked() *call {
	g.block.removeTenureLocked(&g.grant)
	if len(g.block.tenures) > 0 { // Other readers still use the cached lock.
		return nil
	}
	return g.block.releaseLocked(nil)
}

func (g *localTenure) stopCachingLocked() {
	if g.err == nil {
		g.block.recallLocked()
	}
}

func (g *localTenure) confirmStopLocked() *pendingRelease {
	g.block.removeTenureLocked(&g.grant)
	return g.block.confirmIfStoppedLocked()
}
