package e2e

import (
	"context"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/testenv"
)

// The interval between two polls grows, because many polls start a process.
const (
	minPollInterval = 5 * time.Millisecond
	maxPollInterval = 200 * time.Millisecond
)

// pollUntil calls done until it returns true. It returns false when the context ends, or after testenv.Timeout.
func pollUntil(ctx context.Context, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, testenv.Timeout)
	defer cancel()
	for interval := minPollInterval; !done(); interval = min(2*interval, maxPollInterval) {
		if !sleepContext(ctx, interval) {
			return false
		}
	}
	return true
}

// waitFor polls until done returns true, and fails the test on a timeout.
func waitFor(t *testing.T, what string, done func() bool) {
	t.Helper()
	if !pollUntil(t.Context(), done) {
		t.Fatalf("timed out waiting for %s", what)
	}
}

// waitForSuccess polls until check returns nil, and fails the test with the last error on a timeout.
func waitForSuccess(t *testing.T, what string, check func() error) {
	t.Helper()
	var err error
	if !pollUntil(t.Context(), func() bool {
		err = check()
		return err == nil
	}) {
		t.Fatalf("timed out waiting for %s: %v", what, err)
	}
}

// mustReceive returns the next value from a channel. The test fails after testenv.Timeout.
func mustReceive[T any](t *testing.T, what string, values <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-values:
	case <-time.After(testenv.Timeout):
		t.Fatalf("timed out waiting for %s", what)
	}
	return value
}

// sleepContext sleeps for d. It returns false if the context ends first.
func sleepContext(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
