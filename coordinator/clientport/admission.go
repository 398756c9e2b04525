package clientport

import "time"

// EvictionCost is the cost to a client of having its connection evicted.
type EvictionCost int

// The eviction costs, from lowest to highest.
const (
	Idle     EvictionCost = iota // the client loses nothing
	InUse                        // the client loses a call, or work that it can resume on another connection
	HasState                     // the client loses something that ends with the connection, such as a lock
)

// Use is an activity in progress on a connection, such as a call or a stream.
type Use struct {
	// Weight returns the cost of interrupting the activity; nil means InUse. It is called with the listener's mutex held, so it
	// must not call the listener.
	Weight func() EvictionCost
	// End tells the client why the connection is being closed. It must not block.
	End func(why error)
}

// evictionGracePeriod is how long an evicted connection stays open, so that the client can read the reason.
const evictionGracePeriod = time.Second

// AcquireSlot assigns a connection slot to the connection, evicting another connection if necessary. A server calls AcquireSlot before it
// serves a request. name identifies the client, and administers is called only if no regular slot is free. An error means that
// the request must be rejected, and is meant for the client.
func (c *Conn) AcquireSlot(d RequestKind, name string, administers func() bool) error {
	if c.Placed() {
		return nil
	}
	client, l := Client{Name: name}, c.listener
	l.mu.Lock()
	if l.limiter.regularSlotsFull() {
		l.mu.Unlock()
		client.Administers = administers()
		l.mu.Lock()
	}
	victim, err := l.limiter.assignSlot(c, d, client, time.Now())
	l.mu.Unlock()
	if err != nil {
		l.recordOverLimit(c)
	}
	if victim != nil {
		l.recordOverLimit(victim)
		victim.evict()
	}
	return err
}

// Placed reports whether the connection has been assigned a connection slot.
func (c *Conn) Placed() bool { return c.listener == nil || c.admitted.Load() }

// RecordRequest records the time of the client's latest request, from which the connection's idle time is counted.
func (c *Conn) RecordRequest(at time.Time) { c.lastRequestAt.Store(at.UnixNano()) }

// BeginUse registers an activity on the connection, which raises the cost of evicting the connection. Call the returned function
// when the activity ends.
func (c *Conn) BeginUse(u *Use) (done func()) {
	c.usesMu.Lock()
	defer c.usesMu.Unlock()
	if c.uses == nil {
		c.uses = map[*Use]struct{}{}
	}
	c.uses[u] = struct{}{}
	return func() {
		c.usesMu.Lock()
		defer c.usesMu.Unlock()
		delete(c.uses, u)
	}
}

// MarkInUseFor marks the connection as in use for the given duration, because the client needs it to send its next keep-alive.
// It never shortens an earlier mark, which may belong to a session with a longer TTL.
func (c *Conn) MarkInUseFor(within time.Duration) {
	until := time.Now().Add(within).UnixNano()
	c.usesMu.Lock()
	defer c.usesMu.Unlock()
	c.neededUntil.Store(max(until, c.neededUntil.Load()))
}

func (c *Conn) lastRequestTime() time.Time { return time.Unix(0, c.lastRequestAt.Load()) }

// evictionCost returns what the client would lose if the connection were closed now.
func (c *Conn) evictionCost(now time.Time) (cost EvictionCost) {
	if now.UnixNano() < c.neededUntil.Load() {
		cost = InUse
	}
	c.usesMu.Lock()
	defer c.usesMu.Unlock()
	for u := range c.uses {
		if u.Weight == nil {
			cost = max(cost, InUse)
		} else {
			cost = max(cost, u.Weight())
		}
	}
	return cost
}

// evict tells the client that the connection was evicted, and closes the connection.
func (c *Conn) evict() {
	c.usesMu.Lock()
	list := make([]*Use, 0, len(c.uses))
	for u := range c.uses {
		list = append(list, u)
	}
	c.usesMu.Unlock()
	for _, u := range list {
		u.End(errEvicted)
	}
	if len(list) == 0 {
		_ = c.Close()
		return
	}
	time.AfterFunc(evictionGracePeriod, func() { _ = c.Close() })
}
