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

// Timing holds the durations of a workload's warm-up and measurement window.
type Timing struct {
	Warmup time.Duration
	Length time.Duration
}

// drainTimeout is how long clients may take to finish their current operations.
const drainTimeout = time.Minute

// The phases of a steady-load workload.
const (
	phaseWarmUp int32 = iota
	phaseMeasuring
	phaseDone
)

// errClientsEnded reports that the clients stopped during the measurement. The clients' own error gives the cause.
var errClientsEnded = errors.New("the clients ended early")

// clientStats holds one client's operations and latencies in the measurement window.
type clientStats struct {
	phase          *atomic.Int32
	progress       func() // reports that the window has an operation
	operations     int
	latencies      []time.Duration
	otherLatencies []time.Duration // the latencies of a second kind of operation
}

// recordLatency records a latency if the window is open.
func (t *clientStats) recordLatency(d time.Duration) {
	if t.phase.Load() == phaseMeasuring {
		t.latencies = append(t.latencies, d)
	}
}

// recordOtherLatency records a latency of the second kind of operation if the window is open.
func (t *clientStats) recordOtherLatency(d time.Duration) {
	if t.phase.Load() == phaseMeasuring {
		t.otherLatencies = append(t.otherLatencies, d)
	}
}

// countOperation counts a completed operation if the window is open.
func (t *clientStats) countOperation() {
	if t.phase.Load() == phaseMeasuring {
		t.operations++
		t.progress()
	}
}

// window holds the combined results of all clients in one measurement window.
type window struct {
	length         time.Duration
	operations     int
	latencies      []time.Duration // the sorted latencies
	otherLatencies []time.Duration // the sorted latencies of the second kind of operation
	servers        process.Usage   // the CPU time within the window, and the memory at the window's end
	busiest        process.Usage   // like servers, but only for the server that used the most CPU time
	clients        process.Usage
}

// runSteadyLoad has n clients call work in a loop, and measures one window.
func runSteadyLoad(
	ctx context.Context, t Timing, cluster system.Cluster, n int, work func(ctx context.Context, client int, t *clientStats) error,
) (window, error) {
	ctx, cancel := context.WithTimeout(ctx, t.Warmup+t.Length+drainTimeout)
	defer cancel()
	var phase atomic.Int32
	progressed := make(chan struct{})
	progress := sync.OnceFunc(func() { close(progressed) })
	tallies := make([]clientStats, n)
	failed, ended := make(chan struct{}), make(chan error, 1)
	go func() { // The goroutine is awaited below.
		err := system.Parallel(ctx, n, n, func(ctx context.Context, i int) error {
			tallies[i].phase, tallies[i].progress = &phase, progress
			for phase.Load() != phaseDone {
				if err := work(ctx, i, &tallies[i]); err != nil {
					return fmt.Errorf("client %d: %w", i, err)
				}
			}
			return nil
		})
		close(failed) // The clients have failed, or have finished after the last phase.
		ended <- err
	}()
	w, err := measureWindow(ctx, t, cluster, &phase, progressed, failed)
	phase.Store(phaseDone)
	if err != nil {
		cancel()
	}
	wrong := <-ended
	if err != nil && !errors.Is(err, errClientsEnded) {
		return window{}, err
	}
	if wrong != nil {
		return window{}, wrong
	}
	for _, one := range tallies {
		w.operations += one.operations
		w.latencies = append(w.latencies, one.latencies...)
		w.otherLatencies = append(w.otherLatencies, one.otherLatencies...)
	}
	slices.Sort(w.latencies)
	slices.Sort(w.otherLatencies)
	return w, nil
}

// measureWindow advances the phases, and reads the resource usage of the window. A window in which the machine stalls is
// extended until progressed reports the first operation.
func measureWindow(
	ctx context.Context, t Timing, cluster system.Cluster, phase *atomic.Int32, progressed, failed <-chan struct{},
) (window, error) {
	if err := sleepOrFail(ctx, t.Warmup, failed); err != nil {
		return window{}, err
	}
	before, err := readUsage(cluster)
	if err != nil {
		return window{}, err
	}
	phase.Store(phaseMeasuring)
	begin := time.Now()
	if err := sleepOrFail(ctx, t.Length, failed); err != nil {
		return window{}, err
	}
	select {
	case <-progressed:
	case <-failed:
		return window{}, errClientsEnded
	case <-ctx.Done():
		return window{}, fmt.Errorf("no operation finished in %v: %w", time.Since(begin).Round(time.Second), ctx.Err())
	}
	phase.Store(phaseDone)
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

// usage is the resource usage so far of each server, and of this process with its clients.
type usage struct {
	servers []process.Usage
	clients process.Usage
}

func readUsage(cluster system.Cluster) (u usage, err error) {
	u.servers, err = process.Each(cluster.Servers())
	if err != nil {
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

// sleepOrFail waits for d. It returns an error early if ctx ends or failed is closed.
func sleepOrFail(ctx context.Context, d time.Duration, failed <-chan struct{}) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-failed:
		return errClientsEnded
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w window) operationsPerSecond() float64 { return float64(w.operations) / w.length.Seconds() }

// latencyQuantile returns the latency, in milliseconds, that the given share of operations did not exceed.
func (w window) latencyQuantile(share float64) float64 { return table.Quantile(w.latencies, share) }

// cpuPerThousand returns the CPU seconds per 1,000 operations.
func (w window) cpuPerThousand(u process.Usage) float64 {
	return u.CPU.Seconds() * 1000 / float64(w.operations)
}

// throughputSamples returns the rate of an operation and the servers' CPU time per operation.
func (w window) throughputSamples(kind, work, operation string) []table.Sample {
	return []table.Sample{
		{Row: table.Row{Kind: kind, Work: work, Measure: operation, Unit: "1/s", Better: table.More}, Value: w.operationsPerSecond()},
		{
			Row:   table.Row{Kind: kind, Work: work, Measure: operation + ", server CPU", Unit: "µs/op", Better: table.Less},
			Value: 1000 * w.cpuPerThousand(w.servers),
		},
	}
}

func toMillis(d time.Duration) float64 { return d.Seconds() * 1000 }
