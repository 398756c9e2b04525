package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

const (
	affinityNames = 1000
	// foreignLockEvery is how often a client uses a lock that another client usually holds: once in this many uses.
	foreignLockEvery = 100
	// idleLockTime is how long a lock is idle before another client acquires the lock.
	idleLockTime = 2 * time.Millisecond
)

// acquireCached acquires a lock that the client will probably need again. The lock is cached if the system supports
// caching.
func acquireCached(ctx context.Context, c system.Client, name string) (func(context.Context) error, error) {
	if k, ok := c.(system.Keeper); ok {
		return k.Keep(ctx, name)
	}
	return c.Lock(ctx, name)
}

// Affinity measures clients that use 1,000 locks, where each client mostly uses its own share of the locks. A single
// client uses one uncontended lock. Affinity fails with [ErrHolders] if a lock has two holders.
func Affinity(ctx context.Context, t Timing, cluster system.Cluster, clients []system.Client) ([]table.Sample, error) {
	n, work := len(clients), "the same lock again, 1 client"
	names := []string{"usual"}
	if n > 1 {
		work, names = fmt.Sprintf("%s locks, 99 %% by their usual client, %s",
			table.Whole(affinityNames), formatCount(n, "client")), make([]string, affinityNames)
		for i := range names {
			names[i] = fmt.Sprint("usual-", i)
		}
	}
	holders := make([]atomic.Int32, len(names))
	w, err := runSteadyLoad(ctx, t, cluster, n, func(ctx context.Context, i int, t *clientStats) error {
		owner := i
		if n > 1 && rand.IntN(foreignLockEvery) == 0 {
			owner = (i + 1 + rand.IntN(n-1)) % n
		}
		lock, begin := owner+n*rand.IntN(len(names)/n), time.Now()
		unlock, err := acquireCached(ctx, clients[i], names[lock])
		if err != nil {
			return err
		}
		if owner == i {
			t.recordLatency(time.Since(begin))
		} else {
			t.recordOtherLatency(time.Since(begin))
		}
		if held := holders[lock].Add(1); held != 1 {
			return fmt.Errorf("%w: %d at a time", ErrHolders, held)
		}
		holders[lock].Add(-1)
		t.countOperation()
		return unlock(ctx)
	})
	if err != nil {
		return nil, err
	}
	samples := []table.Sample{
		{Row: affinityRow(work, "acquire+release", "cycles/s", table.More), Value: w.operationsPerSecond()},
		{Row: affinityRow(work, "acquire by the usual client, median", "µs", table.Less), Value: 1000 * w.latencyQuantile(0.5)},
	}
	if len(w.otherLatencies) > 0 {
		samples = append(samples, latencySamples(work, "acquire by another client", w.otherLatencies)...)
	}
	return samples, nil
}

// Resting measures how long the second of two clients takes to acquire a lock that the first client used twice and then
// left idle. The second client alternates with a lock that no other client has used, so that a pause of the machine or the
// disk affects both figures.
func Resting(ctx context.Context, t Timing, cluster system.Cluster, clients []system.Client) ([]table.Sample, error) {
	w, err := runSteadyLoad(ctx, t, cluster, 1, func(ctx context.Context, _ int, t *clientStats) error {
		for range 2 {
			unlock, err := acquireCached(ctx, clients[0], "resting")
			if err == nil {
				err = unlock(ctx)
			}
			if err != nil {
				return err
			}
		}
		// The order does not matter.
		for name, took := range map[string]func(time.Duration){"resting": t.recordLatency, "unused": t.recordOtherLatency} {
			time.Sleep(idleLockTime)
			begin := time.Now()
			unlock, err := clients[1].Lock(ctx, name)
			if err != nil {
				return err
			}
			took(time.Since(begin))
			if err := unlock(ctx); err != nil {
				return err
			}
		}
		t.countOperation()
		return nil
	})
	if err != nil {
		return nil, err
	}
	const work = "a lock that rests with its usual client"
	return append(latencySamples(work, "acquire by another client", w.latencies),
		latencySamples(work, "acquire of an unused lock", w.otherLatencies)...), nil
}

// latencySamples returns the median, the 99th percentile and the maximum of sorted latencies.
func latencySamples(work, measure string, sorted []time.Duration) []table.Sample {
	return []table.Sample{
		{Row: affinityRow(work, measure+", median", "ms", table.Less), Value: table.Quantile(sorted, 0.5)},
		{Row: affinityRow(work, measure+", 99 %", "ms", table.Less), Value: table.Quantile(sorted, 0.99)},
		{Row: affinityRow(work, measure+", longest", "ms", table.Less), Value: table.Quantile(sorted, 1)},
	}
}

func affinityRow(work, measure, unit string, better table.Better) table.Row {
	return table.Row{Kind: "affinity", Work: work, Measure: measure, Unit: unit, Better: better}
}
