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

// queue is the queue behind a grant, as the cell has reported it. Guarded by core.mu.
type queue struct {
	Contention
	err   error         // why it is unknown
	begun chan struct{} // closed while others wait; nil: the cell does not report the queue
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
	if g.outer != nil {
		return g.outer.Contended()
	}
	g.session.all.mu.Lock()
	defer g.session.all.mu.Unlock()
	if g.stopKeeping(); g.within != nil { // so that calls of the same session wait in the cell, too
		g = g.within.grant
	}
	if g.queue == nil {
		g.queue = &queue{begun: make(chan struct{})}
		g.askForQueue()
	}
	begun := g.queue.begun
	if g.queue.err != nil {
		g.queue.begun = nil
	}
	return begun
}

// Contention returns the state of the queue, which the cluster reports after the first call of Contended. The error
// is the same as from Err, or says why the queue is unknown, such as ErrNotEnabled if the node must be upgraded.
func (g *grant) Contention() (Contention, error) {
	if g.outer != nil {
		return g.outer.Contention()
	}
	g.session.all.mu.Lock()
	defer g.session.all.mu.Unlock()
	if err := g.check(); err != nil {
		return Contention{}, err
	}
	if g.within != nil {
		g = g.within.grant
	}
	if g.queue == nil {
		return Contention{}, nil
	}
	return g.queue.Contention, g.queue.err
}

// askForQueue has the node of this connection report the queue.
func (g *grant) askForQueue() {
	s := g.session
	if g.err != nil || s.on == nil || s.on != s.all.conns.current {
		return // Session.confirmed asks again
	}
	s.all.calls.enqueue(&call{op: "watch contention", name: g.Name(), kind: perConn, session: s,
		req: &api.Request{Op: &api.Request_WatchContention{WatchContention: &api.WatchContentionRequest{
			Cell: s.all.cfg.Cell, Session: uint64(s.id), Sequence: g.seq,
		}}},
		finish: func(r *api.Response, err error) {
			if err != nil {
				g.queue.unknown(err)
				return
			}
			g.queue.learn(r.GetContention())
		}})
}

// askForQueues does that on a new connection, for all grants whose holders have called Contended.
func (cs *claims) askForQueues() {
	for _, cl := range cs.inOrder() {
		if g := cl.grant; g != nil && g.queue != nil {
			g.askForQueue()
		}
	}
}

// contended handles a change of a queue.
func (cs *claims) contended(r *api.Contention) {
	cl := cs.bySequence[r.GetSequence()]
	if cl != nil && cl.grant != nil && cl.grant.queue != nil {
		cl.grant.queue.learn(r)
	}
	if cl != nil && r.GetGiveBack() {
		cl.recall()
	}
}

func (q *queue) learn(r *api.Contention) {
	if q.err != nil || q.begun == nil {
		q.err, q.begun = nil, make(chan struct{})
	}
	waited := q.Waiters > 0
	q.Contention = Contention{Waiters: int(r.GetWaiters()), First: r.GetFirstLabels()}
	switch waits := q.Waiters > 0; {
	case waits && !waited:
		close(q.begun)
	case !waits && waited:
		q.begun = make(chan struct{})
	}
}

// unknown notes that the node does not report the queue.
func (q *queue) unknown(err error) {
	if q.err == nil && q.Waiters == 0 {
		close(q.begun)
	}
	q.Contention, q.err = Contention{}, err
}
