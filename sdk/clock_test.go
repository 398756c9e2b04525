package sdk

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"
)

// The default clock of macOS and Windows starts at 0, and stays there in virtual time until all goroutines wait.
func TestWaitingClientIsIdleWhateverTheOriginOfItsClock(t *testing.T) {
	const maxReadings = 10_000
	for _, origin := range []time.Duration{time.Hour, 0, -time.Hour} {
		t.Run(origin.String(), func(t *testing.T) {
			var readings atomic.Int64
			withClock := func(c *Config) {
				start := time.Now()
				c.Now = func() time.Duration {
					step := time.Duration(readings.Add(1) / maxReadings) // ends a busy loop, which would stop virtual time
					return origin + time.Since(start) + step
				}
			}
			withFakeCell(t, withClock, func(t *testing.T, _ *fakeCell, c *Client) {
				held := mustLock(t, mustOpenSession(t, c), "job")
				ctx := timeoutContext(t, 15*time.Second)
				if _, err := mustOpenSession(t, c).Lock(ctx, "job"); !errors.Is(err, ctx.Err()) || err == nil {
					t.Errorf("the second Lock returned the error %v, want it to wait until its timeout", err)
				}
				if err := held.Err(); err != nil {
					t.Errorf("the lock ended with %v, want it held", err)
				}
				if n := readings.Load(); n >= maxReadings {
					t.Errorf("the client read its clock %d times, want fewer than %d", n, maxReadings)
				}
			})
		})
	}
}
