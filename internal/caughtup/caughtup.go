// Package caughtup lets a frontend skip the ReadIndex rounds that an earlier step of the same client request has made unnecessary.
//
// A node has caught up for a request once it has completed a write or a linearizable read that began after the request arrived.
// The node's state then contains every write that was acknowledged before the request, so reading that state is linearizable.
// A keep-alive does not count as such a write, because an earlier keep-alive with a higher number also acknowledges it.
package caughtup

import "context"

type contextKey struct{}

// Mark returns a context whose unary reads use the node's state without a ReadIndex round. The context must not outlive the
// client's request, and must not be used to find out whether a write with an unknown outcome took effect.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, contextKey{}, true) }

// IsMarked reports whether ctx derives from a context that [Mark] returned.
func IsMarked(ctx context.Context) bool { return ctx.Value(contextKey{}) != nil }
