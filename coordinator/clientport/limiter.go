package clientport

import (
	"container/list"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"
)

const (
	// One in reservedSlotsDivisor connection slots is reserved, up to maxReservedSlots.
	reservedSlotsDivisor = 8
	maxReservedSlots     = 256
	// A client that holds more than 1/largeShareDivisor of the regular slots can have connections evicted even while they are in
	// use.
	largeShareDivisor = 16
	// minIdleForEviction is how long a connection must be idle before it can be evicted for a client that would then have at
	// least as many connections as the victim's client.
	minIdleForEviction = 10 * time.Second
	// maxScanPerClient limits how many connections of one client are examined to pick a victim. Ten times as many are examined
	// over all clients. The limit is needed because the search holds the listener's mutex.
	maxScanPerClient = 500
)

// Client identifies the client to which a connection is charged.
type Client struct {
	Name        string // the client's identity, or its address if it has no identity
	Administers bool   // whether the client may use a slot reserved for administrators
}

// RequestKind is the kind of request for which a client asks for a connection slot.
type RequestKind int

// The kinds of request that ask for a connection slot.
const (
	ShortCall RequestKind = iota // a short call, which is served even if no slot is free
	Handshake                    // the handshake in which the client identifies itself
	LongLived                    // a request that holds a lock or waits, and therefore needs a slot
)

// connLimiter enforces a port's connection limit by assigning slots to connections:
//
//   - A new connection is unadmitted. At the limit, it replaces the oldest standby, or else the oldest
//     unadmitted connection from the address that has the most unadmitted connections.
//   - After its first authorized request, the connection is admitted and has a slot until it closes.
//     Some slots are reserved for unadmitted connections and for administrators.
//   - If no regular slot is free, an idle connection of the client with the most connections is evicted.
//     A connection in use is evicted only if its client holds a large share of all slots.
type connLimiter struct {
	maxConns, reservedSlots int
	conns                   map[*Conn]struct{}
	withoutSlot             map[netip.Prefix]*list.List   // the connections without a slot, by source address, oldest first
	standbys                *list.List                    // oldest first; they have no slot either, but are not in withoutSlot
	admittedByClient        map[string]map[*Conn]struct{} // the connections with a slot, by client name
	regularSlotsUsed        int                           // assigned slots, not counting reserved slots
	reservedSlotsUsed       int                           // reserved slots that are assigned to administrators
}

func newConnLimiter(maxConns int) connLimiter {
	return connLimiter{
		maxConns: maxConns, reservedSlots: reservedSlotsOf(maxConns), standbys: list.New(),
		conns: map[*Conn]struct{}{}, withoutSlot: map[netip.Prefix]*list.List{}, admittedByClient: map[string]map[*Conn]struct{}{},
	}
}

func reservedSlotsOf(maxConns int) int {
	return min((maxConns+reservedSlotsDivisor/2)/reservedSlotsDivisor, maxReservedSlots)
}

// slotState is the [connLimiter]'s state for one connection.
type slotState struct {
	source          netip.Prefix
	unadmittedEntry *list.Element // the connection's entry in connLimiter.unadmitted; nil if it has none
	standbyEntry    *list.Element // the connection's entry in connLimiter.standbys; nil unless it is a standby
	client          string        // the client that is charged for the slot; empty if the connection has no slot
	reserved        bool          // whether the slot is reserved for administrators
	evicted         bool          // whether the connection lost its slot and is about to be closed
}

// add registers a new connection as unadmitted. The caller must close victim if it is not nil. ok is false if the limit is
// reached and no connection can be evicted.
func (p *connLimiter) add(c *Conn) (victim *Conn, ok bool) {
	if len(p.conns) >= p.maxConns {
		victim = p.firstToReplace()
		if victim == nil {
			return nil, false
		}
		p.remove(victim)
	}
	p.conns[c] = struct{}{}
	c.slot.source = Source(c.raw.RemoteAddr())
	c.slot.unadmittedEntry = p.unadmittedFromSameSource(c).PushBack(c)
	return victim, true
}

// firstToReplace returns the connection that a new connection replaces at the limit, or nil if all connections have slots.
func (p *connLimiter) firstToReplace() *Conn {
	if oldest := p.standbys.Front(); oldest != nil {
		return oldest.Value.(*Conn)
	}
	var longest *list.List
	for _, l := range p.withoutSlot {
		if longest == nil || l.Len() > longest.Len() {
			longest = l
		}
	}
	if longest == nil {
		return nil
	}
	return longest.Front().Value.(*Conn)
}

// unadmittedFromSameSource returns the list of unadmitted connections from c's source address, creating the list if necessary.
func (p *connLimiter) unadmittedFromSameSource(c *Conn) *list.List {
	l := p.withoutSlot[c.slot.source]
	if l == nil {
		l = list.New()
		p.withoutSlot[c.slot.source] = l
	}
	return l
}

// removeFromUnadmitted removes c from the list of unadmitted connections, if c is on it.
func (p *connLimiter) removeFromUnadmitted(c *Conn) {
	if c.slot.unadmittedEntry == nil {
		return
	}
	l := p.unadmittedFromSameSource(c)
	l.Remove(c.slot.unadmittedEntry)
	if l.Len() == 0 {
		delete(p.withoutSlot, c.slot.source)
	}
	c.slot.unadmittedEntry = nil
}

