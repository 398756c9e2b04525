package sdk

import "github.com/conch-lock/conch/api"

// Contention describes the waiters behind the holder of a lock.
type Contention struct {
	// Waiters is the number of waiting requests. If the holder has several locks, it is the length of the longest
	// queue.
	Waiters int
	// First holds the labels of the first waiter.
	First map[string]string
}

// contentionState is the cell's last report of the waiters behind a grant. Guarded by core.mu.
type contentionState struct {
	Contention
	err       error         // why the node does not report the waiters
	contended chan struct{} // closed while others wait; nil once the holder has been told of err
}

// Contended returns a channel that is closed while others are waiting for the lock or leadership, so that the holder
// can yield:
//
//	for more() {
//		step()
//		select {
//		case <-lock.Contended():
//			return lock.Unlock(ctx)
//		default:
//		}
//	}
//
// Once the queue is empty again, the next call returns a new channel. The cluster starts to report the queue within
// a fraction of a second after the first call, so holders that never call Contended cost nothing.
//
// If the cluster cannot report the queue, the channel is closed and Contention returns the error. Later calls then
// return nil, so that a loop does not spin. After a call of Contended, the lock is not cached ([KeepFor]).
func (g *grant) Contended() <-chan struct{} {
	g.session.table.mu.Lock()
	defer g.session.table.mu.Unlock()
	g.kind.stopCachingLocked() // Other calls of this session must queue in the cell, so that they are counted too.
	source := g.source
	if source.contention == nil {
		source.contention = &contentionState{contended: make(chan struct{})}
		source.watchContentionLocked()
	}
	begun := source.contention.contended
	if source.contention.err != nil {
		source.contention.contended = nil
	}
	return begun
}

// Contention returns the state of the queue, which the cluster reports after the first call of Contended. The error
// is the same as from Err, or says why the queue is unknown.
func (g *grant) Contention() (Contention, error) {
	g.session.table.mu.Lock()
	defer g.session.table.mu.Unlock()
	if err := g.root.checkLocked(); err != nil {
		return Contention{}, err
	}
	state := g.source.contention
	if state == nil {
		return Contention{}, nil
	}
	return state.Contention, state.err
}

// watchContentionLocked asks the connected node to report the waiters behind the grant.
func (g *cellGrant) watchContentionLocked() {
	s := g.session
	if g.err != nil || s.attachedConn == nil || s.attachedConn != s.table.conns.current {
		return // Session.handleAttachedLocked sends the request after the reconnect.
	}
	s.table.calls.enqueueLocked(&call{op: "watch contention", name: g.Name(), policy: connScoped, owner: s,
		req: &api.Request{Op: &api.Request_WatchContention{WatchContention: &api.WatchContentionRequest{
			Cell: s.table.cfg.Cell, Session: uint64(s.id), Sequence: g.claim.seq,
		}}},
		onFinish: func(r *api.Response, err error) {
			if err != nil {
				g.contention.setUnavailable(err)
				return
			}
			g.contention.update(r.GetContention())
		}})
}

// rewatchContentionLocked calls watchContentionLocked on a new connection for each grant whose holder has called Contended.
func (cs *claimTable) rewatchContentionLocked() {
	for _, cl := range cs.sortedLocked() {
		if g := cl.grant; g != nil && g.contention != nil {
			g.watchContentionLocked()
		}
	}
}

// handleContentionLocked handles the cell's notification that a lock's waiters have changed, or that a cached lock is recalled.
func (cs *claimTable) handleContentionLocked(r *api.Contention) {
	cl := cs.bySequence[r.GetSequence()]
	if cl != nil && cl.grant != nil && cl.grant.contention != nil {
		cl.grant.contention.update(r)
	}
	if cl != nil && r.GetGiveBack() {
		cl.recallLocked()
	}
}

func (q *contentionState) update(r *api.Contention) {
	if q.err != nil || q.contended == nil {
		q.err, q.contended = nil, make(chan struct{})
	}
	waited := q.Waiters > 0
	q.Contention = Contention{Waiters: int(r.GetWaiters()), First: r.GetFirstLabels()}
	switch waits := q.Waiters > 0; {
	case waits && !waited:
		close(q.contended)
	case !waits && waited:
		q.contended = make(chan struct{})
	}
}

// setUnavailable records that the node does not report the waiters, and wakes the holder.
func (q *contentionState) setUnavailable(err error) {
	if q.err == nil && q.Waiters == 0 {
		close(q.contended)
	}
	q.Contention, q.err = Contention{}, err
}
