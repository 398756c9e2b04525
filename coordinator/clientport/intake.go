package clientport

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// freeIntake is the size up to which a message does not count.
const freeIntake = 64 << 10

var errIntake = errors.New("connection closed: incomplete messages use too much memory")

// intake bounds the memory of messages that clients are sending. A connection keeps buffers
// of up to about four times its largest message until it ends, so it counts with that
// message until then.
//
// At the limit, it closes the connection whose last large message was the longest ago, if
// that is at least Config.IntakeRest; otherwise the one that needs more. The client only
// loses time: it connects again.
type intake struct {
	limit  int64
	rest   time.Duration
	closed atomic.Uint64 // connections, for want of room

	mu    sync.Mutex
	used  int64
	large map[*Conn]*largeIntake
}

// largeIntake is a connection that had a large message.
type largeIntake struct {
	bytes int64
	at    time.Time // when one last grew
}

func newIntake(limit int64, rest time.Duration) *intake {
	return &intake{limit: limit, rest: rest, large: map[*Conn]*largeIntake{}}
}

// grow returns the new limit for a message that already has need bytes; 0: the connection
// must be closed.
func (in *intake) grow(c *Conn, need int64) int64 {
	allowed := int64(freeIntake)
	for allowed < need {
		allowed *= 2
	}
	now := time.Now()
	in.mu.Lock()
	mine := in.large[c]
	if mine == nil {
		mine = &largeIntake{}
		in.large[c] = mine
	}
	mine.at = now
	var victims []*Conn
	for in.used+allowed-mine.bytes > in.limit {
		victim := in.oldest(c, now)
		if victim == nil {
			in.drop(c)
			in.closed.Add(1)
			in.mu.Unlock()
			closeAll(victims)
			return 0
		}
		in.drop(victim)
		in.closed.Add(1)
		victims = append(victims, victim)
	}
	in.used += allowed - mine.bytes
	mine.bytes = allowed
	in.mu.Unlock()
	closeAll(victims)
	return allowed
}

func closeAll(list []*Conn) {
	for _, c := range list {
		_ = c.Close()
	}
}

// oldest returns the connection to close in favour of c; nil: none.
func (in *intake) oldest(c *Conn, now time.Time) (found *Conn) {
	var at time.Time
	for other, l := range in.large {
		last := l.at
		if complete := time.Unix(0, other.lately.Load()); complete.After(last) {
			last = complete
		}
		if other != c && now.Sub(last) >= in.rest && (found == nil || last.Before(at)) {
			found, at = other, last
		}
	}
	return found
}

func (in *intake) drop(c *Conn) {
	if l := in.large[c]; l != nil {
		in.used -= l.bytes
		delete(in.large, c)
	}
}

func (in *intake) total() int64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.used
}

// release forgets a connection.
func (in *intake) release(c *Conn) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.drop(c)
}
