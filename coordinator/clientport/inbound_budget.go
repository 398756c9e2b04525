package clientport

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// maxUncountedBytes is the size of the largest message that does not count against the memory limit for incomplete messages.
const maxUncountedBytes = 64 << 10

var errInboundMemory = errors.New("connection closed: partly received client messages use too much of this node's memory")

// inboundBudget limits the memory used by messages that clients are still sending. A connection keeps buffers of up to about
// four times its largest message, so the connection is charged for that message until the buffers are released.
//
// At the limit, the budget closes the connection whose last large message is the oldest, if that message is at least
// Config.IntakeRest old. Otherwise it closes the connection that needs more memory. The client loses only time, because it
// reconnects.
type inboundBudget struct {
	limit     int64
	minIdle   time.Duration
	evictions atomic.Uint64 // the number of connections closed to stay within the limit

	mu           sync.Mutex
	used         int64
	reservations map[*Conn]*inboundReservation
}

// inboundReservation is the memory charged to a connection that has received a large message.
type inboundReservation struct {
	bytes   int64
	grownAt time.Time // when the reservation last grew
}

func newInboundBudget(limit int64, rest time.Duration) *inboundBudget {
	return &inboundBudget{limit: limit, minIdle: rest, reservations: map[*Conn]*inboundReservation{}}
}

// grow extends c's reservation to cover a message of need bytes, closing other connections if necessary. It returns the new size
// of the reservation, or 0 if c must be closed.
func (in *inboundBudget) grow(c *Conn, need int64) int64 {
	allowed := int64(maxUncountedBytes)
	for allowed < need {
		allowed *= 2
	}
	now := time.Now()
	in.mu.Lock()
	if c.closed.Load() { // A read can return after Close has released the reservation, and nothing would release a new one.
		in.mu.Unlock()
		return 0
	}
	reservation := in.reservations[c]
	if reservation == nil {
		reservation = &inboundReservation{}
		in.reservations[c] = reservation
	}
	reservation.grownAt = now
	var victims []*Conn
	for in.used+allowed-reservation.bytes > in.limit {
		victim := in.pickVictim(c, now)
		if victim == nil {
			in.releaseLocked(c)
			in.evictions.Add(1)
			in.mu.Unlock()
			closeAll(victims)
			return 0
		}
		in.releaseLocked(victim)
		in.evictions.Add(1)
		victims = append(victims, victim)
	}
	in.used += allowed - reservation.bytes
	reservation.bytes = allowed
	in.mu.Unlock()
	closeAll(victims)
	return allowed
}

func closeAll(list []*Conn) {
	for _, c := range list {
		_ = c.Close()
	}
}

// pickVictim returns the connection to close so that c gets more memory, or nil if no connection has been idle long enough.
func (in *inboundBudget) pickVictim(c *Conn, now time.Time) (found *Conn) {
	var at time.Time
	for other, l := range in.reservations {
		last := l.grownAt
		if complete := time.Unix(0, other.lastLargeMessageAt.Load()); complete.After(last) {
			last = complete
		}
		if other != c && now.Sub(last) >= in.minIdle && (found == nil || last.Before(at)) {
			found, at = other, last
		}
	}
	return found
}

func (in *inboundBudget) releaseLocked(c *Conn) {
	if l := in.reservations[c]; l != nil {
		in.used -= l.bytes
		delete(in.reservations, c)
	}
}

func (in *inboundBudget) usedBytes() int64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.used
}

// release frees the memory reserved for c.
func (in *inboundBudget) release(c *Conn) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.releaseLocked(c)
}
