package sdk

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/internal/link"
)

const (
	// The client moves to the leader after moveSettle, at most once in moveDwell,
	// and not within moveBan to an endpoint that did not answer: during an election
	// it must not flap between nodes.
	moveSettle = 500 * time.Millisecond
	moveDwell  = 5 * time.Second
	moveBan    = 30 * time.Second
	// rejectedPatience is how long the client keeps trying with a credential that the cell rejects, because
	// a new one may be under way. Then its watches end with the error.
	rejectedPatience = 30 * time.Second
	// drainTimeout is how long a move waits until the requests that cannot be
	// repeated are answered on the old connection.
	drainTimeout = time.Second
	// A connection that lasted for less than settled is followed by a pause, which
	// grows with each such connection.
	settled    = time.Second
	firstPause = 20 * time.Millisecond
	mostPause  = 500 * time.Millisecond
)

// connector decides which node the client uses: it replaces a connection that has
// failed, moves to the leader, and leaves a node that acknowledges no keep-alives or has no quorum.
// manage is its goroutine, which runs its methods. They lock mu themselves, but for
// hint.
type connector struct {
	*core
	dialer   *dialer
	calls    *calls
	sessions *sessions
	watches  *watches
	hinted   chan struct{} // has one element when the leader may have changed

	// Owned by manage.
	banned  map[string]time.Duration // endpoints not to move to, until when
	movedAt time.Duration            // when the client moved to the leader last
	triedAt time.Duration            // when another node was last tried beside the current one

	// Guarded by core.mu.
	current          *conn         // nil: not connected
	unconfirmedSince time.Duration // since when the client has waited for any node to confirm a quorum; 0: it does not wait

	warned atomic.Bool // that the credential expires soon
}

func (c *connector) newConn(l *link.Link) *conn {
	return &conn{Link: l, core: c.core, conns: c, leader: l.Leader, wake: make(chan struct{}, 1), suspects: make(chan struct{}, 1), proven: make(chan struct{}, 1)}
}

// manage keeps the client connected until it is closed. It begins with a connection
// that is there already.
func (c *connector) manage(first *link.Link) {
	defer c.wg.Done()
	l := c.newConn(first)
	l.quorum.confirmedAt = c.cfg.Now() // a short-lived client needs no probe; later connections are probed at once
	var old *conn                      // that the client has just moved away from
	pause := newBackoff(firstPause, mostPause)
	for {
		if l == nil {
			next := c.dialer.connect(c.ctx, rejectedPatience)
			if next == nil && c.ctx.Err() != nil {
				return
			}
			if next == nil {
				c.watches.reject()
				continue
			}
			l = c.newConn(next)
		}
		c.adopt(l)
		if old != nil {
			c.linger(old, l)
			old = nil
		}
		next := c.attend(l, pause)
		if next != nil {
			old = l
		} else {
			c.drop(l)
			l.shut()
			if c.cfg.Now()-l.adoptedAt >= settled {
				pause.Reset()
			} else {
				rest(c.ctx, pause.NextBackOff())
			}
		}
		if l = next; l == nil && c.ctx.Err() != nil {
			return
		}
	}
}

// linger closes a connection that the client has left, once the next one has acknowledged a
// keep-alive, or after a while. Until then acknowledgements that were under way count.
func (c *connector) linger(old, next *conn) {
	c.wg.Go(func() {
		timer := time.NewTimer(drainTimeout)
		defer timer.Stop()
		select {
		case <-next.proven:
		case <-next.Context().Done():
		case <-old.Context().Done():
		case <-timer.C:
		}
		old.shut()
	})
}

