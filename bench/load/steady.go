package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// Timing is how long a workload runs.
type Timing struct {
	Warmup time.Duration
	Length time.Duration
}

// drain bounds the time in which clients end what they are in.
const drain = time.Minute

// The phases of a steady load.
const (
	warming int32 = iota
	measuring
	over
)

// errEnded: clients ended while they were measured; their own error says why.
var errEnded = errors.New("the clients ended early")

// tally is what one client did while it was measured.
type tally struct {
	phase    *atomic.Int32
	progress func() // reports that the window has an operation
	done     int
	times    []time.Duration
	others   []time.Duration // of a second kind of operation
}

// took counts a latency.
func (t *tally) took(d time.Duration) {
	if t.phase.Load() == measuring {
		t.times = append(t.times, d)
	}
}

// tookOther counts a latency of the second kind.
func (t *tally) tookOther(d time.Duration) {
	if t.phase.Load() == measuring {
		t.others = append(t.others, d)
	}
}

// finished counts an operation.
func (t *tally) finished() {
	if t.phase.Load() == measuring {
		t.done++
		t.progress()
	}
}

// window is what all clients did while they were measured.
type window struct {
	length  time.Duration
	done    int
	times   []time.Duration // sorted
	others  []time.Duration // the same
	servers process.Usage   // CPU within the window, memory at its end
	busiest process.Usage   // the same, of the server that used the most CPU
	clients process.Usage
}

// steady has n clients do work over and over.
func steady(ctx context.Context, t Timing, cluster system.Cluster, n int, work func(ctx context.Context, client int, t *tally) error) (window, error) {
	ctx, cancel := context.WithTimeout(ctx, t.Warmup+t.Length+drain)
	defer cancel()
	var phase atomic.Int32
	progressed := make(chan struct{})
	progress := sync.OnceFunc(func() { close(progressed) })
	tallies := make([]tally, n)
	failed, ended := make(chan struct{}), make(chan error, 1)
	go func() { // waited for below
		err := system.Parallel(ctx, n, n, func(ctx context.Context, i int) error {
			tallies[i].phase, tallies[i].progress = &phase, progress
			for phase.Load() != over {
				if err := work(ctx, i, &tallies[i]); err != nil {
					return fmt.Errorf("client %d: %w", i, err)
				}
			}
			return nil
		})
		close(failed) // or done, when the phase is over
		ended <- err
	}()
	w, err := measure(ctx, t, cluster, &phase, progressed, failed)
	phase.Store(over)
	if err != nil {
		cancel()
	}
	wrong := <-ended
	if err != nil && !errors.Is(err, errEnded) {
		return window{}, err
	}
	if wrong != nil {
		return window{}, wrong
	}
	for _, one := range tallies {
		w.done += one.done
		w.times = append(w.times, one.times...)
		w.others = append(w.others, one.others...)
	}
	slices.Sort(w.times)
	slices.Sort(w.others)
	return w, nil
}

// measure advances the phases, and reads the usage of the window. A window in which the machine stalls is extended until progressed
// reports its first operation.
func measure(ctx context.Context, t Timing, cluster system.Cluster, phase *atomic.Int32, progressed, failed <-chan struct{}) (window, error) {
	if err := pass(ctx, t.Warmup, failed); err != nil {
		return window{}, err
	}
	before, err := readUsage(cluster)
	if err != nil {
		return window{}, err
	}
	phase.Store(measuring)
	begin := time.Now()
	if err := pass(ctx, t.Length, failed); err != nil {
		return window{}, err
	}
	select {
	case <-progressed:
	case <-failed:
		return window{}, errEnded
	case <-ctx.Done():
		return window{}, fmt.Errorf("no operation finished in %v: %w", time.Since(begin).Round(time.Second), ctx.Err())
	}
	phase.Store(over)
	length := time.Since(begin)
	after, err := readUsage(cluster)
	if err != nil {
		return window{}, err
	}
	used := after.since(before)
	w := window{length: length, servers: process.Total(used.servers), clients: used.clients}
	if len(used.servers) > 0 {
		w.busiest = slices.MaxFunc(used.servers, func(a, b process.Usage) int { return cmp.Compare(a.CPU, b.CPU) })
	}
	return w, nil
}

// usage is what each server, and this process with its clients, has cost so far.
type usage struct {
	servers []process.Usage
	clients process.Usage
}

func readUsage(cluster system.Cluster) (u usage, err error) {
	if u.servers, err = process.Each(cluster.Servers()); err != nil {
		return u, err
	}
	u.clients, err = process.Of(os.Getpid())
	return u, err
}

// since returns u with only the CPU time that was used after the earlier reading.
func (u usage) since(earlier usage) usage {
	u.servers = slices.Clone(u.servers)
	for i := range u.servers {
		u.servers[i].CPU -= earlier.servers[i].CPU
	}
	u.clients.CPU -= earlier.clients.CPU
	return u
}

// serverMemory returns the resident bytes of all servers.
func (u usage) serverMemory() int64 { return process.Total(u.servers).Memory }

// pass waits.
func pass(ctx context.Context, d time.Duration, failed <-chan struct{}) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-failed:
		return errEnded
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w window) rate() float64 { return float64(w.done) / w.length.Seconds() }

// quantile is the latency, in milliseconds, that a share of all did not exceed.
func (w window) quantile(share float64) float64 { return table.Quantile(w.times, share) }

// perThousand is the CPU seconds for 1,000 operations.
func (w window) perThousand(u process.Usage) float64 {
	return u.CPU.Seconds() * 1000 / float64(w.done)
}

// throughput returns the rate of an operation and the servers' CPU time per operation.
func (w window) throughput(kind, work, operation string) []table.Sample {
	return []table.Sample{
		{Row: table.Row{Kind: kind, Work: work, Measure: operation, Unit: "1/s", Better: table.More}, Value: w.rate()},
		{Row: table.Row{Kind: kind, Work: work, Measure: operation + ", server CPU", Unit: "µs/op", Better: table.Less}, Value: 1000 * w.perThousand(w.servers)},
	}
}

func millis(d time.Duration) float64 { return d.Seconds() * 1000 }
