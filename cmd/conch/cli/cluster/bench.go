package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// benchOperation performs one operation of a workload for worker n.
type benchOperation func(ctx context.Context, n int) error

// BenchCommand returns the command conch bench.
func BenchCommand() *cobra.Command {
	b := benchmark{}
	c := &cobra.Command{
		Use: "bench own|contended|kv", Short: "Measure the throughput and latency of a cluster",
		Long: `Runs one of these workloads with concurrent clients:

  own         each client acquires and releases its own lock
  contended   all clients acquire and release the same lock
  kv          each client writes its own key

Latency is measured per operation: for locks, from the lock request until the release is
acknowledged. Lock and key names start with conch-bench/. The keys are deleted at the end.`,
		Example: "  conch bench own --clients 64 --duration 10s",
		Args:    app.ExactArgs("LOAD"),
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			if !slices.Contains([]string{"own", "contended", "kv"}, args[0]) {
				return app.UsageErrorf("LOAD must be own (one lock per client), contended (one lock for all) or kv, got %s",
					app.Quote(args[0]))
			}
			if b.clients < 1 || b.clients > 10000 {
				return app.UsageErrorf("--clients must be between 1 and 10000, got %d", b.clients)
			}
			if b.duration <= 0 || b.duration > time.Hour {
				return app.UsageErrorf("--duration must be positive and at most 1h, got %v", b.duration)
			}
			b.a, b.workload = a, args[0]
			return b.run(ctx)
		}),
	}
	c.Flags().IntVar(&b.clients, "clients", 16, "number of concurrent clients")
	c.Flags().DurationVar(&b.duration, "duration", 5*time.Second, "how long to run the workload")
	return c
}

// benchmark is a run of conch bench.
type benchmark struct {
	a        *app.App
	workload string // own, contended or kv
	clients  int
	duration time.Duration
}

func (b *benchmark) run(ctx context.Context) error {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := b.a.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	work, clean, err := b.prepare(ctx, c)
	if err != nil {
		return err
	}
	defer clean()

	var mu sync.Mutex
	var all []time.Duration
	var failed error
	ctx, cancel := context.WithTimeout(ctx, b.duration)
	defer cancel()
	var workers sync.WaitGroup
	begin := time.Now()
	for n := range b.clients {
		workers.Go(func() {
			var own []time.Duration
			var wrong error
			for ctx.Err() == nil && wrong == nil {
				start := time.Now()
				wrong = work(ctx, n)
				if wrong == nil {
					own = append(own, time.Since(start))
				}
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, own...)
			if wrong != nil && ctx.Err() == nil {
				failed = errors.Join(failed, wrong)
				cancel()
			}
		})
	}
	workers.Wait()
	if failed != nil {
		return failed
	}
	return b.a.StdoutPrinter().Bench(report.Bench{Load: b.workload, Clients: b.clients, Elapsed: time.Since(begin), Latencies: all})
}

// prepare sets up the workload. It returns the operation to measure, and a function that removes the workload's data from the
// cell.
func (b *benchmark) prepare(ctx context.Context, c *sdk.Client) (work benchOperation, clean func(), err error) {
	if b.workload == "kv" {
		value := []byte(strings.Repeat("x", 64))
		work = func(ctx context.Context, n int) error {
			_, err := c.Txn(ctx, sdk.Txn{Then: []sdk.Op{sdk.PutOp(fmt.Sprintf("conch-bench/%d", n), value)}})
			return err
		}
		clean = func() {
			if err := deleteAll(c, sdk.Prefix("conch-bench/"), b.a.Global.Timeout); err != nil {
				b.a.Notify("cannot delete the keys under conch-bench/: %v", err)
			}
		}
		return work, clean, nil
	}
	open := make([]*sdk.Session, b.clients)
	var opening sync.WaitGroup
	wrong := make([]error, b.clients)
	for i := range open {
		opening.Go(func() {
			open[i], wrong[i] = c.NewSession(ctx, sdk.WithLabels(app.ProcessLabels([]string{"conch", "bench", b.workload}, true)))
		})
	}
	opening.Wait()
	if err := errors.Join(wrong...); err != nil {
		return nil, nil, err
	}
	work = func(ctx context.Context, n int) error {
		name := "conch-bench/contended"
		if b.workload == "own" {
			name = fmt.Sprintf("conch-bench/%d", n)
		}
		h, err := open[n].Lock(ctx, name)
		if err != nil {
			return err
		}
		return h.Unlock(ctx)
	}
	return work, func() {}, nil // closing the client closes the sessions
}

// deleteAll deletes a key range in batches, because the size of a transaction is limited. timeout applies to each batch.
func deleteAll(c *sdk.Client, keys sdk.KeyRange, timeout time.Duration) error {
	for more := true; more; {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		page, err := c.Range(ctx, keys, sdk.KeysOnly(), sdk.NoCount(), sdk.Limit(50_000))
		if err == nil && len(page.KVs) > 0 {
			part := sdk.KeyRange{Key: keys.Key, End: page.KVs[len(page.KVs)-1].Key + "\x00"}
			_, err = c.Txn(ctx, sdk.Txn{Then: []sdk.Op{sdk.DeleteOp(part, false)}})
			keys.Key = part.End
		}
		cancel()
		if err != nil {
			return err
		}
		more = page.More
	}
	return nil
}