// attend returns when a connection has failed (nil), or when there is a better one,
// which the caller adopts: to the leader, or to any other node when this one
// acknowledges no keep-alives or has no quorum. pause is that between connections that live for a short
// time.
func (c *connector) attend(l *conn, pause *backoff.ExponentialBackOff) *conn {
	c.triedAt = 0
	timer := time.NewTimer(c.settle())
	defer timer.Stop()
	for {
		select {
		case <-c.ctx.Done():
			return nil
		case <-l.Context().Done():
			return nil
		case <-c.hinted:
			timer.Reset(c.settle())
			continue
		case <-l.suspects:
			if next := c.replace(l, pause); next != nil {
				return next
			}
			continue
		case <-timer.C:
		}
		target := c.moveTarget(l)
		if target == "" {
			continue // until the next hint
		}
		if next := c.move(l, target); next != nil {
			return next
		}
		timer.Reset(moveDwell)
	}
}

// settle is the pause before a move, with jitter so that not all clients of a
// cell arrive at a new leader in the same moment.
func (c *connector) settle() time.Duration {
	d := moveSettle + rand.N(moveSettle)
	if c.movedAt != 0 {
		d = max(d, c.movedAt+moveDwell-c.cfg.Now())
	}
	return d
}

// moveTarget is the leader's endpoint if the client should move there.
func (c *connector) moveTarget(l *conn) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := l.leader
	if c.cfg.IgnoreLeader || h.GetEndpoint() == "" || h.GetEndpoint() == l.Endpoint || h.GetNode() != "" && h.GetNode() == l.Node {
		return ""
	}
	if c.banned[h.GetEndpoint()] > c.cfg.Now() {
		return ""
	}
	return h.GetEndpoint()
}

// move connects to the leader beside a connection; nil: the client stays there. A connection
// that becomes suspect meanwhile is left at once, or else replace finds any other node.
func (c *connector) move(l *conn, target string) *conn {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	defer context.AfterFunc(l.Context(), cancel)()
	c.moving(l, cancel)
	defer c.moving(l, nil)
	next := c.openLeader(ctx, target)
	if next == nil {
		if ctx.Err() == nil {
			c.banned[target] = c.cfg.Now() + moveBan
		}
		return nil
	}
	if !c.drain(ctx, l) && (ctx.Err() == nil || c.ctx.Err() != nil || !c.leave(l)) {
		next.Close(ErrClosed)
		return nil
	}
	c.movedAt = c.cfg.Now()
	c.log.Debug("moving to the leader", "from", l.Endpoint, "to", target)
	return c.newConn(next)
}

// moving notes how to end a move, and that none is under way with nil.
func (c *connector) moving(l *conn, end context.CancelFunc) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l.endMove = end
}

// openLeader connects to the leader; nil: that failed.
func (c *connector) openLeader(ctx context.Context, target string) *link.Link {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.DialTimeout)
	defer cancel()
	next, err := c.dialer.open(ctx, target)
	if err != nil {
		c.log.Debug("cannot connect to the leader", "endpoint", target, "error", err)
		return nil
	}
	return next
}