// remove unregisters a connection and releases its slot.
func (p *connLimiter) remove(c *Conn) {
	p.removeFromUnadmitted(c)
	p.removeFromStandbys(c)
	p.releaseSlot(c)
	delete(p.conns, c)
}

// regularSlotsFull reports whether only reserved slots are left.
func (p *connLimiter) regularSlotsFull() bool {
	return p.regularSlotsUsed >= p.maxConns-p.reservedSlots
}

// releaseSlot releases c's slot, if c has a slot.
func (p *connLimiter) releaseSlot(c *Conn) {
	if c.slot.client == "" {
		return
	}
	set := p.admittedByClient[c.slot.client]
	delete(set, c)
	if len(set) == 0 {
		delete(p.admittedByClient, c.slot.client)
	}
	if c.slot.reserved {
		p.reservedSlotsUsed--
	} else {
		p.regularSlotsUsed--
	}
	c.slot.client, c.slot.reserved = "", false
	c.admitted.Store(false)
}

var errEvicted = errors.New("too many connections: this connection was evicted for another client")

// assignSlot gives c a slot, and returns the connection that the caller must evict for it, if any. If no slot is available, c
// stays unadmitted, and the error is non-nil if the request cannot be served without a slot.
func (p *connLimiter) assignSlot(c *Conn, d RequestKind, client Client, now time.Time) (victim *Conn, err error) {
	if _, open := p.conns[c]; !open || c.slot.evicted {
		return nil, errEvicted
	}
	if c.slot.client != "" {
		return nil, nil
	}
	if c.slot.standbyEntry != nil {
		p.removeFromStandbys(c)
		c.slot.unadmittedEntry = p.unadmittedFromSameSource(c).PushBack(c)
	}
	switch {
	case !p.regularSlotsFull():
	case d == ShortCall, d == Handshake && client.Administers:
		return nil, nil
	case d == LongLived && client.Administers && p.reservedSlotsUsed < p.reservedSlots/2:
		c.slot.reserved = true
	default:
		victim = p.pickVictim(client, now)
		if victim == nil {
			return nil, fmt.Errorf("too many connections: this node is at its limit of %d, and %s has %d of them open",
				p.maxConns-p.reservedSlots, client.Name, len(p.admittedByClient[client.Name]))
		}
		if d == Handshake {
			return nil, nil // the victim is evicted only at the client's first request after the handshake
		}
		p.releaseSlot(victim)
		victim.slot.evicted = true
		// The victim is the first to be closed for a new connection.
		victim.slot.unadmittedEntry = p.unadmittedFromSameSource(victim).PushFront(victim)
	}
	p.removeFromUnadmitted(c)
	c.slot.client = client.Name
	if p.admittedByClient[client.Name] == nil {
		p.admittedByClient[client.Name] = map[*Conn]struct{}{}
	}
	p.admittedByClient[client.Name][c] = struct{}{}
	if c.slot.reserved {
		p.reservedSlotsUsed++
	} else {
		p.regularSlotsUsed++
	}
	c.admitted.Store(true)
	return victim, nil
}

// pickVictim returns the connection to evict so that the given client gets a slot, or nil if none may be evicted.
func (p *connLimiter) pickVictim(client Client, now time.Time) *Conn {
	requesterConns, scanBudget := len(p.admittedByClient[client.Name])+1, 10*maxScanPerClient
	var idle, used *Conn
	clientConns := func(c *Conn) int {
		if c == nil {
			return 0
		}
		return len(p.admittedByClient[c.slot.client])
	}
	for _, set := range p.admittedByClient {
		scanBudget -= min(len(set), maxScanPerClient)
		if scanBudget < 0 {
			break
		}
		c, w := cheapestToEvict(set, now)
		switch {
		case c == nil:
		case w == Idle:
			if len(set) > clientConns(idle) && (len(set) > requesterConns || now.Sub(c.lastRequestTime()) >= minIdleForEviction) {
				idle = c
			}
		case len(set) > max(clientConns(used), 2*requesterConns, (p.maxConns-p.reservedSlots)/largeShareDivisor):
			used = c
		}
	}
	if idle != nil {
		return idle
	}
	return used
}

// cheapestToEvict returns the connection in set whose eviction costs least. Ties go to the connection that has been without a
// request the longest. Connections in reserved slots are never chosen.
func cheapestToEvict(set map[*Conn]struct{}, now time.Time) (found *Conn, minCost EvictionCost) {
	scanBudget := maxScanPerClient
	for c := range set {
		scanBudget--
		if scanBudget < 0 {
			break
		}
		if c.slot.reserved {
			continue
		}
		if w := c.evictionCost(now); found == nil || w < minCost || (w == minCost && c.lastRequestTime().Before(found.lastRequestTime())) {
			found, minCost = c, w
		}
	}
	return found, minCost
}

// Source returns the address by which connections are grouped into clients: the IPv4 address, or the /64 network of an IPv6
// address.
func Source(a net.Addr) netip.Prefix {
	if a == nil {
		return netip.Prefix{}
	}
	port, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return netip.Prefix{}
	}
	addr, bits := port.Addr().Unmap().WithZone(""), 32
	if addr.Is6() {
		bits = 64
	}
	source, _ := addr.Prefix(bits) // cannot fail: bits is valid for the address family
	return source
}
