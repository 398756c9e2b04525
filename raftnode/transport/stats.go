package transport

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// Stats is a snapshot of the transport's metrics. Counters only grow, from the start of the process. A peer's counters disappear
// when the peer is removed.
type Stats struct {
	Peers []PeerStats // sorted by node ID

	Connections  int    // accepted connections that are open now
	Accepted     uint64 // connections accepted in total
	Limited      uint64 // connections closed because of the connection limits
	Rejected     uint64 // connections that failed or were rejected in the handshake
	Panics       uint64 // panics in calls to the Receiver
	ReceivedLost uint64 // bytes received on connections that failed in the handshake
}

// PeerStats is the part of Stats about one peer.
type PeerStats struct {
	ID      raftnode.NodeID
	Address string

	Connected bool          // the connection to the peer is ready
	Receiving bool          // a connection from the peer is open
	RoundTrip time.Duration // the last measured round-trip time, or 0

	QueuedMessages, QueuedBytes int // waiting to be written to the main or the bulk connection

	SentMessages, ReceivedMessages uint64
	SentBytes, ReceivedBytes       uint64 // on the wire, snapshots included
	Flushes                        uint64 // batches written; messages per flush show how well batching works
	Connects, DialFailures         uint64
	// Broken and Silent count outbound connections that the peer closed (Broken), or that were lost otherwise, such as by a timeout
	// (Silent).
	Broken, Silent                   uint64
	DroppedFull, DroppedLost         uint64 // messages dropped because the queue was full, or because there was no connection
	DroppedTooLarge                  uint64
	SnapshotsSent, SnapshotsReceived uint64
	SnapshotsFailed                  uint64

	LastError string // why the last connection to the peer failed or was lost; empty while connected
}

// counters holds the metrics of one peer.
type counters struct {
	sentMessages, receivedMessages    atomic.Uint64
	sentBytes, receivedBytes          atomic.Uint64
	flushes                           atomic.Uint64
	connects, dialFailures            atomic.Uint64
	closedByPeerCount, otherLossCount atomic.Uint64
	droppedFull, droppedDisconnected  atomic.Uint64
	droppedTooLarge                   atomic.Uint64
	snapshotsSent, snapshotsReceived  atomic.Uint64
	snapshotsFailed                   atomic.Uint64
	roundTrips                        roundTripMeter
}

// Losses returns how often the connection to a peer was lost.
func (t *Transport) Losses(id raftnode.NodeID) uint64 {
	p := t.peer(id)
	if p == nil {
		return 0
	}
	return p.closedByPeerCount.Load() + p.otherLossCount.Load()
}

// Connected reports whether the connection to a peer is ready.
func (t *Transport) Connected(id raftnode.NodeID) bool {
	p := t.peer(id)
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.connected
}

// Stats returns the current metrics.
func (t *Transport) Stats() Stats {
	t.mu.Lock()
	peers := make([]*peer, 0, len(t.peers))
	for _, p := range t.peers {
		peers = append(peers, p)
	}
	s := Stats{Connections: len(t.conns)}
	t.mu.Unlock()
	s.Accepted = t.accepted.Load()
	s.Limited = t.limited.Load()
	s.Rejected = t.rejected.Load()
	s.Panics = t.panics.Load()
	s.ReceivedLost = t.handshakeBytesTotal.Load()
	for _, p := range peers {
		s.Peers = append(s.Peers, p.stats())
	}
	slices.SortFunc(s.Peers, func(a, b PeerStats) int { return cmp.Compare(a.ID, b.ID) })
	return s
}

func (p *peer) stats() PeerStats {
	messages, bytes := p.router.size()
	p.mu.Lock()
	defer p.mu.Unlock()
	return PeerStats{
		ID:                p.id,
		Address:           p.addressLocked(),
		Connected:         p.connected,
		Receiving:         p.in != nil,
		RoundTrip:         p.roundTrips.latest(),
		QueuedMessages:    messages,
		QueuedBytes:       bytes,
		SentMessages:      p.sentMessages.Load(),
		ReceivedMessages:  p.receivedMessages.Load(),
		SentBytes:         p.sentBytes.Load(),
		ReceivedBytes:     p.receivedBytes.Load(),
		Flushes:           p.flushes.Load(),
		Connects:          p.connects.Load(),
		DialFailures:      p.dialFailures.Load(),
		Broken:            p.closedByPeerCount.Load(),
		Silent:            p.otherLossCount.Load(),
		DroppedFull:       p.droppedFull.Load(),
		DroppedLost:       p.droppedDisconnected.Load(),
		DroppedTooLarge:   p.droppedTooLarge.Load(),
		SnapshotsSent:     p.snapshotsSent.Load(),
		SnapshotsReceived: p.snapshotsReceived.Load(),
		SnapshotsFailed:   p.snapshotsFailed.Load(),
		LastError:         p.lastError,
	}
}
