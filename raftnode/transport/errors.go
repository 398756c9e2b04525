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

// Refusal is the code with which a node rejects a connection. The codes are part of the wire protocol, and are append-only.
type Refusal uint64

// The reasons for rejecting a connection.
const (
	RefusedVersion     Refusal = 1 // the nodes speak different protocol versions
	RefusedCluster     Refusal = 2 // the nodes belong to different clusters
	RefusedNode        Refusal = 3 // the address belongs to another node
	RefusedUnknown     Refusal = 4 // the dialing node is not among the peers
	RefusedCertificate Refusal = 5 // the certificate does not belong to the node
	RefusedBusy        Refusal = 6 // too many snapshots at a time
	RefusedMessage     Refusal = 7 // a message violated the protocol
	RefusedFailed      Refusal = 8 // the receiver failed or panicked
	RefusedDirectory   Refusal = 9 // the dialing node's directory ID differs from the recorded ID, or the node was removed
)

// removedPrefix starts the text with which a removed node is rejected. The code is RefusedDirectory.
const removedPrefix = "removed from the cluster: node "

// RefusedError means that the peer deliberately rejected or closed a connection.
type RefusedError struct {
	Peer    raftnode.NodeID // the node that rejected the connection
	Refusal Refusal         // the reason code
	Text    string          // the peer's error message
}

// Error names the rejecting node and its reason.
func (e *RefusedError) Error() string {
	return fmt.Sprintf("transport: rejected by node %v: %s", e.Peer, e.Text)
}

// Unwrap returns ErrBusy if the peer rejected the connection because of too many snapshots.
func (e *RefusedError) Unwrap() error {
	if e.Refusal == RefusedBusy {
		return ErrBusy
	}
	return nil
}

// rejectionf returns an error with a rejection code, which the peer receives as a RefusedError.
func rejectionf(why Refusal, format string, args ...any) error {
	return drpcerr.WithCode(fmt.Errorf(format, args...), uint64(why))
}

// asRejection converts an error with a rejection code to a RefusedError. It returns nil for any other error.
func asRejection(peer raftnode.NodeID, err error) *RefusedError {
	code := drpcerr.Code(err)
	if err == nil || code == 0 {
		return nil
	}
	return &RefusedError{Peer: peer, Refusal: Refusal(code), Text: err.Error()}
}
