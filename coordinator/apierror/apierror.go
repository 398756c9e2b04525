// Package apierror builds the API errors with which a node rejects requests. Each error says whether the request may have taken
// effect, and when a retry makes sense.
package apierror

import (
	"errors"
	"fmt"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/raftnode"
)

// Minimum delays before a client should retry, in milliseconds.
const (
	RetryOverload = 100
	RetryElection = 100
	RetryDisk     = 500
)

// New returns an error for a request that had no effect.
func New(code api.Code, format string, args ...any) *api.Error {
	return &api.Error{Code: code, Message: fmt.Sprintf(format, args...), Definite: true}
}

// Invalid returns an INVALID_ARGUMENT error. The message should name the field, the value and what is allowed.
func Invalid(format string, args ...any) *api.Error {
	return New(api.Code_INVALID_ARGUMENT, format, args...)
}

// Because is like [Invalid], and adds a machine-readable cause.
func Because(cause api.Cause, format string, args ...any) *api.Error {
	e := Invalid(format, args...)
	e.Cause = cause
	return e
}

// Overloaded returns an OVERLOADED error, which tells the client to retry shortly.
func Overloaded(format string, args ...any) *api.Error {
	e := New(api.Code_OVERLOADED, format, args...)
	e.RetryAfterMs = RetryOverload
	return e
}

// Unauthenticated returns an UNAUTHENTICATED error for a missing or invalid credential.
func Unauthenticated(format string, args ...any) *api.Error {
	return New(api.Code_UNAUTHENTICATED, format, args...)
}

// Unavailable returns an UNAVAILABLE error, for a valid stream or request that the node cannot continue to serve.
func Unavailable(format string, args ...any) *api.Error {
	return New(api.Code_UNAVAILABLE, format, args...)
}

// Stopping returns the error for requests that arrive while the node shuts down.
func Stopping() *api.Error {
	return Unavailable("the node is stopping; the request was not applied: try another node")
}

// Internal returns an INTERNAL error for a bug in the server. The request may have taken effect.
func Internal(what any) *api.Error {
	return &api.Error{Code: api.Code_INTERNAL, Message: fmt.Sprintf("internal server error, see the node's log: %v", what)}
}

// FromError converts an error from package cell or raftnode into an API error for the client.
func FromError(err error) *api.Error {
	var prepared interface{ APIError() *api.Error }
	if errors.As(err, &prepared) {
		return prepared.APIError()
	}
	e := &api.Error{Message: err.Error(), Definite: true}
	switch {
	case errors.Is(err, cell.ErrUnknown):
		e.Code, e.Definite = api.Code_UNKNOWN_OUTCOME, false
	case errors.Is(err, cell.ErrNoLeader), errors.Is(err, raftnode.ErrReadTimeout), errors.Is(err, raftnode.ErrNotBootstrapped):
		e.Code, e.RetryAfterMs = api.Code_NO_LEADER, RetryElection
	case errors.Is(err, cell.ErrOverloaded), errors.Is(err, cell.ErrTxnThrottled), errors.Is(err, raftnode.ErrBusy):
		e.Code, e.RetryAfterMs = api.Code_OVERLOADED, RetryOverload
	case errors.Is(err, cell.ErrStopped), errors.Is(err, raftnode.ErrStopped), errors.Is(err, cell.ErrAbandoned):
		e.Code = api.Code_UNAVAILABLE
	default:
		e.Code, e.Definite = api.Code_INTERNAL, false
	}
	return e
}
