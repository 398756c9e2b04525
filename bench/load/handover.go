package load

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// ErrHolders reports that several clients held a lock at the same time. This error invalidates all measurements of the
// system.
var ErrHolders = errors.New("several clients hold one lock")

// HandOver has all clients acquire and release the same lock, so that one client holds the lock while the others wait.
// HandOver measures the time from the call of release until the next holder has the lock. The workload fails with
// [ErrHolders] if the lock has two holders.
func HandOver(ctx context.Context, t Timing, cluster system.Cluster, clients []system.Client) ([]table.Sample, error) {
	var holders atomic.Int32
	var released atomic.Int64 // the time of the last release since begin, or 0 before the first release
	begin := time.Now()
	w, err := runSteadyLoad(ctx, t, cluster, len(clients), func(ctx context.Context, i int, t *clientStats) error {
		unlock, err := clients[i].Lock(ctx, "contended")
		if err != nil {
			return err
		}
		known := time.Since(begin)
		if n := holders.Add(1); n != 1 {
			return fmt.Errorf("%w: %d at a time", ErrHolders, n)
		}
		if r := released.Load(); r != 0 {
			t.recordLatency(known - time.Duration(r))
			t.countOperation()
		}
		holders.Add(-1)
		released.Store(int64(time.Since(begin)))
		return unlock(ctx)
	})
	if err != nil {
		return nil, err
	}
	waiters := len(clients) - 1
	return []table.Sample{
		{Row: handOverRow(waiters, handOverMedian, "ms", table.Less), Value: w.latencyQuantile(0.5)},
		{Row: handOverRow(waiters, handOverP99, "ms", table.Less), Value: w.latencyQuantile(0.99)},
		{Row: handOverRow(waiters, "hand-overs", "1/s", table.More), Value: w.operationsPerSecond()},
		{Row: handOverRow(waiters, "CPU of all servers for 1,000 hand-overs", "s", table.Less), Value: w.cpuPerThousand(w.servers)},
	}, nil
}

// The names of the measures that the bare quorum commit also reports.
const (
	handOverMedian = "release called to next holder knowing, median"
	handOverP99    = "the same, 99 %"
)

func handOverRow(waiters int, measure, unit string, better table.Better) table.Row {
	return table.Row{Kind: "handover", Work: "one lock, " + formatCount(waiters, "waiter"), Measure: measure, Unit: unit, Better: better}
}
