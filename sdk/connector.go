package sdk

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/failover"
	"github.com/conch-lock/conch/internal/sleep"
	"github.com/conch-lock/conch/sdk/internal/link"
)

// A client finds a working node and keeps its sessions as follows:
//
//  1. It tries the endpoints, and each address of a name, in order. If an attempt is slow, the next address is tried in
//     parallel. Only a single endpoint, which may be a load balancer, gets several attempts at a time.
//  2. It uses the first node that responds, and later moves to the Raft leader. Once a session has lasted for a few
//     seconds, it also keeps an idle standby connection to another node, so that a failover needs no handshake.
//  3. It sends three keep-alives per TTL for each session, which also prove that the node has a quorum. It probes the
//     node if a session or a watch lacks a recent proof, or if a request stalls or is rejected as unavailable.
//  4. If the probe or a keep-alive is overdue, it looks for a node that has a quorum, beginning with the standby. It
//     treats a hung, a partitioned and an overloaded node alike, and stays if its node recovers first. A session that
//     is running out of time accepts a new connection without proof of a quorum.
//  5. If the connection breaks, it uses the standby, or else returns to step 1. It also does so if the node has lost a
//     request, or is still silent after a failed search and [Config.SilenceTimeout].
//  6. On the new connection, it attaches its sessions, resends the requests that are safe to repeat, and resumes its
//     watches. A session keeps its locks if a keep-alive is acknowledged before [Session.Deadline].

const (
	// The client switches to a new leader after leaderMoveDelay, and at most once per minMoveInterval. It avoids an endpoint
	// that did not respond for failedMoveCooldown. These delays keep the client from flapping between nodes during an election.
	leaderMoveDelay    = 500 * time.Millisecond
	minMoveInterval    = 5 * time.Second
	failedMoveCooldown = 30 * time.Second
	// All clients of a cell learn of a new leader at the same time, so they spread their switches over leaderMoveSpread.
	leaderMoveSpread = 5 * time.Second
	// When a node dies, all its clients reconnect at once, and the other nodes respond slowly. Reconnecting again would prolong
	// that. So for busySilenceFactor times Config.SilenceTimeout, a connection that replaces a failed one is neither dropped for
	// silence or a stall, nor left for the leader. The keep-alive checks and the periodic quorum check still apply.
	busySilenceFactor = 4
	// credentialRetryTimeout is how long the client keeps reconnecting while the cell rejects its credential, because the
	// credential may be in the middle of a rotation. After that, the client's watches fail.
	credentialRetryTimeout = 30 * time.Second
	// drainTimeout is how long a switch to the leader waits for the non-idempotent requests on the old connection to complete.
	drainTimeout = time.Second
	// recoveryGrace is how long the client still waits for its node after another node has confirmed a quorum. After an election
	// both nodes respond, and leaving would make the outcome of a held write unknown.
	recoveryGrace = 250 * time.Millisecond
	// If a connection lasts for less than minStableConnTime, the client backs off before it reconnects. The backoff grows with
	// each such connection.
	minStableConnTime   = time.Second
	minReconnectBackoff = 20 * time.Millisecond
	maxReconnectBackoff = 500 * time.Millisecond
)

// connector decides which node the client uses. It replaces a failed connection, switches to the leader, and leaves a node that
// acknowledges no keep-alives or has no quorum.
type connector struct {
	*core
	dialer        *dialer
	calls         *callTable
	listener      connListener
	leaderChanged chan struct{} // signaled when the leader may have changed

	// Only the goroutine of run uses these fields.
	standby         standby
	cooldownUntil   map[string]time.Duration // by endpoint: the client does not switch to that leader before this time
	startedAt       time.Duration            // when Dial succeeded
	movedAt         time.Duration            // when the client last switched to the leader
	failoverTriedAt time.Duration            // when the last unsuccessful attempt to leave the current node ended

	// Guarded by core.mu.
	current          *conn         // nil while the client is disconnected
	unconfirmedSince time.Duration // when the client began to wait for any node to confirm a quorum; 0 if it is not waiting

	expiryWarned atomic.Bool // the application was warned that the credential expires soon
}

func (c *connector) newConn(l *link.Link) *conn {
	return &conn{
		Link:            l,
		core:            c.core,
		conns:           c,
		authenticatedAt: c.cfg.Now(),
		leader:          l.Leader,
		latency:         l.ConnectTime,
		wake:            make(chan struct{}, 1),
		suspected:       make(chan struct{}, 1),
		keepAliveAcked:  make(chan struct{}, 1),
	}
}

