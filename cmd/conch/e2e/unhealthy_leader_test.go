package e2e

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// TestElectionLeftLeaderlessByFailedHealthCheckIsReported compares a planned stop with a failed health check, after which the service
// has no primary.
func TestElectionLeftLeaderlessByFailedHealthCheckIsReported(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	ctx, client := timeoutContext(t, 2*time.Minute), dialCluster(t, c)
	session, err := client.NewSession(ctx, sdk.WithTTL(time.Minute))
	must(t, err)
	var sick atomic.Bool
	check := sdk.WithHealthCheck(sdk.HealthCheck{Interval: 10 * time.Millisecond, Check: func(context.Context) error {
		if sick.Load() {
			return errors.New("the database is down")
		}
		return nil
	}})
	output := func(args ...string) string {
		t.Helper()
		got := runConch(ctx, "", nil, append(args, endpointsFlag(c))...)
		must(t, got.err())
		return got.out + got.errors
	}

	planned, err := session.Campaign(ctx, "planned", nil, check)
	must(t, err)
	must(t, planned.Resign(ctx))
	failed, err := session.Campaign(ctx, "orders-db", nil, check)
	must(t, err)
	sick.Store(true)
	<-failed.Done()
	if err := failed.Resign(ctx); !errors.Is(err, sdk.ErrUnhealthy) {
		t.Fatalf("Resign after a failed health check returned error %v, want ErrUnhealthy", err)
	}
	const warning = "election orders-db has no leader: its last leader failed its health check"
	waitFor(t, "conch status to warn about orders-db", func() bool { return strings.Contains(output("status"), warning) })
	if status := output("status"); strings.Contains(status, "planned") {
		t.Errorf("conch status mentions the election \"planned\", want no warning after a voluntary resignation:\n%s", status)
	}
	for name, want := range map[string]bool{"planned": false, "orders-db": true} {
		history := output("elections", "history", name)
		if !strings.Contains(history, "released") || strings.Contains(history, "after a failed health check") != want {
			t.Errorf("the history of %s is:\n%s\nwant \"released\" and %s of a failed health check",
				name, history, choose(want, "a mention", "no mention"))
		}
	}

	next, err := session.Campaign(ctx, "orders-db", nil)
	must(t, err)
	if before := next.Predecessor(); !before.Unhealthy || before.Ended != sdk.ReasonReleased {
		t.Errorf("the previous leader has Unhealthy = %t and Ended = %q, want true and %q",
			before.Unhealthy, before.Ended, sdk.ReasonReleased)
	}
	waitFor(t, "the end of the warning", func() bool { return !strings.Contains(output("status"), warning) })
}
