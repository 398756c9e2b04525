package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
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

// awaitOutput polls until a process has written a text to a file. The test fails at once if the process exits without doing so.
func awaitOutput(t *testing.T, file, text string, hasExited func() bool) {
	t.Helper()
	waitFor(t, fmt.Sprintf("%q in %s", text, file), func() bool { return hasExited() || strings.Contains(fileText(file), text) })
	if output := fileText(file); !strings.Contains(output, text) {
		t.Fatalf("the process has exited with the output %q, want %q in it", output, text)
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

// waitForNotReady waits until GET /readyz reports the given reason. The test fails if the node is ready.
func waitForNotReady(t *testing.T, n *cluster.Node, why string) {
	t.Helper()
	last := ""
	for ctx := timeoutContext(t, time.Minute); ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		r, err := http.Get("http://" + n.Endpoint + "/readyz")
		if err != nil {
			last = err.Error()
			continue
		}
		text, err := io.ReadAll(r.Body)
		_ = r.Body.Close()
		last = fmt.Sprintf("status %s with the body %q and read error %v", r.Status, text, err)
		if r.StatusCode == http.StatusOK {
			t.Fatalf("%s is ready, want /readyz to fail with %q", n.Name, why)
		}
		if strings.Contains(string(text), why) {
			return
		}
	}
	t.Fatalf("timed out waiting for /readyz of %s to fail with %q; the last response was %s", n.Name, why, last)
}
