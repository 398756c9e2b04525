package load

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// MemoryItem is a kind of item whose memory [Memory] measures.
type MemoryItem string

// The kinds of item. Many held locks share a session. A client is a session with its own connection.
const (
	HeldLock    MemoryItem = "held lock"
	SessionLock MemoryItem = "one-lock session"   // as the Python, Node and Java clients hold a lock
	CommandLock MemoryItem = "lock-delay session" // as conch lock holds a lock, without the connection
	Key         MemoryItem = "key"
	Session     MemoryItem = "session"
	Client      MemoryItem = "client"
)

const (
	memoryWorkers    = 256                     // how many clients create locks and keys
	memoryValueBytes = 256                     // the size of a key's random value
	memoryTTL        = time.Hour               // long enough for keep-alives not to count
	commandLockDelay = 5500 * time.Millisecond // the default of conch lock
	// restartSettleTime lets a restarted server free its log and serve its reconnecting clients.
	restartSettleTime = 3 * time.Second
)

// Memory creates n items in a cluster that has had no other load, and measures how the resident memory of the servers has
// grown after a tenth of the items and after all items. It also measures their CPU time. With locks and keys, it then restarts the
// servers, and measures again.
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
	isRecord := item != Session && item != Client
	if isRecord {
		if err := dial(min(n, memoryWorkers)); err != nil {
			return nil, err
		}
		create = func(from, to int) error { return createRecords(ctx, fleets[0].Clients, item, from, to) }
	}
	before, err := readFootprint(ctx, cluster)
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
		after, err := readFootprint(ctx, cluster)
		if err != nil {
			return nil, err
		}
		grown, work := after.since(before), formatCount(total, string(item))
		samples = append(samples, grown.samples(work, "memory of each, on all servers", "B", float64(total))...)
		samples = append(samples,
			memorySample(work, "CPU of all servers to create each", "µs", float64(grown.cpu.Microseconds())/float64(total)))
	}
	if !isRecord {
		return samples, nil
	}
	took, after, err := restartEach(ctx, cluster)
	if err != nil {
		return nil, err
	}
	work := formatCount(created, string(item))
	samples = append(samples, after.since(before).samples(work, "memory of each after a restart", "B", float64(created))...)
	return append(samples, memorySample(work, "restart of one server", "ms", float64(took.Milliseconds()))), nil
}

// restartEach kills and restarts one server after the other. It returns the mean time until a server was ready, and the final footprint.
func restartEach(ctx context.Context, cluster system.Cluster) (mean time.Duration, after footprint, err error) {
	servers, start := cluster.Servers(), time.Now()
	for i, server := range servers {
		server.Kill()
		if err := cluster.Restart(ctx, i); err != nil {
			return 0, after, err
		}
	}
	mean = time.Since(start) / time.Duration(len(servers))
	select {
	case <-time.After(restartSettleTime):
	case <-ctx.Done():
		return 0, after, ctx.Err()
	}
	after, err = readFootprint(ctx, cluster)
	return mean, after, err
}

// createRecords has the clients acquire the locks, or write the keys, with the numbers in [from, to).
func createRecords(ctx context.Context, clients []system.Client, item MemoryItem, from, to int) error {
	create := func(ctx context.Context, client system.Client, name string) error {
		switch item {
		case HeldLock:
			_, err := client.Lock(ctx, name)
			return err
		case SessionLock:
			return lockInNewSession(ctx, client, name, 0)
		case CommandLock:
			return lockInNewSession(ctx, client, name, commandLockDelay)
		}
		kv, ok := client.(system.KV)
		if !ok {
			return system.ErrNotOffered
		}
		value := make([]byte, memoryValueBytes)
		rand.Read(value)
		return kv.Put(ctx, name, value)
	}
	return forEachItem(ctx, clients, from, to, create)
}

func lockInNewSession(ctx context.Context, client system.Client, name string, lockDelay time.Duration) error {
	locker, ok := client.(system.SessionLocker)
	if !ok {
		return system.ErrNotOffered
	}
	return locker.LockInNewSession(ctx, name, memoryTTL, lockDelay)
}

// forEachItem spreads the names with the numbers in [from, to) over the clients, which work concurrently.
func forEachItem(ctx context.Context, clients []system.Client, from, to int, do func(context.Context, system.Client, string) error) error {
	return system.Parallel(ctx, len(clients), len(clients), func(ctx context.Context, c int) error {
		for i := from + c; i < to; i += len(clients) {
			if err := do(ctx, clients[c], fmt.Sprintf("item-%08d", i)); err != nil {
				return err
			}
		}
		return nil
	})
}
