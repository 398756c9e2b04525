package transport

import (
	"sync"
	"time"
)

// plainPeers tracks the accepted connections that have completed the handshake without TLS.
type plainPeers struct {
	mu         sync.Mutex
	open       int
	lastChange time.Time // when such a connection last opened or closed; zero if there was none
}

func (p *plainPeers) add(change int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open += change
	p.lastChange = time.Now()
}

// PlainIdle returns how long no peer has been connected to this node without TLS, at most since the transport started. It
// returns 0 while such a connection is open.
func (t *Transport) PlainIdle() time.Duration {
	t.plain.mu.Lock()
	defer t.plain.mu.Unlock()
	switch {
	case t.plain.open > 0:
		return 0
	case t.plain.lastChange.IsZero():
		return time.Since(t.start)
	}
	return time.Since(t.plain.lastChange)
}
