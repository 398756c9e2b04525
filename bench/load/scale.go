package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// scaleWorkers is the number of concurrent acquires while the cluster is filled.
const scaleWorkers = 512

// Scale has every client hold the given number of locks. Scale then measures the servers' memory per lock, the latency of
// another lock with and without a snapshot in progress, and the time that a killed follower needs to restart with all
// locks in its state.
func Scale(ctx context.Context, t Timing, cluster system.Cluster, clients []system.Client, locks int) ([]table.Sample, error) {
	empty, err := Cycles(ctx, t, cluster, clients[:1])
	if err != nil {
		return nil, err
	}
	before, err := readUsage(cluster)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	if err := acquireAndHold(ctx, clients, locks); err != nil {
		return nil, err
	}
	took := time.Since(began)
	after, err := readUsage(cluster)
	if err != nil {
		return nil, err
	}
	full, err := Cycles(ctx, t, cluster, clients[:1])
	if err != nil {
		return nil, err
	}
	during, beside, err := Snapshots(ctx, cluster, clients[0], clients[1])
	if err != nil {
		return nil, err
	}
	restart, err := restartFollower(ctx, cluster)
	if err != nil {
		return nil, err
	}
	row := func(measure, unit string, better table.Better) table.Row {
		return table.Row{
			Kind:    "scale",
			Work:    fmt.Sprintf("%s locks held by %s", table.Whole(locks), formatCount(len(clients), "session")),
			Measure: measure,
			Unit:    unit,
			Better:  better,
		}
	}
	samples := []table.Sample{
		{Row: row("taken", "1/s", table.More), Value: float64(locks) / took.Seconds()},
		{
			Row:   row("memory for a lock and server", "KB", table.Less),
			Value: float64(after.serverMemory()-before.serverMemory()) / 1000 / float64(locks) / float64(len(cluster.Servers())),
		},
		{Row: row("memory of all servers", "MB", table.Less), Value: toMegabytes(after.serverMemory())},
		{Row: row("acquire of another, median, before", "ms", table.Less), Value: valueOf(empty, "acquire, median")},
		{Row: row("acquire of another, median, then", "ms", table.Less), Value: valueOf(full, "acquire, median")},
	}
	samples = append(samples, snapshotRows(row, during, beside)...)
	return append(samples, table.Sample{
		Row: row("restart of a killed follower, to serving", "s", table.Less), Value: restart.Seconds(),
	}), nil
}

// acquireAndHold has each client acquire the given number of locks, and does not release the locks.
func acquireAndHold(ctx context.Context, clients []system.Client, locks int) error {
	return system.Parallel(ctx, locks, scaleWorkers, func(ctx context.Context, i int) error {
		if _, err := clients[i%len(clients)].Lock(ctx, fmt.Sprintf("held/%08d", i)); err != nil {
			return fmt.Errorf("lock %d: %w", i, err)
		}
		return nil
	})
}

// valueOf returns the value of the sample with the given measure.
func valueOf(samples []table.Sample, measure string) float64 {
	i := slices.IndexFunc(samples, func(s table.Sample) bool { return s.Row.Measure == measure })
	return samples[i].Value
}

// restartFollower kills and restarts a follower, and returns the time from the restart until the whole cluster serves
// again.
func restartFollower(ctx context.Context, cluster system.Cluster) (time.Duration, error) {
	leader, err := cluster.Leader(ctx)
	if err != nil {
		return 0, err
	}
	servers := cluster.Servers()
	if len(servers) < 2 {
		return 0, errors.New("there is no follower")
	}
	follower := (leader + 1) % len(servers)
	servers[follower].Kill()
	began := time.Now()
	if err := cluster.Restart(ctx, follower); err != nil {
		return 0, err
	}
	return time.Since(began), nil
}
