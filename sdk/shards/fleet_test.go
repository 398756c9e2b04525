package shards_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/shards"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memcell"
)

const (
	group      = "orders"
	ttl        = 4 * time.Second
	lockDelay  = 3 * time.Second
	startDelay = 2 * time.Second        // how long the first worker waits for others
	stopTime   = 500 * time.Millisecond // how long the work needs to stop
)

// fleet is a group of workers in virtual time. It fails the test if a shard runs twice, if its token does not increase, or if workers
// with different numbers of shards work at once.
type fleet struct {
	t    *testing.T
	node *memcell.Node

	mu      sync.Mutex
	owners  map[int]*worker // by shard
	tokens  map[int]sdk.Token
	starts  []int // the shard of each call of the work
	log     strings.Builder
	workers []*worker
}

type worker struct {
	name     string
	count    int
	stopTime time.Duration // replaces the constant, unless it is 0
	client   *sdk.Client
	cancel   context.CancelFunc
	done     chan struct{}

	// Guarded by fleet.mu.
	conns    []net.Conn
	isCutOff bool
	earlyEnd *earlyEnd // nil if the worker is healthy
	calls    []time.Time
}

// earlyEnd describes work that makes no progress, and returns by itself.
type earlyEnd struct {
	after  time.Duration
	err    error
	shards []int // the affected shards; nil for all
}

func withFleet(t *testing.T, test func(t *testing.T, f *fleet)) {
	bubble.Test(t, func(t *testing.T) {
		f := &fleet{t: t, node: memcell.NewNode(t, time.Now()), owners: map[int]*worker{}, tokens: map[int]sdk.Token{}}
		defer func() {
			for _, w := range f.workers {
				w.stop()
			}
			if t.Failed() {
				t.Log(f.logged())
			}
		}()
		test(t, f)
	})
}

func (f *fleet) dial(w *worker) *sdk.Client {
	began := time.Now().Add(-time.Second)
	client, err := sdk.Dial(f.t.Context(), sdk.Config{
		Endpoints: []string{"node:1"}, Now: func() time.Duration { return time.Since(began) },
		Dial: func(ctx context.Context, endpoint string) (conn net.Conn, err error) {
			f.mu.Lock()
			defer f.mu.Unlock()
			if w.isCutOff {
				return nil, errors.New("cut off")
			}
			conn, err = f.node.Dial(ctx, endpoint)
			if err == nil {
				w.conns = append(w.conns, conn)
			}
			return conn, err
		},
	})
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { client.Close() })
	return client
}

// join starts a worker. Workers that join one after the other get ascending IDs.
func (f *fleet) join(name string, count int) *worker {
	return f.start(&worker{name: name, count: count})
}

func (f *fleet) start(w *worker) *worker {
	ctx, cancel := context.WithCancel(f.t.Context())
	w.client, w.cancel, w.done = f.dial(w), cancel, make(chan struct{})
	f.workers = append(f.workers, w)
	go func() {
		defer close(w.done)
		work := func(ctx context.Context, shard int, token sdk.Token) error { return f.work(ctx, w, shard, token) }
		err := shards.Lead(ctx, w.client, group, w.count, work, shards.WithValue([]byte(w.name)), shards.WithTTL(ttl),
			shards.WithLockDelay(lockDelay), shards.WithLogger(slog.New(slog.NewTextHandler(f, nil)).With("worker", w.name)))
		if !errors.Is(err, context.Canceled) {
			f.t.Errorf("worker %s returned %v, want context.Canceled", w.name, err)
		}
	}()
	synctest.Wait()
	return w
}

func (w *worker) stop() {
	w.cancel()
	<-w.done
}

// cutOff disconnects a worker from the cluster, or lets it connect again. For the other workers, that is a crash.
func (f *fleet) cutOff(w *worker, isCutOff bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w.isCutOff = isCutOff
	for _, conn := range w.conns {
		conn.Close()
	}
	w.conns = nil
}

func (f *fleet) work(ctx context.Context, w *worker, shard int, token sdk.Token) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for otherShard, other := range f.owners {
		if otherShard == shard || other.count != w.count {
			f.t.Errorf("worker %s started shard %d of %d while %s ran shard %d of %d, want one owner per shard and equal totals",
				w.name, shard, w.count, other.name, otherShard, other.count)
		}
	}
	if token <= f.tokens[shard] {
		f.t.Errorf("shard %d started with fencing token %d, want more than its previous token %d", shard, token, f.tokens[shard])
	}
	f.tokens[shard], f.starts, w.calls = token, append(f.starts, shard), append(w.calls, time.Now())
	if end := w.earlyEnd; end != nil && (end.shards == nil || slices.Contains(end.shards, shard)) {
		f.mu.Unlock()
		defer f.mu.Lock()
		select {
		case <-time.After(end.after):
		case <-ctx.Done():
		}
		return end.err
	}
	f.owners[shard] = w
	f.mu.Unlock()
	<-ctx.Done()
	time.Sleep(cmp.Or(w.stopTime, stopTime))
	f.mu.Lock()
	delete(f.owners, shard)
	return nil
}

// Write collects the workers' logs.
func (f *fleet) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log.Write(p)
}

func (f *fleet) logged() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log.String()
}

func (f *fleet) expectLog(want string) {
	f.t.Helper()
	if !strings.Contains(f.logged(), want) {
		f.t.Errorf("want %q in the workers' log, got:\n%s", want, f.logged())
	}
}

// shardsOf returns the shards that a worker runs, in order.
func (f *fleet) shardsOf(w *worker) []int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.owners)), func(shard int) bool { return f.owners[shard] != w })
}

// takeStarts returns the shards whose work has started since the last call, in order.
func (f *fleet) takeStarts() []int {
	f.mu.Lock()
	defer f.mu.Unlock()
	starts := slices.Sorted(slices.Values(f.starts))
	f.starts = nil
	return starts
}

// expectShares lets d pass, and then compares the shares with a text such as "a=2 b=1".
func (f *fleet) expectShares(d time.Duration, want string) {
	f.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	var shares []string
	for _, w := range f.workers {
		if n := len(f.shardsOf(w)); n > 0 {
			shares = append(shares, fmt.Sprintf("%s=%d", w.name, n))
		}
	}
	if got := strings.Join(shares, " "); got != want {
		f.t.Fatalf("after %v the shard counts per worker are %q, want %q", d, got, want)
	}
}

func (f *fleet) expectStarts(want []int) {
	f.t.Helper()
	if got := f.takeStarts(); !slices.Equal(got, want) {
		f.t.Errorf("the shards %v were started, want %v", got, want)
	}
}

// threeWorkers returns a settled group of three workers with six shards.
func (f *fleet) threeWorkers() (a, b, c *worker) {
	f.t.Helper()
	a, b, c = f.join("a", 6), f.join("b", 6), f.join("c", 6)
	f.expectShares(3*time.Second, "a=2 b=2 c=2")
	f.takeStarts()
	return a, b, c
}
