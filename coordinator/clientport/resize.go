package clientport

import (
	"cmp"
	"slices"
	"time"
)

// SetMaxConnections changes the connection limit, and closes the idle connections that exceed it. If too many connections are in use
// for the new limit, it changes nothing and returns false.
func (l *Listener) SetMaxConnections(limit int) bool {
	l.mu.Lock()
	victims, ok := l.limiter.resize(limit, time.Now())
	l.mu.Unlock()
	for _, c := range victims {
		l.recordOverLimit(c)
		c.evict()
	}
	return ok
}

// maxConnections returns the current connection limit.
func (l *Listener) maxConnections() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.limiter.maxConns
}

// resize changes the limit, and returns the connections that the caller must evict: those that have been idle the longest. The
// reserved slots stay free, so that administrators can still connect.
func (p *connLimiter) resize(maxConns int, now time.Time) (victims []*Conn, ok bool) {
	reserved := reservedSlotsOf(maxConns)
	surplusSlots, surplusConns := p.regularSlotsUsed-(maxConns-reserved), len(p.conns)-maxConns
	if surplusSlots > 0 || surplusConns > 0 {
		for _, c := range p.idleConns(now) {
			hasSlot := c.slot.client != ""
			if hasSlot && surplusSlots > 0 {
				surplusSlots--
			} else if surplusConns <= max(surplusSlots, 0) {
				continue
			}
			surplusConns--
			victims = append(victims, c)
		}
	}
	if surplusSlots > 0 || surplusConns > 0 {
		return nil, false
	}
	for _, c := range victims {
		p.remove(c)
	}
	p.maxConns, p.reservedSlots = maxConns, reserved
	return victims, true
}

// idleConns returns the idle connections outside the reserved slots, standbys first, and then in the order of their last
// requests. A connection without a request counts from when it was opened.
func (p *connLimiter) idleConns(now time.Time) (idle []*Conn) {
	lastRequestAt := map[*Conn]int64{} // a copy, because the times change while the list is sorted
	for c := range p.conns {
		if !c.isEvictableIdle(now) {
			continue
		}
		idle = append(idle, c)
		if c.slot.standbyEntry == nil {
			lastRequestAt[c] = max(c.lastRequestAt.Load(), c.openedAt)
		}
	}
	slices.SortFunc(idle, func(a, b *Conn) int { return cmp.Compare(lastRequestAt[a], lastRequestAt[b]) })
	return idle
}
