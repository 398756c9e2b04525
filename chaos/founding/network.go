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

// network is hosts in memory and what lies between them. As with TCP, what is sent to a host without power is sent again
// and again, and arrives in order.
type network struct {
	mu        sync.Mutex
	rng       *rand.Rand
	hosts     map[string]*host
	listeners map[string]*listener // by address
	conns     map[*conn]struct{}   // open ones, each side for itself
}

// Times of the network.
const (
	usualDelay  = 300 * time.Microsecond
	usualJitter = 400 * time.Microsecond
	// The pause before what was lost is sent again, doubled each time.
	resendFirst, resendMost = 200 * time.Millisecond, 3 * time.Second
	// window is what one side may have sent that the other has not read.
	window = 256 << 10
)

func newNetwork(seed uint64) *network {
	return &network{
		rng: rand.New(rand.NewPCG(seed, 11)), hosts: map[string]*host{}, listeners: map[string]*listener{},
		conns: map[*conn]struct{}{},
	}
}

// host is one machine until its process ends or its power is cut. Nothing that an earlier host of the name still sends
// arrives.
type host struct {
	net  *network
	name string
	dead bool // guarded by network.mu
}

// boot makes a new host with a name.
func (n *network) boot(name string) *host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &host{net: n, name: name}
	n.hosts[name] = h
	return h
}

// end removes a host. If only its process ended, the kernel resets its connections; without power they fall silent.
func (n *network) end(h *host, power bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h.dead = true
	for address, l := range n.listeners {
		if l.host == h {
			delete(n.listeners, address)
			l.shut()
		}
	}
	if power && n.hosts[h.name] == h {
		delete(n.hosts, h.name)
	}
	for c := range n.conns {
		if c.host == h {
			c.die(net.ErrClosed)
			if !power {
				c.peer.in.abort(syscall.ECONNRESET)
			}
		}
	}
}

// open reports whether packets get from one host to another. Needs mu.
func (n *network) open(from, to string) bool {
	return n.hosts[to] != nil && n.hosts[from] != nil
}

// latency is how long one packet takes. Needs mu.
func (n *network) latency() time.Duration {
	return usualDelay + time.Duration(n.rng.ExpFloat64()*float64(usualJitter))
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
	pause := time.Second // as Linux does with a SYN that is lost
	for {
		n.mu.Lock()
		if h.dead {
			n.mu.Unlock()
			return fail(net.ErrClosed)
		}
		reachable := n.open(h.name, name) && n.open(name, h.name)
		wait := pause
		if reachable {
			wait = n.latency() + n.latency()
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
			pause = min(2*pause, resendMost)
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
		here, there := n.pair(h, l)
		l.offer(there)
		n.mu.Unlock()
		return here, nil
	}
}

// addr is an address of the network.
type addr string

func (addr) Network() string  { return "tcp" }
func (a addr) String() string { return string(a) }
