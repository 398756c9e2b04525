package load

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// MemoryItem is a kind of item whose memory [Memory] measures.
type MemoryItem string

// The kinds of item. A client is a session with its own connection.
const (
	HeldLock MemoryItem = "held lock"
	Key      MemoryItem = "key"
	Session  MemoryItem = "session"
	Client   MemoryItem = "client"
)

const (
	memoryWorkers    = 256       // how many clients create locks and keys
	memoryValueBytes = 256       // the size of a key's random value
	memoryTTL        = time.Hour // long enough for keep-alives not to count
)

// Memory creates n items in a cluster that has had no other load, and measures how the resident memory of the servers has
// grown after a tenth of the items and after all items. It also measures their CPU time.
func Memory(ctx context.Context, cluster system.Cluster, sys system.System, recipe int, item MemoryItem, n int) ([]table.Sample, error) {
	endpoints, err := system.LeaderFirst(ctx, cluster)
	if err != nil {
		return nil, err
	}
	var fleets []*system.Fleet
	defer func() {
		for _, f := range fleets {
			f.Close()
		}
	}()
	dial := func(clients int) error {
		f, err := sys.Dial(ctx, endpoints, recipe, clients, memoryTTL)
		if err == nil {
			fleets = append(fleets, f)
		}
		return err
	}
	create := func(from, to int) error { return dial(to - from) }
	if item == HeldLock || item == Key {
		if err := dial(min(n, memoryWorkers)); err != nil {
			return nil, err
		}
		create = func(from, to int) error { return createRecords(ctx, fleets[0].Clients, item, from, to) }
	}
	before, err := readUsage(cluster)
	if err != nil {
		return nil, err
	}
	var samples []table.Sample
	created := 0
	for _, total := range []int{max(1, n/10), max(2, n)} {
		if err := create(created, total); err != nil {
			return nil, err
		}
		created = total
		after, err := readUsage(cluster)
		if err != nil {
			return nil, err
		}
		row := table.Row{
			Kind:    "memory",
			Work:    formatCount(total, string(item)),
			Measure: "memory of each, on all servers",
			Unit:    "B",
			Better:  table.Less,
		}
		samples = append(samples, table.Sample{Row: row, Value: float64(after.serverMemory()-before.serverMemory()) / float64(total)})
		row.Measure, row.Unit = "CPU of all servers to create each", "µs"
		cpu := process.Total(after.servers).CPU - process.Total(before.servers).CPU
		samples = append(samples, table.Sample{Row: row, Value: float64(cpu.Microseconds()) / float64(total)})
	}
	return samples, nil
}

// createRecords has the clients acquire the locks, or write the keys, with the numbers in [from, to).
func createRecords(ctx context.Context, clients []system.Client, item MemoryItem, from, to int) error {
	create := func(ctx context.Context, client system.Client, name string) error {
		if item == HeldLock {
			_, err := client.Lock(ctx, name)
			return err
		}
		kv, ok := client.(system.KV)
		if !ok {
			return system.ErrNotOffered
		}
		value := make([]byte, memoryValueBytes)
		rand.Read(value)
		return kv.Put(ctx, name, value)
	}
	return system.Parallel(ctx, len(clients), len(clients), func(ctx context.Context, c int) error {
		for i := from + c; i < to; i += len(clients) {
			if err := create(ctx, clients[c], fmt.Sprintf("item-%08d", i)); err != nil {
				return err
			}
		}
		return nil
	})
}
