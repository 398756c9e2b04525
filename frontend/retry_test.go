package frontend

import (
	"context"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/bubble"
)

func TestRetryRepeatsTransientErrorsAndReturnsLastError(t *testing.T) {
	noLeader, denied := Errorf(api.Code_NO_LEADER, "no leader"), Errorf(api.Code_PERMISSION_DENIED, "denied")
	unknown := &api.Error{Code: api.Code_UNKNOWN_OUTCOME}
	slowDown := &api.Error{Code: api.Code_OVERLOADED, Definite: true, RetryAfterMs: 60_000}
	for _, c := range []struct {
		name     string
		errors   []*api.Error // the error of each attempt; the last error repeats
		timeout  time.Duration
		want     api.Code
		definite bool
		attempts int
	}{
		{"success after a transient error", []*api.Error{noLeader, nil}, time.Hour, api.Code_OK, false, 2},
		{"final error", []*api.Error{denied}, time.Hour, api.Code_PERMISSION_DENIED, true, 1},
		{"an unknown outcome stays unknown", []*api.Error{unknown, noLeader, denied}, time.Hour, api.Code_PERMISSION_DENIED, false, 3},
		{"the policy gives up", []*api.Error{slowDown}, time.Hour, api.Code_OVERLOADED, true, int(RetryTimeout / maxRetryDelay)},
		{"the context ends", []*api.Error{noLeader}, minRetryDelay * 3 / 2, api.Code_NO_LEADER, true, 2},
	} {
		bubble.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			attempts := 0
			policy := RetryPolicy{Retry: func(e *api.Error, elapsed time.Duration) bool { return IsTransient(e) && elapsed < RetryTimeout }}
			e := retry(ctx, policy, func() *api.Error {
				attempts++
				return c.errors[min(attempts, len(c.errors))-1]
			})
			if e.GetCode() != c.want || e.GetDefinite() != c.definite {
				t.Errorf("%s: retry returned %v (definite: %v), want %v (definite: %v)",
					c.name, e.GetCode(), e.GetDefinite(), c.want, c.definite)
			}
			if attempts != c.attempts {
				t.Errorf("%s: retry made %d attempts, want %d", c.name, attempts, c.attempts)
			}
		})
	}
}
