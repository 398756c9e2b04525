package load

import (
	"context"
	"fmt"
	"time"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

const valueBytes = 256

// KV has every client write, and then read, its own key.
func KV(ctx context.Context, t Timing, cluster system.Cluster, clients []system.Client) ([]table.Sample, error) {
	stores, err := clientsAs[system.KV](clients)
	if err != nil {
		return nil, err
	}
	value := make([]byte, valueBytes)
	for i := range value {
		value[i] = byte('a' + i%26)
	}
	key := func(i int) string { return fmt.Sprintf("key-%d", i) }
	writes, err := measureKVOperation(ctx, t, cluster, len(clients), "linearizable writes", func(ctx context.Context, i int) error {
		return stores[i].Put(ctx, key(i), value)
	})
	if err != nil {
		return nil, err
	}
	reads, err := measureKVOperation(ctx, t, cluster, len(clients), "linearizable reads", func(ctx context.Context, i int) error {
		read, err := stores[i].Get(ctx, key(i))
		if err == nil && len(read) != len(value) {
			err = fmt.Errorf("read %d bytes of %d", len(read), len(value))
		}
		return err
	})
	return append(reads, writes...), err
}

func measureKVOperation(
	ctx context.Context, t Timing, cluster system.Cluster, clients int, what string, do func(ctx context.Context, i int) error,
) ([]table.Sample, error) {
	w, err := runSteadyLoad(ctx, t, cluster, clients, func(ctx context.Context, i int, t *clientStats) error {
		begin := time.Now()
		if err := do(ctx, i); err != nil {
			return err
		}
		t.recordLatency(time.Since(begin))
		t.countOperation()
		return nil
	})
	if err != nil {
		return nil, err
	}
	row := func(measure, unit string, better table.Better) table.Row {
		return table.Row{
			Kind:    "kv",
			Work:    fmt.Sprintf("keys, %s, %d bytes", formatCount(clients, "client"), valueBytes),
			Measure: measure,
			Unit:    unit,
			Better:  better,
		}
	}
	return []table.Sample{
		{Row: row(what, "1/s", table.More), Value: w.operationsPerSecond()},
		{Row: row(what+", median", "ms", table.Less), Value: w.latencyQuantile(0.5)},
		{Row: row(what+", 99 %", "ms", table.Less), Value: w.latencyQuantile(0.99)},
		{Row: row(what+", CPU of all servers for 1,000", "s", table.Less), Value: w.cpuPerThousand(w.servers)},
	}, nil
}
