package clientport

import "time"

// IdleConnections returns the number of connections whose clients would lose nothing by an eviction.
func (l *Listener) IdleConnections() (count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for c := range l.limiter.conns {
		if c.isEvictableIdle(now) {
			count++
		}
	}
	return count
}

// EvictIdle closes the connections that have been idle the longest, until keep idle connections are left. It returns how many it has
// closed. It spares every connection that has a call, a watch or a session.
func (l *Listener) EvictIdle(keep int) (evicted int) {
	l.mu.Lock()
	idle := l.limiter.idleConns(time.Now())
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
