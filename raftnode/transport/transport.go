package transport

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/raftnode"
	"github.com/rs/zerolog"
	"go.etcd.io/raft/v3/raftpb"
)

// Transport is one node's connections to the others. Its methods may be called
// from any goroutine, and only Close waits.
type Transport struct {
	cfg      Config
	self     raftnode.Identity
	receiver raftnode.Receiver
	log      zerolog.Logger
	codec    *codec
	dropped  *dropTracker
	logLimit logLimiter
	plain    plainPeers
	start    time.Time // the origin of the timestamps in pings

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup // every goroutine of the transport

	accepted, limited, rejected, panics, handshakeBytesTotal atomic.Uint64

	mu                sync.Mutex
	closed            bool
	acceptAnyPeer     bool // no peers are set, so every node of the cluster may connect
	peers             map[raftnode.NodeID]*peer
	sortedPeers       []*peer            // the values of peers, sorted by ID; replaced on every change
	conns             map[*conn]struct{} // the accepted connections
	handshaking       list.List          // the accepted connections that are still in the handshake, oldest first
	incomingSnapshots int
}

var _ raftnode.Transport = (*Transport)(nil)

// New creates the transport for the node self, which delivers messages to r. The transport accepts connections immediately, and
// dials peers once SetPeers is called. It takes ownership of cfg.Listener, even if New fails.
func New(cfg Config, self raftnode.Identity, r raftnode.Receiver) (*Transport, error) {
	cfg = cfg.withDefaults()
	err := cfg.validate()
	if self.Cluster == 0 || self.Node == 0 {
		err = errors.Join(err, errors.New("transport: the cluster id and the node id must not be 0"))
	}
	if r == nil {
		err = errors.Join(err, errors.New("transport: a receiver is required"))
	}
	if err != nil {
		if cfg.Listener != nil {
			_ = cfg.Listener.Close()
		}
		return nil, err
	}
	t := &Transport{
		cfg:           cfg,
		self:          self,
		receiver:      r,
		log:           cfg.Logger,
		codec:         &codec{maxMessageBytes: cfg.MaxMessageBytes},
		dropped:       newDropTracker(),
		start:         time.Now(),
		acceptAnyPeer: true,
		peers:         map[raftnode.NodeID]*peer{},
		conns:         map[*conn]struct{}{},
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.wg.Go(t.acceptLoop)
	t.wg.Go(t.reportDrops)
	return t, nil
}

// Maker returns a constructor for raftnode.HostConfig.Transport that calls New with cfg.
func Maker(cfg Config) raftnode.NewTransport {
	return func(self raftnode.Identity, r raftnode.Receiver) (raftnode.Transport, error) {
		t, err := New(cfg, self, r)
		if err != nil {
			return nil, err // a nil *Transport would be a non-nil interface value
		}
		return t, nil
	}
}

// Send queues a Raft message; see raftnode.Transport. A dropped message is reported through Receiver.Unreachable, from another
// goroutine.
func (t *Transport) Send(group raftnode.GroupID, m *raftpb.Message) {
	to := raftnode.NodeID(m.GetTo())
	p := t.peer(to)
	if p == nil || !p.enqueue(frame{kind: kindRaft, group: group, msg: m, queueBytes: estimateSize(m)}) {
		t.dropped.add(group, to)
	}
}

// Flush sends what is queued; see raftnode.Transport.
func (t *Transport) Flush() {
	t.mu.Lock()
	peers := t.sortedPeers
	t.mu.Unlock()
	for _, p := range peers {
		p.flush()
	}
}

// SendPayload queues an application message; see raftnode.Transport. It also returns false if the payload exceeds
// Config.MaxMessageBytes, or if there is no connection and none is being dialed.
func (t *Transport) SendPayload(group raftnode.GroupID, to raftnode.NodeID, payload []byte) bool {
	p := t.peer(to)
	return p != nil && p.enqueue(frame{kind: kindApp, group: group, data: payload, queueBytes: 64 + len(payload)})
}

// SendSnapshot starts to send a snapshot; see raftnode.Transport. Receiver.SnapshotSent is called from another goroutine, with
// an error that may wrap ErrUnknownPeer or ErrBusy. On a closed transport SendSnapshot does nothing.
func (t *Transport) SendSnapshot(group raftnode.GroupID, m *raftpb.Message, open func() (io.ReadCloser, error)) {
	t.spawn(func() { t.sendSnapshot(group, m, open) })
}

// SetPeers replaces the peers; see raftnode.Transport. An entry for the local node is ignored.
func (t *Transport) SetPeers(addresses map[raftnode.NodeID][]string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	t.acceptAnyPeer = true
	for id := range addresses {
		if id != t.self.Node {
			t.acceptAnyPeer = false
		}
	}
	for id, p := range t.peers {
		if _, listed := addresses[id]; !listed && (!t.acceptAnyPeer || p.address() != "") {
			delete(t.peers, id)
			t.rebuildPeerList()
			p.remove()
		}
	}
	for id, address := range addresses {
		if id == t.self.Node {
			continue
		}
		if p := t.peers[id]; p != nil {
			p.setAddresses(address)
		} else {
			t.addPeer(id, address)
		}
	}
}

// addPeer expects t.mu to be held.
func (t *Transport) addPeer(id raftnode.NodeID, addresses []string) *peer {
	p := newPeer(t, id, addresses...)
	t.peers[id] = p
	t.rebuildPeerList()
	t.wg.Go(p.run)
	return p
}

// rebuildPeerList expects t.mu to be held.
func (t *Transport) rebuildPeerList() {
	t.sortedPeers = slices.SortedFunc(maps.Values(t.peers), func(a, b *peer) int { return cmp.Compare(a.id, b.id) })
}

// peer returns the peer with the given ID, or nil.
func (t *Transport) peer(id raftnode.NodeID) *peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peers[id]
}