// run keeps the client connected until the client is closed. first is the connection that Dial has opened.
func (c *connector) run(first *link.Link) {
	defer c.standby.drop()
	c.startedAt, c.dialer.reconnecting = c.cfg.Now(), true
	l := c.newConn(first)
	l.quorum.confirmedAt = c.cfg.Now() // a short-lived client needs no probe; later connections are probed at once
	var old *conn                      // the connection that the client has just left
	pause := newBackoff(minReconnectBackoff, maxReconnectBackoff)
	for {
		if l == nil {
			l = c.reconnect()
			if l == nil {
				return
			}
			l.allowSlowResponses()
		}
		c.adopt(l)
		if old != nil {
			c.closeAfterHandover(old, l)
			old = nil
		}
		next := c.monitorConn(l, pause)
		if next != nil {
			old = l
		} else {
			c.dropFailedConn(l)
			l.closeAndWait()
			if c.cfg.Now()-l.adoptedAt >= minStableConnTime {
				pause.Reset()
			} else {
				sleep.For(c.ctx, pause.NextBackOff())
			}
		}
		l = next
		if l == nil && c.ctx.Err() != nil {
			return
		}
	}
}

// reconnect returns the replacement for a connection that has failed, or nil if the client is closed.
func (c *connector) reconnect() *conn {
	if l := c.standby.working(); l != nil {
		return l
	}
	for {
		if next := c.dialer.connect(c.ctx, credentialRetryTimeout); next != nil {
			return c.newConn(next)
		}
		if c.ctx.Err() != nil {
			return nil
		}
		c.listener.handleAuthFailure()
	}
}

// closeAfterHandover closes the old connection once the next connection has acknowledged a keep-alive, or after drainTimeout.
// Until then, keep-alive acknowledgements that arrive on the old connection still count.
func (c *connector) closeAfterHandover(old, next *conn) {
	c.wg.Go(func() {
		timer := time.NewTimer(drainTimeout)
		defer timer.Stop()
		select {
		case <-next.keepAliveAcked:
		case <-next.Context().Done():
		case <-old.Context().Done():
		case <-timer.C:
		}
		old.closeAndWait()
	})
}

// monitorConn blocks while l is the best connection, and returns nil if l fails. Otherwise it returns a better connection for
// the caller to adopt: to the leader, or to any other node if the current node acknowledges no keep-alives or has no quorum.
// pause is the backoff between short-lived connections.
func (c *connector) monitorConn(l *conn, pause *backoff.ExponentialBackOff) *conn {
	c.failoverTriedAt = 0
	timer := time.NewTimer(c.nextMoveDelay(l))
	defer timer.Stop()
	if s := c.standby.conn; s != nil && s.Node == l.Node {
		c.standby.drop()
	}
	c.standby.delay.Reset()
	standbyTimer := time.NewTimer(c.standby.nextDelay())
	defer standbyTimer.Stop()
	for {
		select {
		case <-c.standby.failed():
			c.standby.drop()
			standbyTimer.Reset(c.standby.nextDelay())
			continue
		case <-standbyTimer.C:
			c.maintainStandby(l)
			standbyTimer.Reset(c.standby.nextDelay())
			continue
		case <-c.ctx.Done():
			return nil
		case <-l.Context().Done():
			return nil
		case <-c.leaderChanged:
			timer.Reset(c.nextMoveDelay(l))
			continue
		case <-l.suspected:
			if next := c.tryFailover(l, pause); next != nil {
				return next
			}
			standbyTimer.Reset(c.standby.nextDelay()) // The search may have dropped the standby.
			continue
		case <-timer.C:
		}
		target := c.moveTarget(l)
		if target == "" {
			continue // Wait for the next leader hint.
		}
		if next := c.moveToLeader(l, target); next != nil {
			return next
		}
		timer.Reset(minMoveInterval)
	}
}

// nextMoveDelay returns how long to wait before switching to the leader. A client that has just started switches soon, because
// it does not react to an event that all clients see.
func (c *connector) nextMoveDelay(l *conn) time.Duration {
	spread := leaderMoveSpread
	if c.cfg.Now()-c.startedAt < leaderMoveDelay {
		spread = leaderMoveDelay
	}
	d := max(leaderMoveDelay, l.busyUntil-c.cfg.Now()) + rand.N(spread)
	if c.movedAt != 0 {
		d = max(d, c.movedAt+minMoveInterval-c.cfg.Now())
	}
	return d
}

// moveTarget returns the leader's endpoint if the client should switch to it, and "" otherwise.
func (c *connector) moveTarget(l *conn) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := l.leader
	if c.cfg.IgnoreLeader || h.GetEndpoint() == "" || h.GetEndpoint() == l.Endpoint || (h.GetNode() != "" && h.GetNode() == l.Node) {
		return ""
	}
	if c.cooldownUntil[h.GetEndpoint()] > c.cfg.Now() {
		return ""
	}
	return h.GetEndpoint()
}

