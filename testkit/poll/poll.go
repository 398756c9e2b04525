// Package poll waits for conditions in tests.
package poll

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// Timeout is how long a test waits for something that must happen. The value is long enough for a very busy machine.
const Timeout = 3 * time.Minute

// Until calls condition until it returns true or ctx ends. The error names what was awaited.
// The interval is a tenth of the time waited so far, between 1 ms and 200 ms.
func Until(ctx context.Context, what string, condition func() bool) error {
	for start := time.Now(); !condition(); {
		select {
		case <-time.After(min(max(time.Since(start)/10, time.Millisecond), 200*time.Millisecond)):
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w", what, context.Cause(ctx))
		}
	}
	return nil
}

// Eventually is like [Until], but fails the test after [Timeout].
func Eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Timeout) // t.Context has ended during cleanup
	defer cancel()
	if err := Until(ctx, what, condition); err != nil {
		t.Fatal(err)
	}
}
