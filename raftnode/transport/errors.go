package transport

import (
	"errors"
	"fmt"

	"github.com/conch-lock/conch/raftnode"
	"storj.io/drpc/drpcerr"
)

// Errors for a failed or incomplete send, to be tested with errors.Is.
var (
	// ErrClosed means that the transport was closed.
	ErrClosed = errors.New("transport: closed")
	// ErrUnknownPeer means that the destination is not a known peer.
	ErrUnknownPeer = errors.New("transport: unknown peer")
	// ErrBusy means that a snapshot of this group is already being sent to the peer, or that the peer has too many snapshot
	// transfers in progress.
	ErrBusy = errors.New("transport: too many concurrent snapshots")
	// ErrTooLarge means that the message is larger than Config.MaxMessageBytes.
	ErrTooLarge = errors.New("transport: message too large")
	// ErrAborted means that a snapshot was not transferred completely.
	ErrAborted = errors.New("transport: snapshot aborted")
)

// Rejection is the code with which a node rejects a connection. The codes are part of the wire protocol, and are append-only.
type Rejection uint64

// The reasons for rejecting a connection.
const (
	RejectedVersion     Rejection = 1 // the nodes speak different protocol versions
	RejectedCluster     Rejection = 2 // the nodes belong to different clusters
	RejectedNode        Rejection = 3 // the address belongs to another node
	RejectedUnknown     Rejection = 4 // the dialing node is not among the peers
	RejectedCertificate Rejection = 5 // the certificate does not belong to the node
	RejectedBusy        Rejection = 6 // too many snapshots at a time
	RejectedMessage     Rejection = 7 // a message violated the protocol
	RejectedFailed      Rejection = 8 // the receiver failed or panicked
	RejectedDirectory   Rejection = 9 // the dialing node's directory ID differs from the recorded ID, or the node was removed
)

// removedPrefix starts the text with which a removed node is rejected. The code is RejectedDirectory.
const removedPrefix = "removed from the cluster: node "

// RejectedError means that the peer deliberately rejected or closed a connection.
type RejectedError struct {
	Peer      raftnode.NodeID // the node that rejected the connection
	Rejection Rejection       // the reason code
	Text      string          // the peer's error message
}

// Error names the rejecting node and its reason.
func (e *RejectedError) Error() string {
	return fmt.Sprintf("transport: rejected by node %v: %s", e.Peer, e.Text)
}

// Unwrap returns ErrBusy if the peer rejected the connection because of too many snapshots.
func (e *RejectedError) Unwrap() error {
	if e.Rejection == RejectedBusy {
		return ErrBusy
	}
	return nil
}

// rejectionf returns an error with a rejection code, which the peer receives as a RejectedError.
func rejectionf(why Rejection, format string, args ...any) error {
	return drpcerr.WithCode(fmt.Errorf(format, args...), uint64(why))
}

// asRejection converts an error with a rejection code to a RejectedError. It returns nil for any other error.
func asRejection(peer raftnode.NodeID, err error) *RejectedError {
	code := drpcerr.Code(err)
	if err == nil || code == 0 {
		return nil
	}
	return &RejectedError{Peer: peer, Rejection: Rejection(code), Text: err.Error()}
}
