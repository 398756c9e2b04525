package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestLockIsGrantedSoonAfterLeaderIsKilled measures the time from the kill of the leader to the next grant, in turn for a connected
// client and for a client that has to connect first.
func TestLockIsGrantedSoonAfterLeaderIsKilled(t *testing.T) {
	tier.Require(t, tier.Failover, "kills ten leaders")
	testenv.RequireIdle(t, "it measures failovers")
	requireShell(t)
	const kills, maxMedian = 10, 600 * time.Millisecond
	c := startThreeNodes(t)
	client := dialCluster(t, c)
	session, err := client.NewSession(timeoutContext(t, 10*time.Second), sdk.WithTTL(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	var known, fresh []time.Duration
	for i := range kills {
		ctx := timeoutContext(t, time.Minute)
		if err := c.Healthy(ctx); err != nil {
			t.Fatal(err)
		}
		lock, err := session.Lock(ctx, fmt.Sprintf("before/%d", i))
		if err != nil {
			t.Fatal(err)
		}
		if err := lock.Unlock(ctx); err != nil {
			t.Fatal(err)
		}
		term := highestTerm(t, c)
		leader, err := c.Leader(ctx)
		if err != nil {
			t.Fatal(err)
		}

		killed := time.Now()
		if err := leader.Kill(); err != nil {
			t.Fatal(err)
		}
		if i%2 == 0 {
			if _, err := session.Lock(ctx, fmt.Sprintf("known/%d", i)); err != nil {
				t.Fatal(err)
			}
			known = append(known, time.Since(killed))
		} else {
			o := runConch(ctx, t.TempDir(), nil, "lock", fmt.Sprintf("fresh/%d", i), endpointsFlag(c), "--", "true")
			if o.code != 0 {
				t.Fatalf("after the leader was killed, conch lock exited with code %d, want 0: %s", o.code, o.errors)
			}
			fresh = append(fresh, time.Since(killed))
		}
		next, err := c.Leader(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if now := highestTerm(t, c); next == leader || now <= term {
			t.Errorf("after kill %d, %s leads in term %d, want another node than %s and a term above %d",
				i, next.Name, now, leader.Name, term)
		}

		if err := leader.Start(); err != nil {
			t.Fatal(err)
		}
		if err := leader.Ready(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if err := session.Err(); err != nil {
		t.Errorf("the session ended with %v, want it to survive the failovers", err)
	}
	all := slices.Concat(known, fresh)
	t.Logf("from SIGKILL of the leader to the next grant: median %v of %d", medianDuration(all), kills)
	t.Logf("  by a client that was there: %v", roundDurations(known))
	t.Logf("  by a conch lock that was started then, to its end: %v", roundDurations(fresh))
	if slowest := slices.Max(all); slowest > 5*time.Second {
		t.Errorf("the slowest failover took %v, want at most the default timeout of 5 s", slowest)
	}
	if got := medianDuration(all); got > maxMedian {
		t.Errorf("the median failover time is %v, want at most %v", got, maxMedian)
	}
}

func highestTerm(t *testing.T, c *cluster.Cluster) (term uint64) {
	t.Helper()
	s, err := c.Status(timeoutContext(t, 10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range s.Nodes {
		term = max(term, n.Term)
	}
	return term
}

// medianDuration returns the median. For an even count, the median is the mean of the two middle values.
func medianDuration(all []time.Duration) time.Duration {
	s := slices.Sorted(slices.Values(all))
	return ((s[len(s)/2] + s[(len(s)-1)/2]) / 2).Round(time.Millisecond)
}

func roundDurations(all []time.Duration) []time.Duration {
	var out []time.Duration
	for _, d := range slices.Sorted(slices.Values(all)) {
		out = append(out, d.Round(time.Millisecond))
	}
	return out
}

// TestCommandsReportLostQuorumWithinTimeout checks that long-running commands report within --timeout that the cell has no leader,
// and say what still works without one.
func TestCommandsReportLostQuorumWithinTimeout(t *testing.T) {
	tier.Require(t, tier.Failover, "waits for timeouts")
	testenv.RequireSpareCPU(t, "the last node must respond within a timeout of 3 s")
	c := startThreeNodes(t)
	must(t, c.Nodes()[0].Kill())
	must(t, c.Nodes()[1].Kill())
	for _, x := range []struct {
		args []string
		says string
	}{
		{[]string{"hash"}, "cannot reach the leader"},
		{[]string{"snapshot", "save", filepath.Join(t.TempDir(), "backup")}, "use --stale"},
	} {
		o := runConch(timeoutContext(t, 10*time.Second), "", nil, append(x.args, endpointsFlag(c), "--timeout=3s")...)
		if o.code != 69 || !strings.Contains(o.errors, x.says) {
			t.Errorf("without a quorum, conch %q exited with code %d and printed %q, want 69 and a message with %q",
				x.args, o.code, o.errors, x.says)
		}
	}
}