// moveToLeader connects to the leader while l stays in use, and returns nil if the client should stay on l. If l becomes suspect
// meanwhile, the client switches without draining l. If the leader is not connected by then, tryFailover looks for any other
// node.
func (c *connector) moveToLeader(l *conn, target string) *conn {
	ctx, done := c.whileHealthy(l)
	defer done()
	next := c.connectToLeader(ctx, l, target)
	if next == nil {
		if ctx.Err() == nil {
			c.cooldownUntil[target] = c.cfg.Now() + failedMoveCooldown
		}
		return nil
	}
	if !c.drain(ctx, l) && (ctx.Err() == nil || c.ctx.Err() != nil || !c.abandonUnlessRecovered(l)) {
		c.discard(next)
		return nil
	}
	c.movedAt = c.cfg.Now()
	c.log.Debug("moving to the leader", "from", l.Endpoint, "to", target)
	return next
}

// connectToLeader returns the standby if it leads to the leader's endpoint, or else a new connection, or nil.
func (c *connector) connectToLeader(ctx context.Context, l *conn, target string) *conn {
	if s := c.standby.working(); s != nil && s.Endpoint == target {
		return s
	}
	open := c.dialer.open
	if c.holdsSession(l) { // All holders move at about the same time.
		open = c.dialer.openAtLeisure
	}
	next := c.dialer.dialFirst(ctx, []string{target}, open)
	if next == nil {
		return nil
	}
	if next.Endpoint != target { // The leader's endpoint has redirected the client, so it leads to another node.
		next.Close(ErrClosed)
		return nil
	}
	return c.newConn(next)
}

// discard closes a connection that the client does not switch to after all, unless it is the standby.
func (c *connector) discard(l *conn) {
	if l != c.standby.conn {
		l.closeAndWait()
	}
}

// whileHealthy returns a context that ends when l fails or becomes suspect, so that work at leisure never delays a failover.
func (c *connector) whileHealthy(l *conn) (ctx context.Context, done func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	stop := context.AfterFunc(l.Context(), cancel)
	c.mu.Lock()
	defer c.mu.Unlock()
	l.cancelLeisure = cancel
	if l.suspectSince != 0 {
		cancel()
	}
	return ctx, func() {
		stop()
		cancel()
	}
}

// drain holds back non-idempotent requests, and waits until none is in flight. On a timeout, or if ctx is done, it resumes
// sending them and returns false. It returns false at once while a large request is in flight, which would have to be sent again.
func (c *connector) drain(ctx context.Context, l *conn) bool {
	timer := time.NewTimer(drainTimeout)
	defer timer.Stop()
	c.mu.Lock()
	if c.cfg.Now() < l.transferUntil {
		c.mu.Unlock()
		return false
	}
	drained := l.beginDrainLocked()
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
	l.cancelDrainLocked()
	return false
}

// tryFailover connects to another node while the current node is suspect. It returns nil if the current node has recovered, if
// no other node is better, or if the current connection has failed.
func (c *connector) tryFailover(l *conn, pause *backoff.ExponentialBackOff) *conn {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	defer context.AfterFunc(l.Context(), cancel)()
	if c.cfg.Now()-max(l.adoptedAt, c.failoverTriedAt) >= minStableConnTime {
		pause.Reset()
	} else {
		sleep.For(ctx, pause.NextBackOff())
	}
	var next *conn
	if !c.recovered(l) {
		next = c.dialOther(ctx, l)
	}
	if next != nil && c.abandonUnlessRecovered(l) {
		if l.failedSilently() { // The cause may be a large message on a slow link, which needs more time.
			next.allowSlowResponses()
		}
		return next
	}
	if next != nil {
		c.discard(next)
	}
	c.failoverTriedAt = c.cfg.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failoverTriedAt >= l.silenceDeadlineLocked() { // A node without a quorum is better than a silent node.
		l.Fail(fmt.Errorf("no message from the node for %v", (c.failoverTriedAt - l.lastReceivedAt).Round(time.Millisecond)))
	}
	l.suspectSince = 0 // The timer goroutine may suspect the node again.
	l.wakeWriter()
	return nil
}

