package frontend

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/internal/sleep"
)

const (
	// RetryTimeout is how long [Do] and [DoIdempotent] retry a request, for example while the cell elects a leader.
	RetryTimeout = 5 * time.Second

	minRetryDelay = 20 * time.Millisecond
	maxRetryDelay = 500 * time.Millisecond
)

// RetryPolicy decides whether [DoWith] sends a failed request again.
type RetryPolicy struct {
	// Retry reports whether to retry after an error. elapsed is the time from the first attempt to the next attempt.
	Retry func(e *api.Error, elapsed time.Duration) bool
	// OnWait is called before each wait. It may be nil.
	OnWait func()
}

// Do sends a request and returns its response, of type A. It retries for [RetryTimeout] after transient errors that had no
// effect. After an error that is not definite, the outcome is unknown.
func Do[A any](ctx context.Context, c Client, request proto.Message) (A, *api.Error) {
	return DoWith[A](ctx, c, request, RetryPolicy{Retry: func(e *api.Error, elapsed time.Duration) bool {
		return IsTransient(e) && e.GetDefinite() && elapsed < RetryTimeout
	}})
}

// DoIdempotent is [Do] for a request that may be sent twice: a read, or a write with a nonce or a sequence. It also retries
// while the outcome is unknown.
func DoIdempotent[A any](ctx context.Context, c Client, request proto.Message) (A, *api.Error) {
	return DoWith[A](ctx, c, request, RetryPolicy{Retry: func(e *api.Error, elapsed time.Duration) bool {
		return IsTransient(e) && elapsed < RetryTimeout
	}})
}

// DoWith sends a request, retries it by a policy, and returns its response, of type A. The error is not definite if any
// attempt may have taken effect.
func DoWith[A any](ctx context.Context, c Client, request proto.Message, policy RetryPolicy) (A, *api.Error) {
	if c.Cell != "" {
		m := request.ProtoReflect()
		m.Set(m.Descriptor().Fields().ByName("cell"), protoreflect.ValueOfString(c.Cell))
	}
	conn, _ := c.Who.Conn.(*clientport.Conn)
	began := time.Now()
	var response A
	e := retry(ctx, policy, func() *api.Error {
		if conn != nil {
			conn.NoteWait(began) // the retries are a stall, too
		}
		r, e := c.Local.Do(ctx, c.Who, request)
		if e == nil {
			response = r.(A)
		}
		return e
	})
	return response, e
}

// retry calls attempt until it succeeds, the policy gives up, or ctx ends.
func retry(ctx context.Context, policy RetryPolicy, attempt func() *api.Error) *api.Error {
	mayHaveApplied := false
	for began := time.Now(); ; {
		e := attempt()
		if e == nil {
			return nil
		}
		if delay := RetryDelay(e); policy.Retry(e, time.Since(began)+delay) {
			if policy.OnWait != nil {
				policy.OnWait()
			}
			if sleep.For(ctx, delay) {
				mayHaveApplied = mayHaveApplied || !e.GetDefinite()
				continue
			}
		}
		if mayHaveApplied && e.GetDefinite() {
			e = proto.CloneOf(e)
			e.Definite = false
		}
		return e
	}
}

// IsTransient reports whether the same request may succeed a moment later.
func IsTransient(e *api.Error) bool {
	switch e.GetCode() {
	case api.Code_NO_LEADER, api.Code_UNKNOWN_OUTCOME, api.Code_OVERLOADED:
		return true
	}
	return false
}

// RetryDelay returns how long to wait before retrying after an error.
func RetryDelay(e *api.Error) time.Duration {
	return min(max(time.Duration(e.GetRetryAfterMs())*time.Millisecond, minRetryDelay), maxRetryDelay)
}
