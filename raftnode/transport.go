package raftnode

import (
	"context"
	"io"

	"go.etcd.io/raft/v3/raftpb"
)

// Identity identifies a node to its peers and in its data directory.
type Identity struct {
	// Cluster is the number that all nodes of a cluster share. Never 0.
	Cluster uint64
	// Node is this node's id. Never 0.
	Node NodeID
	// Name is the node's human-readable name.
	Name string
	// Directory is the random ID of the node's data directory. The host sets it.
	Directory uint64
}

// Transport sends messages to the other nodes of the cluster. It may lose, duplicate, delay and reorder raft and
// application messages, but must never change one. All methods may be called at any time from any goroutine, and only
// Request and Close wait for the network. Package raftnode/transport implements it.
type Transport interface {
	// Flush sends the queued messages as far as that is possible without waiting, and leaves the rest to other goroutines.
	// Messages of Send and SendPayload may stay queued until Flush is called.
	Flush()

	// Send queues a raft message for the node m.To of the group. The message is shared with the raft log, so the transport
	// must not change it, nor keep it once it is encoded. If the queue to that node is full, or there is no connection,
	// the message is dropped and Receiver.Unreachable is called. Send never gets a MsgSnap.
	Send(group GroupID, m *raftpb.Message)

	// SendPayload queues an application message. It returns false, and sends nothing, if the queue is full or the node is
	// unknown. The payload must not be modified afterwards. Its first byte is its type: payloads of different types often overtake
	// each other, and payloads of one type only after a failure.
	SendPayload(group GroupID, to NodeID, payload []byte) bool

	// SendSnapshot starts to send a snapshot to the node m.To on a separate connection: first m, a MsgSnap without
	// content, and then everything that the reader from open returns. It always ends with exactly one call of
	// Receiver.SnapshotSent. For each node and group, one snapshot is sent at a time; a second one fails at once.
	SendSnapshot(group GroupID, m *raftpb.Message, open func() (io.ReadCloser, error))

	// SetPeers replaces the addresses of the other nodes. Connections to nodes that are not in the map are closed, and their
	// handshakes are rejected, unless the map is empty: a node that is about to join knows no members, and accepts every node of
	// its cluster. A node without an address may connect, but is not dialed. Several addresses are tried in turn, starting with
	// the address that worked last.
	SetPeers(addresses map[NodeID][]string)

	// Request sends a one-off request about the group to a node, and returns the response from that node's Receiver.ServeRequest. The node
	// need not be a peer, and ID 0 matches any node at the address. Request blocks for a few seconds at most.
	Request(ctx context.Context, group GroupID, to Member, question []byte) (answer []byte, err error)

	// Close closes all connections and waits for all goroutines of the transport. It makes no call of the Receiver
	// afterwards.
	Close() error
}

// Receiver handles what a Transport receives. Host implements it. Its methods may be called from any goroutine. Only
// ReceiveSnapshot and Expelled block for long.
type Receiver interface {
	// ReceiveMessage handles a raft message from an authenticated node. The receiver owns m, and drops it if the group's
	// queue is full or there is no such group.
	ReceiveMessage(group GroupID, from NodeID, m *raftpb.Message)

	// ReceivePayload handles an application message for a group. The receiver owns the payload.
	ReceivePayload(group GroupID, from NodeID, payload []byte)

	// ReceiveSnapshot stores the snapshot that r returns, verifies it, and passes it to raft. The transport sends an error
	// back to the sender, for its SnapshotSent. ReceiveSnapshot reads r to its end, so r needs a deadline for progress.
	ReceiveSnapshot(group GroupID, from NodeID, m *raftpb.Message, r io.Reader) error

	// SnapshotSent handles the result of SendSnapshot: nil if the other node confirmed that it has the snapshot.
	SnapshotSent(group GroupID, to NodeID, index uint64, err error)

	// Unreachable is called when a raft message of the group to that node was dropped.
	Unreachable(group GroupID, to NodeID)

	// PeerLost is called when an established connection to or from that node broke: the other side closed or reset it, or
	// refused a new one. Silence does not count. PeerLost usually means that the node's process ended, and lets followers
	// search for a new leader at once. So it must be called immediately, once for each connection.
	PeerLost(node NodeID)

	// Admit accepts or rejects a connection from a node with the given directory ID. It is the last step of the handshake,
	// before any message, and may wait for the disk. The transport sends an error back to the node, which stops if the error
	// wraps ErrOtherDirectory; see Expelled.
	Admit(from NodeID, directoryID uint64) error

	// Removed reports whether a node was removed from a group. It is called before an unknown node is rejected.
	Removed(node NodeID) bool

	// Expelled is called when a peer has permanently rejected this node, because its data directory changed (ErrOtherDirectory)
	// or because it was removed (ErrRemoved). It may call Transport.Request, to check that the peer belongs to this cluster.
	Expelled(by NodeID, reason error)

	// ServeRequest responds to a one-off request, which [Transport.Request] sends. The sender need not be a peer. The response has at most
	// 64 KiB.
	ServeRequest(group GroupID, from Requester, question []byte) (answer []byte, err error)
}

// Requester describes the sender of a one-off request. The IDs are the sender's own claims.
type Requester struct {
	Node      NodeID
	Directory uint64
	// Verify returns an error unless the sender's certificate names the given node, or is valid for the host of one of the
	// addresses. It is nil if the connection has no certificates.
	Verify func(name string, addresses []string) error
}

// verify calls Verify, and accepts a sender whose connection has no certificates.
func (a Requester) verify(name string, addresses []string) error {
	if a.Verify == nil {
		return nil
	}
	return a.Verify(name, addresses)
}

// NewTransport starts the transport of a host. It may call r before it returns.
type NewTransport func(self Identity, r Receiver) (Transport, error)
