package sdk

import (
	"time"

	"github.com/conch-lock/conch/api"
)

// The interfaces in this file are all that the transport layer knows of the session layer; see core.

// connListener receives the events of the client's connections, and tells the transport layer how urgently a node is needed.
type connListener interface {
	// handleConnectedLocked is called when l has become the current connection, before pending calls are resent.
	handleConnectedLocked(l *conn, now time.Duration)
	// handleResentLocked is called when the pending calls are queued on the new connection.
	handleResentLocked()
	// handleDetachedLocked is called when a connection is no longer in use, even if another connection replaces it at once.
	handleDetachedLocked()
	// handleOutageLocked is called when the current connection has failed and has no replacement yet.
	handleOutageLocked(now time.Duration)
	// handleAuthFailure is called when reconnecting has failed for credentialRetryTimeout because of the credential.
	handleAuthFailure()

	// handleEventLocked is called for a message on the current connection l that is not the response to a request.
	handleEventLocked(l *conn, r *api.Response, now time.Duration)
	// handleResponseLocked is offered each response before callTable, and reports whether it has consumed the response.
	handleResponseLocked(r *api.Response, now time.Duration) bool
	// handleKeepAliveAckLocked is called for an acknowledgement on any connection. If the acknowledgement counts, it returns true
	// and the time at which the keep-alive was sent.
	handleKeepAliveAckLocked(l *conn, ack *api.KeepAlive, now time.Duration) (sentAt time.Duration, ok bool)

	// renewEarlyLocked queues a keep-alive on l for each session that was not renewed just now.
	renewEarlyLocked(l *conn, now time.Duration)

	// awaitsEventsLocked reports whether anything depends on events from the cell.
	awaitsEventsLocked() bool
	// needsFailoverLocked reports whether a keep-alive on l has been unacknowledged for too long,
	// and the client knows another endpoint.
	needsFailoverLocked(l *conn) bool
	// maxAttemptDelayLocked returns how long the sessions can wait for one connection attempt, or never if there is no session.
	maxAttemptDelayLocked(now time.Duration) time.Duration
	// hasSessionsLocked reports whether the client has a session.
	hasSessionsLocked() bool
}

// callOwner is the session on whose behalf a call is made.
type callOwner interface {
	// addCallLocked is called when the call becomes pending with the given request ID. It may replace the call's request.
	addCallLocked(id uint64, ca *call)
	// removeCallLocked is called when the call is no longer pending.
	removeCallLocked(ca *call)
	// maySendLocked reports whether the call may be sent on connection l now. If not, the owner sends the call later.
	maySendLocked(ca *call, l *conn) bool
	// prepareResendLocked is called before each of the owner's calls is resent on the new connection l.
	prepareResendLocked(l *conn)
	// handleRejectionLocked sees an error that concerns the session itself, and reports whether the owner retries the call.
	handleRejectionLocked(ca *call, err *Error) (retried bool)
}

// keepAliveSource builds a queued keep-alive when the connection is about to write it.
type keepAliveSource interface {
	// nextMessageLocked returns the keep-alive, or nil if none is needed any more.
	nextMessageLocked(now time.Duration) *api.KeepAlive
}
