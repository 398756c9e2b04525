package clientport

import "errors"

// A standby is a TLS connection that its client keeps for a failover. It has no connection slot, and is the first connection to be
// closed when the node needs memory or reaches its connection limit. It becomes an ordinary connection with [Conn.AcquireSlot].

var errNoStandbySlot = errors.New("too many connections to accept a standby")

// IsStandby reports whether the connection is a standby, which needs no slot for requests that only check the connection.
func (c *Conn) IsStandby() bool {
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	return c.slot.standbyEntry != nil
}

// admitStandby makes a new connection a standby, unless only the reserved slots are left.
func (l *Listener) admitStandby(c *Conn) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := &l.limiter
	if _, open := p.conns[c]; !open || len(p.conns) > p.maxConns-p.reservedSlots {
		return errNoStandbySlot
	}
	p.removeFromUnadmitted(c)
	c.slot.standbyEntry = p.standbys.PushBack(c)
	return nil
}

// removeFromStandbys removes c from the list of standbys, if c is on it.
func (p *connLimiter) removeFromStandbys(c *Conn) {
	if c.slot.standbyEntry != nil {
		p.standbys.Remove(c.slot.standbyEntry)
		c.slot.standbyEntry = nil
	}
}
