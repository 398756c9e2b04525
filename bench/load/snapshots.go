package load

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

const (
	snapshotsToMeasure = 2                    // the measurement ends after this many snapshots
	snapshotsTimeout   = 3 * time.Minute      // the measurement ends after this time at the latest
	largeValueBytes    = 16 << 10             // the size of the values that make the log grow
	largeValueInterval = 4 * time.Millisecond // 4 MB a second, which leaves time between two snapshots
)

// Snapshots measures how snapshots affect acquire latency. The client writer writes values, which makes the servers take
// snapshots, while the client other acquires and releases a lock. Snapshots returns the sorted acquire latencies while the
// leader was writing a snapshot (during), and at all other times (beside).
func Snapshots(ctx context.Context, cluster system.Cluster, writer, other system.Client) (during, beside []time.Duration, err error) {
	snapshots, ok := cluster.(system.Snapshotter)
	kv, also := writer.(system.KV)
	if !ok || !also {
		return nil, nil, system.ErrNotOffered
	}
	leader, err := cluster.Leader(ctx)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, snapshotsTimeout)
	defer cancel()
	writing := make(chan error, 1)
	go func() { writing <- writeLargeValues(ctx, kv) }()
	defer func() {
		cancel()
		if wrong := <-writing; err == nil {
			err = wrong
		}
	}()
	was, err := snapshots.Snapshotting(leader)
	for seen := 0; seen < snapshotsToMeasure && err == nil; {
		begin := time.Now()
		unlock, wrong := other.Lock(ctx, "beside-snapshots")
		if wrong != nil {
			return nil, nil, fmt.Errorf("%d of %d snapshots seen: %w", seen, snapshotsToMeasure, wrong)
		}
		took := time.Since(begin)
		if err := unlock(ctx); err != nil {
			return nil, nil, err
		}
		var is bool
		is, err = snapshots.Snapshotting(leader)
		switch {
		case was && is:
			during = append(during, took)
		case !was && !is:
			beside = append(beside, took)
		case was:
			seen++
		}
		was = is
	}
	slices.Sort(during)
	slices.Sort(beside)
	return during, beside, err
}

// writeLargeValues writes large values until ctx ends.
func writeLargeValues(ctx context.Context, kv system.KV) error {
	value := make([]byte, largeValueBytes)
	for i := 0; ; i++ {
		if err := kv.Put(ctx, fmt.Sprintf("bulk/%d", i%100), value); err != nil && ctx.Err() == nil {
			return fmt.Errorf("write %d of %d bytes: %w", i, largeValueBytes, err)
		}
		if err := sleepOrFail(ctx, largeValueInterval, nil); err != nil {
			return nil
		}
	}
}

// snapshotRows converts the latencies that [Snapshots] returns to samples.
func snapshotRows(row func(measure, unit string, better table.Better) table.Row, during, beside []time.Duration) []table.Sample {
	var samples []table.Sample
	for _, one := range []struct {
		when  string
		times []time.Duration
	}{{"while a snapshot is taken", during}, {"between snapshots", beside}} {
		samples = append(samples,
			table.Sample{Row: row("acquire of another "+one.when+", median", "ms", table.Less), Value: table.Quantile(one.times, 0.5)},
			table.Sample{Row: row("acquire of another "+one.when+", 99 %", "ms", table.Less), Value: table.Quantile(one.times, 0.99)},
			table.Sample{Row: row("acquire of another "+one.when+", 99.9 %", "ms", table.Less), Value: table.Quantile(one.times, 0.999)})
	}
	return samples
}
