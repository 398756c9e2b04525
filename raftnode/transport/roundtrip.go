package transport

import (
	"slices"
	"sync"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// roundTripSamples is how many pings the estimate of a peer's distance covers. With the default ping interval, that outlasts the
// congestion that one large entry causes on a slow link.
const roundTripSamples = 3

// roundTripMeter holds the latest round-trip times to a peer.
type roundTripMeter struct {
	mu      sync.Mutex
	samples []time.Duration // at most roundTripSamples, oldest first
}

func (m *roundTripMeter) record(sample time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.samples) == roundTripSamples {
		m.samples = slices.Delete(m.samples, 0, 1)
	}
	m.samples = append(m.samples, sample)
}

// latest returns the newest sample, or 0 if there is none.
func (m *roundTripMeter) latest() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.samples) == 0 {
		return 0
	}
	return m.samples[len(m.samples)-1]
}

// shortest returns the shortest sample, or 0 if there is none.
func (m *roundTripMeter) shortest() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.samples) == 0 {
		return 0
	}
	return slices.Min(m.samples)
}

// RoundTrip returns the round-trip time to a peer without queueing delays, which is the shortest of the last few measurements. It
// returns 0 if there is no measurement.
func (t *Transport) RoundTrip(id raftnode.NodeID) time.Duration {
	p := t.peer(id)
	if p == nil {
		return 0
	}
	return p.roundTrips.shortest()
}
