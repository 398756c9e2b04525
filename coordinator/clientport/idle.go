package clientport

import (
	"slices"
	"time"
)

// startupGrace is the time that a client on a slow network has for its handshakes, and for attaching its sessions to a new connection.
const startupGrace = 10 * time.Second

// IdleConnections returns the number of connections whose clients would lose nothing by an eviction.
func (l *Listener) IdleConnections() (count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for c := range l.limiter.conns {
		if c.isEvictableIdle(now) && !c.isStarting(now) {
			count++
		}
	}
	return count
}

// EvictIdle closes standbys, and then the connections that have been idle the longest, until keep idle connections are left. It returns
// how many it has closed. It spares every connection that has a call, a watch or a session, and those that are still connecting.
func (l *Listener) EvictIdle(keep int) (evicted int) {
	l.mu.Lock()
	now := time.Now()
	idle := slices.DeleteFunc(l.limiter.idleConns(now), func(c *Conn) bool { return c.isStarting(now) })
	l.mu.Unlock()
	for _, c := range idle[:max(0, len(idle)-keep)] {
		if l.removeIfIdle(c) {
			c.evict()
			evicted++
		}
	}
	return evicted
}

// removeIfIdle unregisters a connection, unless its client has begun to use it while other connections were being closed.
func (l *Listener) removeIfIdle(c *Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !c.isEvictableIdle(time.Now()) {
		return false
	}
	l.limiter.remove(c)
	return true
}

// isEvictableIdle reports whether the connection is idle and outside the reserved slots. The listener's mutex must be held.
func (c *Conn) isEvictableIdle(now time.Time) bool {
	return !c.slot.reserved && c.evictionCost(now) == Idle
}

// isStarting reports whether the connection is new and has not finished a call. Its client may be a holder that has yet to present its
// session.
func (c *Conn) isStarting(now time.Time) bool {
	c.usesMu.Lock()
	defer c.usesMu.Unlock()
	return now.Sub(time.Unix(0, c.openedAt)) < startupGrace && (c.lastRequestAt.Load() == 0 || len(c.uses) > 0)
}
