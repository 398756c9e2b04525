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
	// strayEvery is in how many uses there is one of a lock that another client usually has.
	strayEvery = 100
	// restingFor is how long a lock is idle before another client takes it.
	restingFor = 2 * time.Millisecond
)

// keep takes a lock that the client will probably want again, in the way that its system has for that.
func keep(ctx context.Context, c system.Client, name string) (func(context.Context) error, error) {
	if k, ok := c.(system.Keeper); ok {
		return k.Keep(ctx, name)
	}
	return c.Lock(ctx, name)
}

// Affinity has clients use 1,000 locks, each mostly those of its own share. A single client has one lock, and no other one wants
// it. It fails with ErrHolders when a lock has two holders.
func Affinity(ctx context.Context, t Timing, cluster system.Cluster, clients []system.Client) ([]table.Sample, error) {
	n, work := len(clients), "the same lock again, 1 client"
	names := []string{"usual"}
	if n > 1 {
		work, names = fmt.Sprintf("%s locks, 99 %% by their usual client, %s", table.Whole(affinityNames), count(n, "client")), make([]string, affinityNames)
		for i := range names {
			names[i] = fmt.Sprint("usual-", i)
		}
	}
	holders := make([]atomic.Int32, len(names))
	w, err := steady(ctx, t, cluster, n, func(ctx context.Context, i int, t *tally) error {
		owner := i
		if n > 1 && rand.IntN(strayEvery) == 0 {
			owner = (i + 1 + rand.IntN(n-1)) % n
		}
		lock, begin := owner+n*rand.IntN(len(names)/n), time.Now()
		unlock, err := keep(ctx, clients[i], names[lock])
		if err != nil {
			return err
		}
		if owner == i {
			t.took(time.Since(begin))
		} else {
			t.tookOther(time.Since(begin))
		}
		if held := holders[lock].Add(1); held != 1 {
			return fmt.Errorf("%w: %d at a time", ErrHolders, held)
		}
		holders[lock].Add(-1)
		t.finished()
		return unlock(ctx)
	})
	if err != nil {
		return nil, err
	}
	samples := []table.Sample{
		{Row: affinityRow(work, "acquire+release", "cycles/s", table.More), Value: w.rate()},
		{Row: affinityRow(work, "acquire by the usual client, median", "µs", table.Less), Value: 1000 * w.quantile(0.5)},
	}
	if len(w.others) > 0 {
		samples = append(samples, spread(work, "acquire by another client", w.others)...)
	}
	return samples, nil
}

// Resting has the second of two clients take a lock that the first one has used twice and then left alone. In turn it takes one
// that no other client has used, so that a pause of the machine or the disk shows in both.
func Resting(ctx context.Context, t Timing, cluster system.Cluster, clients []system.Client) ([]table.Sample, error) {
	w, err := steady(ctx, t, cluster, 1, func(ctx context.Context, _ int, t *tally) error {
		for range 2 {
			unlock, err := keep(ctx, clients[0], "resting")
			if err == nil {
				err = unlock(ctx)
			}
			if err != nil {
				return err
			}
		}
		for name, took := range map[string]func(time.Duration){"resting": t.took, "unused": t.tookOther} { // in any order
			time.Sleep(restingFor)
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
		t.finished()
		return nil
	})
	if err != nil {
		return nil, err
	}
	const work = "a lock that rests with its usual client"
	return append(spread(work, "acquire by another client", w.times), spread(work, "acquire of an unused lock", w.others)...), nil
}

// spread is the median of sorted latencies, the 99th percentile, and the longest.
func spread(work, measure string, sorted []time.Duration) []table.Sample {
	return []table.Sample{
		{Row: affinityRow(work, measure+", median", "ms", table.Less), Value: table.Quantile(sorted, 0.5)},
		{Row: affinityRow(work, measure+", 99 %", "ms", table.Less), Value: table.Quantile(sorted, 0.99)},
		{Row: affinityRow(work, measure+", longest", "ms", table.Less), Value: table.Quantile(sorted, 1)},
	}
}

func affinityRow(work, measure, unit string, better table.Better) table.Row {
	return table.Row{Kind: "affinity", Work: work, Measure: measure, Unit: unit, Better: better}
}
