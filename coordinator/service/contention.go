package service

import (
	"cmp"
	"slices"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// maxWatchedGrants is the largest number of grants whose holders may watch for waiters on one node.
const maxWatchedGrants = 65_536

// contentionNotifier tells lock holders about the waiters behind them, if the holders asked for that or cache their lock. The
// first waiter of a lock is reported as soon as its entry is applied. Other changes are found once per tick, by comparing each
// queue with the last notification, so a holder gets few messages however busy the queue is.
type contentionNotifier struct {
	*eventLoop
	sessionStreams *sessionRouter
	grants         map[locks.ClaimID]*contentionWatch
	nameBuf        []locks.Name // scratch buffer for queueBehind
}

// contentionWatch records the last queue state that was sent to the holder of a grant.
type contentionWatch struct {
	stream      *Stream
	waiters     int
	firstWaiter locks.ClaimID
}

// watchContention responds with the queue behind a grant, and subscribes the stream to changes of that queue.
func (n *contentionNotifier) watchContention(c *Call, q *api.WatchContentionRequest) {
	id := locks.ClaimID{Session: sessions.ID(q.GetSession()), Sequence: sessions.Sequence(q.GetSequence())}
	waiters, first, held := n.queueBehind(id)
	switch {
	case n.sessionStreams.streams[id.Session] != c.Stream:
		n.reject(c, apierror.Invalid("session %d is not attached to this connection: send AttachSession first", id.Session))
		return
	case !held:
		n.reject(c, apierror.New(api.Code_NOT_HOLDER, "request %d of session %d does not currently hold a lock or lead an election",
			id.Sequence, id.Session))
		return
	case q.GetInUse():
		n.reportInUse(id)
		n.reply(c, (&contentionWatch{}).newNotification(id, waiters, first))
		return
	case n.grants[id] == nil && len(n.grants) >= maxWatchedGrants:
		n.reject(c, apierror.New(api.Code_LIMIT_REACHED,
			"cannot notify this lock holder of waiters: too many holders on this node watch for waiters (limit %d)", len(n.grants)))
		return
	}
	g := &contentionWatch{stream: c.Stream}
	n.grants[id] = g
	n.reply(c, g.newNotification(id, waiters, first))
}

// reportInUse tells the cell that a cached lock is not idle, if a claim is waiting to learn that. If the command is lost, the
// claim waits until its grace period is over.
func (n *contentionNotifier) reportInUse(id locks.ClaimID) {
	if c := n.machine().Locks().Find(id); c != nil && c.AwaitsReturn() {
		n.cell.Submit(n.now(), &machine.InUse{Claim: id}, func(machine.Reply, error) {})
	}
}

// queueBehind returns the number of waiters behind a granted claim, and the first waiter. If the claim holds several locks, the
// longest queue is reported.
func (n *contentionNotifier) queueBehind(id locks.ClaimID) (waiters int, first *locks.Claim, held bool) {
	m := n.machine()
	if c := m.Elections().Find(id); c != nil && c.Granted() {
		e := m.Elections().Get(c.Election)
		return e.WaitingCount(), e.First(), true
	}
	c := m.Locks().Find(id)
	if c == nil || !c.Granted() {
		return 0, nil, false
	}
	n.nameBuf = c.Names(n.nameBuf[:0])
	for _, name := range n.nameBuf {
		if l := m.Locks().Get(name); l.WaitingCount() > waiters {
			waiters, first = l.WaitingCount(), l.First()
		}
	}
	return waiters, first, true
}

// notifyFirstWaiters tells holders that a first waiter has queued behind them.
func (n *contentionNotifier) notifyFirstWaiters(list []machine.Wanted) {
	for _, w := range list {
		st, g := n.sessionStreams.streams[w.Claim.Session], n.grants[w.Claim]
		asked := g != nil && g.stream == st
		if st == nil || (!w.Cached && (!asked || g.waiters > 0)) {
			continue
		}
		waiters, first, held := n.queueBehind(w.Claim)
		if !held || (!w.Cached && waiters == 0) {
			continue
		}
		if !asked {
			g = &contentionWatch{}
		}
		r := g.newNotification(w.Claim, waiters, first)
		r.GetContention().GiveBack = w.Cached
		n.pushToStream(st, r)
	}
}

// notifyChangedQueues notifies holders whose queues have changed since the last notification.
func (n *contentionNotifier) notifyChangedQueues() {
	var changed []locks.ClaimID
	for id, g := range n.grants {
		waiters, first, held := n.queueBehind(id)
		switch {
		case !held || n.sessionStreams.streams[id.Session] != g.stream:
			delete(n.grants, id)
		case waiters != g.waiters || (first != nil && first.ID != g.firstWaiter):
			changed = append(changed, id)
		}
	}
	slices.SortFunc(changed, func(a, b locks.ClaimID) int {
		return cmp.Or(cmp.Compare(a.Session, b.Session), cmp.Compare(a.Sequence, b.Sequence))
	})
	for _, id := range changed {
		waiters, first, _ := n.queueBehind(id)
		n.pushToStream(n.grants[id].stream, n.grants[id].newNotification(id, waiters, first))
	}
}

// newNotification encodes the state of a queue, and records that state as the last one sent.
func (g *contentionWatch) newNotification(id locks.ClaimID, waiters int, first *locks.Claim) *api.Response {
	r := &api.Contention{Session: uint64(id.Session), Sequence: uint64(id.Sequence), Waiters: uint32(waiters)}
	g.waiters, g.firstWaiter = waiters, locks.ClaimID{}
	if first != nil {
		g.firstWaiter, r.FirstLabels = first.ID, first.Labels.Map()
	}
	return &api.Response{Result: &api.Response_Contention{Contention: r}}
}