// dialOther finds a replacement for the suspect connection l, and returns nil on failure. It accepts only a node that has a quorum,
// so that the client stays where it is during an election. If a session is running out of time, only l's own node needs a quorum.
// That shortcut does not apply after an expedited check, because a switch would make the outcome of a stalled write unknown.
func (c *connector) dialOther(ctx context.Context, l *conn) *conn {
	c.mu.Lock()
	c.dialer.avoidLocked(l)
	failedExpedited := l.quorum.state() == quorumFailed && l.quorum.hasSymptom()
	urgent := !failedExpedited && c.listener.maxAttemptDelayLocked(c.cfg.Now()) <= urgentAttemptDelay
	c.mu.Unlock()
	balanced := c.dialer.searchesBalancer()
	open := func(ctx context.Context, to failover.Target) (*link.Link, error) {
		switch {
		case to.Endpoint == l.Endpoint && !balanced && !l.failedQuorumCheck():
			return nil, errUnacknowledged // The connection may be intact, and a second one to the same node would be no better.
		case urgent:
			return c.dialer.openAvoidingLastNode(ctx, to)
		}
		return c.dialer.openWithQuorum(ctx, to)
	}
	next := c.raceStandby(ctx, func(ctx context.Context) *link.Link {
		return c.dialer.dialFirst(ctx, c.dialer.orderedEndpoints(), open)
	})
	if next != nil && !urgent && !c.recovered(l) {
		sleep.For(ctx, recoveryGrace)
	}
	return next
}

// recovered reports whether a suspect node has acknowledged a keep-alive or answered a probe since it became suspect. It is not
// enough that all waiting sessions have ended.
func (c *connector) recovered(l *conn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return l.Context().Err() == nil && max(l.ackedAt, l.quorum.confirmedAt) > l.suspectSince &&
		l.quorum.state() != quorumFailed && !c.listener.needsFailoverLocked(l)
}

// abandonUnlessRecovered fails a suspect connection, unless its node has recovered. It reports whether it failed the connection.
func (c *connector) abandonUnlessRecovered(l *conn) bool {
	if c.recovered(l) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.quorum.state() == quorumFailed {
		l.Fail(errNoQuorum)
	} else {
		l.Fail(errUnacknowledged)
	}
	err := context.Cause(l.Context())
	c.dialer.recordFailureLocked(l.Endpoint, err)
	c.log.Debug("connection abandoned", "endpoint", l.Endpoint, "error", err)
	return true
}

// adopt makes l the current connection. It attaches the sessions, resends pending requests in order, and resumes the watches.
func (c *connector) adopt(l *conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.current; old != nil {
		c.detachLocked(old, cmp.Or(context.Cause(old.Context()), ErrClosed))
	}
	if c.standby.conn == l {
		c.standby.conn = nil
	}
	now := c.cfg.Now()
	c.current = l
	l.adoptedAt, l.lastReceivedAt = now, now
	c.dialer.recordSuccessLocked(l.Endpoint)
	c.recordLeaderHintLocked(l, l.leader)
	c.log.Debug("connected", "endpoint", l.Endpoint, "node", l.Node)

	// 1. Attach the sessions in ID order. A session's other requests follow once the cell has confirmed the session.
	c.listener.handleConnectedLocked(l, now)
	// 2. Resend all other pending requests, except one that was sent with the hello.
	c.calls.adoptFirstCallLocked(l)
	c.calls.resendLocked(l, now)
	// 3. Resume the watches.
	c.listener.handleResentLocked()
	l.start()
	l.wakeWriter()
	c.wakeByLocked(now)
}

// dropFailedConn marks the client as disconnected after connection l has failed.
func (c *connector) dropFailedConn(l *conn) {
	l.Fail(ErrClosed)
	c.mu.Lock()
	defer c.mu.Unlock()
	err := context.Cause(l.Context())
	c.detachLocked(l, err)
	c.dialer.recordFailureLocked(l.Endpoint, err)
	c.dialer.avoidLocked(l)
	if c.ctx.Err() == nil {
		c.log.Debug("connection lost", "endpoint", l.Endpoint, "error", err)
	}
	c.listener.handleOutageLocked(c.cfg.Now())
}

// detachLocked removes the calls and watches from a connection that is no longer in use.
func (c *connector) detachLocked(l *conn, err error) {
	if c.current == l {
		c.current = nil
	}
	c.calls.handleDisconnectLocked(l, err)
	c.listener.handleDetachedLocked()
	c.wakeByLocked(c.cfg.Now())
	l.queue, l.keepAliveQueue = nil, nil
}

// recordLeaderHintLocked stores the leader's address as reported on connection l, and notifies monitorConn.
func (c *connector) recordLeaderHintLocked(l *conn, h *api.LeaderHint) {
	if h == nil {
		return
	}
	l.leader = h
	if h.GetEndpoint() != "" {
		c.dialer.recordLeaderLocked(h)
	}
	signal(c.leaderChanged)
}

// disconnectReason returns why the client is not connected, or nil if it is connected.
func (c *connector) disconnectReason() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current != nil {
		return nil
	}
	return c.dialer.unreachableErrorLocked(nil)
}
