package load

import (
	"context"
	"fmt"
	"time"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// Cycles has every client repeatedly acquire and release its own lock.
func Cycles(ctx context.Context, t Timing, cluster system.Cluster, clients []system.Client) ([]table.Sample, error) {
	w, err := runSteadyLoad(ctx, t, cluster, len(clients), func(ctx context.Context, i int, t *clientStats) error {
		begin := time.Now()
		unlock, err := clients[i].Lock(ctx, fmt.Sprintf("own-%d", i))
		if err != nil {
			return err
		}
		t.recordLatency(time.Since(begin))
		if err := unlock(ctx); err != nil {
			return err
		}
		t.countOperation()
		return nil
	})
	if err != nil {
		return nil, err
	}
	return []table.Sample{
		{Row: CycleRow(len(clients), "acquire+release", "cycles/s", table.More), Value: w.operationsPerSecond()},
		{Row: CycleRow(len(clients), "acquire, median", "ms", table.Less), Value: w.latencyQuantile(0.5)},
		{Row: CycleRow(len(clients), "acquire, 99 %", "ms", table.Less), Value: w.latencyQuantile(0.99)},
		{Row: CycleRow(len(clients), "CPU of all servers for 1,000 cycles", "s", table.Less), Value: w.cpuPerThousand(w.servers)},
		{Row: CycleRow(len(clients), "CPU of the busiest server for 1,000 cycles", "s", table.Less), Value: w.cpuPerThousand(w.busiest)},
		{Row: CycleRow(len(clients), "CPU of all clients for 1,000 cycles", "s", table.Less), Value: w.cpuPerThousand(w.clients)},
		{Row: CycleRow(len(clients), "memory of all servers then", "MB", table.Less), Value: toMegabytes(w.servers.Memory)},
	}, nil
}

// asyncReleaseClient is a client that does not wait for its releases to be acknowledged.
type asyncReleaseClient struct{ system.Hurrier }

func (h asyncReleaseClient) Lock(ctx context.Context, name string) (func(context.Context) error, error) {
	return h.Hurry(ctx, name)
}

// Background is like [Cycles], but the clients do not wait for their releases.
func Background(ctx context.Context, t Timing, cluster system.Cluster, clients []system.Client) ([]table.Sample, error) {
	var all []system.Client
	for _, c := range clients {
		h, ok := c.(system.Hurrier)
		if !ok {
			return nil, system.ErrNotOffered
		}
		all = append(all, asyncReleaseClient{h})
	}
	samples, err := Cycles(ctx, t, cluster, all)
	for i := range samples {
		samples[i].Row.Kind, samples[i].Row.Work = "background",
			"own lock, released in the background, "+formatCount(len(clients), "client")
	}
	return samples, err
}

// CycleRow returns a table row of the [Cycles] workload.
func CycleRow(clients int, measure, unit string, better table.Better) table.Row {
	return table.Row{Kind: "cycles", Work: "own lock, " + formatCount(clients, "client"), Measure: measure, Unit: unit, Better: better}
}

func formatCount(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return table.Whole(n) + " " + noun + "s"
}

func toMegabytes(bytes int64) float64 { return float64(bytes) / 1e6 }
