package healthcheck

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/testkit/bubble"
)

// TestConcurrentCallersShareOneCheckStartedAfterTheirCall checks that concurrent callers share a health check, but never a check
// that started before their call.
func TestConcurrentCallersShareOneCheckStartedAfterTheirCall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var checks []*health.Report
		m := NewMonitor(func(context.Context) *health.Report {
			time.Sleep(time.Second)
			checks = append(checks, &health.Report{})
			return checks[len(checks)-1]
		}, nil)
		var wg sync.WaitGroup
		wg.Go(func() { m.CheckNow(t.Context()) })
		time.Sleep(time.Millisecond)
		for range 10 {
			wg.Go(func() {
				if report := m.CheckNow(t.Context()); report == checks[0] {
					t.Error("a caller got the result of a check that started before its call, want that of a new check")
				}
			})
		}
		wg.Wait()
		if len(checks) != 2 {
			t.Errorf("11 calls of CheckNow ran %d health checks, want 2", len(checks))
		}
	})
}
