package shards_test

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/shards"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
)

const largeCount = 1024

// largeGroup is a group of workers with default settings, on a cluster of real processes.
type largeGroup struct {
	b       *testing.B
	cluster *cluster.Cluster
	writes  atomic.Int64 // to the connections of all workers

	mu        sync.Mutex
	shares    map[*largeWorker]int
	starts    int
	lastStart time.Time
}

type largeWorker struct {
	stop    func()
	crashed atomic.Bool
}

// countingConn counts its writes. After its worker has crashed, it sends nothing more.
type countingConn struct {
	net.Conn
	group  *largeGroup
	worker *largeWorker
}

func (c countingConn) Write(p []byte) (int, error) {
	if c.worker.crashed.Load() {
		return 0, errors.New("crashed")
	}
	c.group.writes.Add(1)
	return c.Conn.Write(p)
}

func (g *largeGroup) join() *largeWorker {
	w := &largeWorker{}
	client, err := g.cluster.Dial(g.b.Context(), sdk.Config{Dial: func(ctx context.Context, endpoint string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", endpoint)
		return countingConn{conn, g, w}, err
	}})
	if err != nil {
		g.b.Fatal(err)
	}
	ctx, cancel := context.WithCancel(g.b.Context())
	var running sync.WaitGroup
	running.Go(func() {
		defer client.Close()
		_ = shards.Lead(ctx, client, group, largeCount, func(ctx context.Context, _ int, _ sdk.Token) error {
			g.record(w, 1)
			defer g.record(w, -1)
			<-ctx.Done()
			return nil
		}, shards.WithLogger(slog.New(slog.DiscardHandler)))
	})
	w.stop = cancel
	g.b.Cleanup(running.Wait)
	return w
}

func (g *largeGroup) record(w *largeWorker, change int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shares[w] += change
	if g.shares[w] == 0 {
		delete(g.shares, w)
	}
	if change > 0 {
		g.starts, g.lastStart = g.starts+1, time.Now()
	}
}

// measure returns how many shards start after a change, and the time until the given number of workers have even shares.
func (g *largeGroup) measure(workers int, change func()) (moves int, took time.Duration) {
	g.mu.Lock()
	g.starts = 0
	g.mu.Unlock()
	began := time.Now()
	change()
	poll.Eventually(g.b, "even shares", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		shares, total := slices.Collect(maps.Values(g.shares)), 0
		for _, n := range shares {
			total += n
		}
		moves, took = g.starts, g.lastStart.Sub(began)
		return len(shares) == workers && total == largeCount && slices.Max(shares)-slices.Min(shares) <= 1
	})
	return moves, took
}

// BenchmarkRebalance reports the medians for 1,024 shards and 10 workers: an eleventh worker joins, and the oldest one stops or crashes.
func BenchmarkRebalance(b *testing.B) {
	binary, err := cluster.Build(b.Context(), b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(c.Close)
	if err := errors.Join(c.Start(b.Context()), c.Healthy(b.Context())); err != nil {
		b.Fatal(err)
	}
	g := &largeGroup{b: b, cluster: c, shares: map[*largeWorker]int{}}
	var workers []*largeWorker
	join := func() { workers = append(workers, g.join()) }
	for n := range 10 {
		g.measure(n+1, join)
	}

	samples := map[string][]float64{}
	sample := func(name string, remaining int, change func()) {
		moves, took := g.measure(remaining, change)
		samples[name+"-moves"] = append(samples[name+"-moves"], float64(moves))
		samples[name+"-ms"] = append(samples[name+"-ms"], took.Seconds()*1000)
	}
	for b.Loop() {
		sample("join", 11, join)
		sample("stop", 10, workers[0].stop)
		sample("join", 11, join)
		sample("crash", 10, func() { workers[1].crashed.Store(true) })
		workers[1].stop()
		workers = workers[2:]
	}
	for unit, values := range samples {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}

	const idleTime = 15 * time.Second
	before := g.writes.Load()
	time.Sleep(idleTime)
	b.ReportMetric(float64(g.writes.Load()-before)/idleTime.Seconds(), "idle-messages/s")
}
