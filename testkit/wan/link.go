package wan

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

// Link describes one direction between two endpoints. The zero value is a perfect link.
type Link struct {
	Latency       time.Duration // one way
	BitsPerSecond float64       // 0 means unlimited
	Loss          float64       // the share of packets that are dropped at random; 1 cuts the link
}

const (
	// maxQueueDelay is the buffer of a link with limited bandwidth. A packet that would wait longer is dropped, as in a router.
	maxQueueDelay = 100 * time.Millisecond
	// maxPacketsInFlight limits the packets on one link. Further packets are dropped.
	maxPacketsInFlight = 8192
)

// packet is an IP packet in flight.
type packet struct {
	data []byte
	due  time.Time
}

// shaper delays and drops the packets of one directed link, and keeps their order.
type shaper struct {
	inFlight chan packet

	mu     sync.Mutex
	link   Link
	idleAt time.Time // when the link has transmitted all accepted packets
}

func newShaper() *shaper { return &shaper{inFlight: make(chan packet, maxPacketsInFlight)} }

func (s *shaper) setLink(l Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.link = l
}

// send takes ownership of a packet, and never blocks.
func (s *shaper) send(data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if s.idleAt.Before(now) {
		s.idleAt = now
	}
	if rand.Float64() < s.link.Loss || s.idleAt.Sub(now) > maxQueueDelay {
		return
	}
	if s.link.BitsPerSecond > 0 {
		s.idleAt = s.idleAt.Add(time.Duration(float64(8*len(data)) * float64(time.Second) / s.link.BitsPerSecond))
	}
	select {
	case s.inFlight <- packet{data, s.idleAt.Add(s.link.Latency)}:
	default:
	}
}

// run delivers each packet when it is due, until ctx ends.
func (s *shaper) run(ctx context.Context, deliver func([]byte)) {
	for {
		select {
		case <-ctx.Done():
			return
		case p := <-s.inFlight:
			time.Sleep(time.Until(p.due))
			deliver(p.data)
		}
	}
}
