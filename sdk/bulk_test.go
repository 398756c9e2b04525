package sdk

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

// TestBulkSessionRequestsAreConcurrent checks that NewSessions and CloseSessions send their requests concurrently, so that many sessions
// take only a few round trips.
func TestBulkSessionRequestsAreConcurrent(t *testing.T) {
	const n, answer = 2*maxBulkInFlight + 10, 100 * time.Millisecond
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		f.withLock(func() { f.nodes["n1:1"].responseDelay = answer })
		begin := time.Now()
		all, err := c.NewSessions(t.Context(), n, WithTTL(time.Minute))
		if err != nil || len(all) != n {
			t.Fatalf("NewSessions returned %d sessions and the error %v, want %d sessions and no error", len(all), err, n)
		}
		if took := time.Since(begin); took != 3*answer {
			t.Errorf("NewSessions took %v, want three round trips of %v", took, answer)
		}
		known := map[SessionID]bool{}
		for _, s := range all {
			known[s.ID()] = true
			if s.TTL() != time.Minute || s.State() != Healthy {
				t.Fatalf("session %v is %v with a TTL of %v, want healthy with a TTL of 1m", s.ID(), s.State(), s.TTL())
			}
		}
		begin = time.Now()
		if err := c.CloseSessions(t.Context(), all...); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(begin); took != 3*answer {
			t.Errorf("CloseSessions took %v, want three round trips of %v", took, answer)
		}
		f.withLock(func() {
			if len(known) != n || f.sessionCount() != 0 {
				t.Errorf("%d distinct sessions were opened and %d remain, want %d and 0", len(known), f.sessionCount(), n)
			}
		})
		if _, err := c.NewSessions(t.Context(), -1); !strings.Contains(fmt.Sprint(err), "must not be negative") {
			t.Errorf("NewSessions(-1) returned %v, want an error that says \"must not be negative\"", err)
		}
	})
}

// TestNewSessionsOpensAllOrNone checks that NewSessions leaves no session open if one request is rejected midway, or if the context ends.
func TestNewSessionsOpensAllOrNone(t *testing.T) {
	withFakeCell(t, func(c *Config) { c.MaxPending = 16 }, func(t *testing.T, f *fakeCell, c *Client) {
		full := &api.Error{Code: api.Code_LIMIT_REACHED, Message: "too many sessions", Definite: true}
		f.setHook("n1:1", faultOnNth(30, fault{refuse: full}, isOpen))
		_, err := c.NewSessions(t.Context(), 50)
		wantError(t, "NewSessions with a rejected request", err, ErrLimitReached)
		f.setHook("n1:1", faultOnNth(30, fault{delay: 5 * time.Second}, isOpen))
		_, err = c.NewSessions(timeoutContext(t, time.Second), 50)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("NewSessions with a late response returned %v, want context.DeadlineExceeded", err)
		}
		time.Sleep(10 * time.Second)
		f.withLock(func() {
			if len(f.nonces) != 49+50 || f.sessionCount() != 0 {
				t.Errorf("%d sessions were opened and %d remain, want 99 and 0", len(f.nonces), f.sessionCount())
			}
		})
	})
}
