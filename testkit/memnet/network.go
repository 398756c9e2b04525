package memnet

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// Config describes a network. The zero value is a network that delivers data at once.
type Config struct {
	// Latency is the minimum delay of a packet, and MeanJitter is the mean of a random additional delay.
	Latency, MeanJitter time.Duration
	// ShortReads makes some reads return fewer bytes than have arrived.
	ShortReads bool
	// WindowBytes limits the bytes that one end has sent and the other end has not read. The default is 256 KiB.
	WindowBytes int
}

// Network is an in-memory network of hosts. As in TCP, data for a host without power is retransmitted, and arrives in order. Methods
// whose names end in Locked require mu, on all types of the network.
type Network struct {
	cfg Config

	mu        sync.Mutex
	rng       *rand.Rand
	lastPort  int // The port that was assigned last.
	hosts     map[string]*Host
	listeners map[string]*listener // By address.
	conns     map[*conn]struct{}   // Both ends of each open connection.
}

// These constants set the timing and flow control of the network.
const (
	// The delay before a retransmission doubles from the minimum to the maximum.
	minRetransmitDelay, maxRetransmitDelay = 200 * time.Millisecond, 3 * time.Second
	defaultWindowBytes                     = 256 << 10
)

// Ports are assigned from this range.
const minEphemeralPort, maxEphemeralPort = 32768, 65535

// New returns a network without hosts.
func New(cfg Config) *Network {
	cfg.WindowBytes = cmp.Or(cfg.WindowBytes, defaultWindowBytes)
	return &Network{
		rng: rand.New(rand.NewPCG(1, 11)), hosts: map[string]*Host{}, listeners: map[string]*listener{},
		conns: map[*conn]struct{}{}, cfg: cfg,
	}
}

// Host is a machine, until its process exits or its power is cut. Nothing arrives from an earlier host of the same name.
type Host struct {
	net  *Network
	name string

	// Network.mu guards these fields.
	dead   bool
	frozen bool            // The host accepts connections, but sends and receives no data.
	cutOff map[string]bool // The names of the hosts with which this host exchanges no packets.
}

// BootHost creates a new host with the given name.
func (n *Network) BootHost(name string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &Host{net: n, name: name, cutOff: map[string]bool{}}
	n.hosts[name] = h
	return h
}

// StopHost stops a host. If only the process exited, the kernel resets the connections. After a power cut, the connections just stop
// responding.
func (n *Network) StopHost(h *Host, powerCut bool) {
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

// FreezeHost makes a host look like a machine whose process hangs. Its ports still accept connections, but no data arrives or leaves.
func (n *Network) FreezeHost(h *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h.frozen = true
}

// Partition drops all packets between a host and some other hosts. Their connections stay open.
func (n *Network) Partition(h *Host, others ...*Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, other := range others {
		h.cutOff[other.name], other.cutOff[h.name] = true, true
	}
}

// reachableLocked reports whether packets get from one host to another host.
func (n *Network) reachableLocked(from, to string) bool {
	return n.hosts[to] != nil && n.hosts[from] != nil && !n.hosts[from].cutOff[to]
}

// latencyLocked returns a random latency for one packet.
func (n *Network) latencyLocked() time.Duration {
	return n.cfg.Latency + time.Duration(n.rng.ExpFloat64()*float64(n.cfg.MeanJitter))
}

// ephemeralAddressLocked returns an address of the host with the next port.
func (h *Host) ephemeralAddressLocked() string {
	n := h.net
	n.lastPort = max(n.lastPort%maxEphemeralPort+1, minEphemeralPort)
	return net.JoinHostPort(h.name, strconv.Itoa(n.lastPort))
}

// Dial connects the host to an address.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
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
		reachable := !h.frozen && n.reachableLocked(h.name, name) && n.reachableLocked(name, h.name)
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

// parseAddr returns a [net.TCPAddr] if the host's name is an IP address, because servers check such addresses for loopback.
func parseAddr(address string) net.Addr {
	if parsed, err := netip.ParseAddrPort(address); err == nil {
		return net.TCPAddrFromAddrPort(parsed)
	}
	return addr(address)
}

// addr is a net.Addr with a host name.
type addr string

func (addr) Network() string  { return "tcp" }
func (a addr) String() string { return string(a) }
