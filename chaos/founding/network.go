package founding

import (
	"context"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// network is an in-memory network of hosts. As in TCP, data for a host without power is retransmitted, and arrives in order. Methods
// whose names end in Locked require mu, on all types of the network.
type network struct {
	mu        sync.Mutex
	rng       *rand.Rand
	hosts     map[string]*host
	listeners map[string]*listener // By address.
	conns     map[*conn]struct{}   // Both ends of each open connection.
}

// These constants set the timing and flow control of the network.
const (
	baseLatency = 300 * time.Microsecond
	meanJitter  = 400 * time.Microsecond
	// The delay before a retransmission doubles from the minimum to the maximum.
	minRetransmitDelay, maxRetransmitDelay = 200 * time.Millisecond, 3 * time.Second
	// windowSize limits the bytes that one end has sent and the other end has not read.
	windowSize = 256 << 10
)

func newNetwork(seed uint64) *network {
	return &network{
		rng: rand.New(rand.NewPCG(seed, 11)), hosts: map[string]*host{}, listeners: map[string]*listener{},
		conns: map[*conn]struct{}{},
	}
}

// host is a machine, until its process exits or its power is cut. Nothing arrives from an earlier host of the same name.
type host struct {
	net  *network
	name string
	dead bool // Guarded by network.mu.
}

// bootHost creates a new host with the given name.
func (n *network) bootHost(name string) *host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &host{net: n, name: name}
	n.hosts[name] = h
	return h
}

// stopHost stops a host. If only the process exited, the kernel resets the connections. After a power cut, the connections just stop
// responding.
func (n *network) stopHost(h *host, powerCut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h.dead = true
	for address, l := range n.listeners {
		if l.host == h {
			delete(n.listeners, address)
			l.closeLocked()
		}
	}
	if powerCut && n.hosts[h.name] == h {
		delete(n.hosts, h.name)
	}
	for c := range n.conns {
		if c.host == h {
			c.failLocked(net.ErrClosed)
			if !powerCut {
				c.peer.in.resetLocked(syscall.ECONNRESET)
			}
		}
	}
}

// reachableLocked reports whether packets get from one host to another host.
func (n *network) reachableLocked(from, to string) bool {
	return n.hosts[to] != nil && n.hosts[from] != nil
}

// latencyLocked returns a random latency for one packet.
func (n *network) latencyLocked() time.Duration {
	return baseLatency + time.Duration(n.rng.ExpFloat64()*float64(meanJitter))
}

// dial connects the host to an address.
func (h *host) dial(ctx context.Context, address string) (net.Conn, error) {
	n := h.net
	fail := func(err error) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: addr(address), Err: err}
	}
	name, _, err := net.SplitHostPort(address)
	if err != nil {
		return fail(err)
	}
	pause := time.Second // Linux retransmits a lost SYN after the same time.
	for {
		n.mu.Lock()
		if h.dead {
			n.mu.Unlock()
			return fail(net.ErrClosed)
		}
		reachable := n.reachableLocked(h.name, name) && n.reachableLocked(name, h.name)
		wait := pause
		if reachable {
			wait = n.latencyLocked() + n.latencyLocked()
		}
		n.mu.Unlock()
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			if context.Cause(ctx) == context.DeadlineExceeded {
				return fail(os.ErrDeadlineExceeded)
			}
			return fail(context.Cause(ctx))
		}
		if !reachable {
			pause = min(2*pause, maxRetransmitDelay)
			continue
		}
		n.mu.Lock()
		l := n.listeners[address]
		switch {
		case h.dead:
			n.mu.Unlock()
			return fail(net.ErrClosed)
		case l == nil:
			n.mu.Unlock()
			return fail(syscall.ECONNREFUSED)
		}
		here, there := n.newConnPairLocked(h, l)
		l.enqueueLocked(there)
		n.mu.Unlock()
		return here, nil
	}
}

// addr is a net.Addr on the in-memory network.
type addr string

func (addr) Network() string  { return "tcp" }
func (a addr) String() string { return string(a) }