// admit returns the peer for an accepted connection from node id. While no peers are set, any node may connect and becomes a
// peer without an address. That does not apply if VerifyPeer is set, because an unknown node has no address to check its
// certificate against.
func (t *Transport) admit(id raftnode.NodeID) (*peer, error) {
	if t.receiver.Removed(id) {
		return nil, rejectionf(RejectedDirectory, "%s%v by node %v", removedPrefix, id, t.self.Node)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, ErrClosed
	}
	if p := t.peers[id]; p != nil {
		return p, nil
	}
	if !t.acceptAnyPeer || t.cfg.VerifyPeer != nil || len(t.peers) >= t.cfg.MaxConnections {
		return nil, rejectionf(RejectedUnknown, "node %v is not a member, according to node %v", id, t.self.Node)
	}
	return t.addPeer(id, nil), nil
}

// spawn runs f on a goroutine that Close waits for. It returns false if the transport is already closed.
func (t *Transport) spawn(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.wg.Go(f)
	return true
}

// Close ends all connections and waits for every goroutine of the transport,
// calls of the receiver included. It may be called more than once.
func (t *Transport) Close() error {
	t.mu.Lock()
	t.closed = true
	for c := range t.conns {
		_ = c.Close()
	}
	t.mu.Unlock()
	err := t.cfg.Listener.Close()
	t.cancel()
	t.wg.Wait()
	if err != nil && !isClosed(err) {
		return err
	}
	return nil
}

// callWithRecover runs a call to the Receiver, and turns a panic into an error.
func (t *Transport) callWithRecover(from raftnode.NodeID, call func()) (err error) {
	defer func() {
		if r := recover(); r != nil {
			t.panics.Add(1)
			t.log.Error().Stringer("peer", from).Interface("panic", r).Str("stack", stack()).
				Msg("panic while handling a peer message; closing the connection")
			err = rejectionf(RejectedFailed, "node %v failed to handle a message", t.self.Node)
		}
	}()
	call()
	return nil
}

// dropTracker collects the destinations whose messages were dropped. A separate goroutine reports them to the Receiver, because
// Send is called by the very group that must be notified. Repeated drops for one destination are merged into one report.
type dropTracker struct {
	ready chan struct{}

	mu      sync.Mutex
	pending map[destination]struct{}
}

type destination struct {
	group raftnode.GroupID
	to    raftnode.NodeID
}

func newDropTracker() *dropTracker {
	return &dropTracker{ready: make(chan struct{}, 1), pending: map[destination]struct{}{}}
}

func (n *dropTracker) add(group raftnode.GroupID, to raftnode.NodeID) {
	n.mu.Lock()
	n.pending[destination{group, to}] = struct{}{}
	n.mu.Unlock()
	select {
	case n.ready <- struct{}{}:
	default:
	}
}

func (n *dropTracker) take() map[destination]struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	lost := n.pending
	n.pending = map[destination]struct{}{}
	return lost
}

// reportDrops reports dropped messages to the receiver until the transport is closed.
func (t *Transport) reportDrops() {
	for {
		select {
		case <-t.ctx.Done():
			return
		case <-t.dropped.ready:
		}
		for n := range t.dropped.take() {
			_ = t.callWithRecover(n.to, func() { t.receiver.Unreachable(n.group, n.to) })
		}
	}
}

// logLimiter limits a class of log messages to one per second.
type logLimiter struct {
	mu         sync.Mutex
	last       time.Time
	suppressed int
}

// allow reports whether a message may be logged now, and how many messages were suppressed before it.
func (q *logLimiter) allow() (bool, int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if now := time.Now(); now.Sub(q.last) >= time.Second {
		n := q.suppressed
		q.last, q.suppressed = now, 0
		return true, n
	}
	q.suppressed++
	return false, 0
}

func stack() string { return string(debug.Stack()) }

func isClosed(err error) bool { return errors.Is(err, net.ErrClosed) }