// drain holds back requests that cannot be repeated and waits until none is under way. When
// that takes too long, or ctx ends, it lets them go on and reports false.
func (c *connector) drain(ctx context.Context, l *conn) bool {
	timer := time.NewTimer(drainTimeout)
	defer timer.Stop()
	c.mu.Lock()
	drained := l.holdBack()
	c.mu.Unlock()
	if drained == nil {
		return true
	}
	select {
	case <-drained:
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	l.goOn()
	return false
}

// replace connects to another node while the current node is suspect. It returns nil if the client stays, because the node
// has recovered or no other node is better, and if the connection has failed.
func (c *connector) replace(l *conn, pause *backoff.ExponentialBackOff) *conn {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	defer context.AfterFunc(l.Context(), cancel)()
	if c.cfg.Now()-max(l.adoptedAt, c.triedAt) >= settled {
		pause.Reset()
	} else {
		rest(ctx, pause.NextBackOff())
	}
	var next *link.Link
	if !c.recovered(l) {
		next = c.dialOther(ctx, l)
	}
	if next != nil && c.leave(l) {
		return c.newConn(next)
	}
	if next != nil {
		next.Close(ErrClosed)
	}
	c.triedAt = c.cfg.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	l.suspectSince = 0 // until the keeper suspects it again
	return nil
}

// dialOther connects to another node than that of l; nil: that failed. After a failed quorum check it accepts only a node that
// has a quorum, so that the client stays where it is when no node has one.
func (c *connector) dialOther(ctx context.Context, l *conn) *link.Link {
	others := slices.DeleteFunc(c.dialer.order(), func(e string) bool { return e == l.Endpoint })
	c.mu.Lock()
	failed := l.quorum.failed
	c.mu.Unlock()
	if !failed {
		return c.dialer.round(ctx, others, c.dialer.open)
	}
	// The same endpoint comes last: behind a load balancer it can lead to another node.
	return c.dialer.round(ctx, append(others, l.Endpoint), c.dialer.openWithQuorum)
}

// recovered reports whether a suspect node acknowledges keep-alives or answers probes again. That no
// session is left says nothing about the node.
func (c *connector) recovered(l *conn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return l.Context().Err() == nil && max(l.ackedAt, l.quorum.confirmedAt) > l.suspectSince && !l.quorum.failed && !c.sessions.unacknowledged(l)
}

// leave gives up a suspect connection, unless it has recovered.
func (c *connector) leave(l *conn) bool {
	if c.recovered(l) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.quorum.failed {
		l.Fail(errNoQuorum)
	} else {
		l.Fail(errUnacknowledged)
	}
	err := context.Cause(l.Context())
	c.dialer.noteFailure(l.Endpoint, err)
	c.log.Debug("connection abandoned", "endpoint", l.Endpoint, "error", err)
	return true
}

// adopt makes a connection the client's: sessions are attached and kept alive,
// unanswered requests sent again in their order, and watches resumed.
func (c *connector) adopt(l *conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.current; old != nil {
		c.detach(old, cmp.Or(context.Cause(old.Context()), ErrClosed))
	}
	now := c.cfg.Now()
	c.current = l
	l.adoptedAt, l.heardAt = now, now
	c.dialer.noteSuccess(l.Endpoint)
	c.hint(l, l.leader)
	c.log.Debug("connected", "endpoint", l.Endpoint, "node", l.Node)

	// 1. Attachments, in the order of ids. The other requests of a session follow
	// when its attachment is answered.
	c.sessions.attach(l, now)
	// 2. Everything else that is unanswered.
	c.calls.resend(l, now)
	// 3. Watches.
	c.watches.placeAll()
	l.start()
	l.nudge()
	c.wakeBy(now)
}

// drop forgets a connection that has failed.
func (c *connector) drop(l *conn) {
	l.Fail(ErrClosed)
	c.mu.Lock()
	defer c.mu.Unlock()
	err := context.Cause(l.Context())
	c.detach(l, err)
	c.dialer.noteLost(l.Endpoint, err)
	if c.ctx.Err() == nil {
		c.log.Debug("connection lost", "endpoint", l.Endpoint, "error", err)
	}
	c.sessions.judge(c.cfg.Now())
}

// detach settles what was under way on a connection that is over. Needs mu.
func (c *connector) detach(l *conn, err error) {
	if c.current == l {
		c.current = nil
	}
	c.calls.detach(l, err)
	c.watches.detach()
	c.wakeBy(c.cfg.Now())
	l.queue, l.beats = nil, nil
}

// hint notes where the leader is. Needs mu.
func (c *connector) hint(l *conn, h *api.LeaderHint) {
	if h == nil {
		return
	}
	l.leader = h
	if h.GetEndpoint() != "" {
		c.dialer.noteLeader(h.GetEndpoint())
	}
	signal(c.hinted)
}

// trouble returns why the client is not connected; nil: it is.
func (c *connector) trouble() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current != nil {
		return nil
	}
	return c.dialer.unreachable(nil)
}
