package load

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// The bare quorum commit has neither a lock queue nor observers. But a lock handover and a leader change each need at
// least one commit. The functions in this file time commits under the conditions of those workloads, and report the times
// in the workloads' rows.

// Queued times back-to-back commits of one client, as the baseline for handovers with the given numbers of waiters. One
// commit lies between a release and the next grant.
func Queued(ctx context.Context, t Timing, cluster system.Cluster, client system.Client, waiters ...int) ([]table.Sample, error) {
	w, err := runSteadyLoad(ctx, t, cluster, 1, func(ctx context.Context, _ int, t *clientStats) error {
		took, err := timeCommit(ctx, client)
		if err == nil {
			t.recordLatency(took)
			t.countOperation()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	var samples []table.Sample
	for _, n := range waiters {
		samples = append(samples,
			table.Sample{Row: handOverRow(n, handOverMedian, "ms", table.Less), Value: w.latencyQuantile(0.5)},
			table.Sample{Row: handOverRow(n, handOverP99, "ms", table.Less), Value: w.latencyQuantile(0.99)})
	}
	return samples, nil
}

// Rested times commits of one client at the pace of the leader changes in [Observers], as the baseline for the given
// number of observers. The pace matters because a commit takes longer after the machine was idle.
func Rested(ctx context.Context, t Timing, client system.Client, observers int) ([]table.Sample, error) {
	ctx, cancel := context.WithTimeout(ctx, t.Warmup+t.Length+drainTimeout)
	defer cancel()
	var times []time.Duration
	for begin := time.Now(); len(times) < 3 || time.Since(begin) < t.Length; {
		if err := sleepOrFail(ctx, leaderChangePause, nil); err != nil {
			return nil, err
		}
		took, err := timeCommit(ctx, client)
		if err != nil {
			return nil, err
		}
		times = append(times, took)
	}
	slices.Sort(times)
	return []table.Sample{
		{Row: observersRow(observers, observersLast), Value: table.Quantile(times, 0.5)},
		{Row: observersRow(observers, observersP99), Value: table.Quantile(times, 0.99)},
	}, nil
}

// timeCommit times one commit, which is what Lock does in a client of the bare quorum commit.
func timeCommit(ctx context.Context, client system.Client) (time.Duration, error) {
	begin := time.Now()
	if _, err := client.Lock(ctx, "commit"); err != nil {
		return 0, fmt.Errorf("commit: %w", err)
	}
	return time.Since(begin), nil
}
