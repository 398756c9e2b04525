package load_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/bench/load"
	"github.com/conch-lock/conch/bench/memory"
	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/testenv"
)

// shortTiming is long enough for every workload to complete an operation.
var shortTiming = load.Timing{Warmup: 10 * time.Millisecond, Length: 100 * time.Millisecond}

// maxPlausibleMillis is above every time that these tests measure, even on a busy machine, and below the same time in a
// smaller unit.
const maxPlausibleMillis = 60_000

// startMemorySystem starts the in-memory system, and connects clients of a recipe.
func startMemorySystem(t *testing.T, recipe, clients int) (context.Context, *memory.System, system.Cluster, []system.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	t.Cleanup(cancel)
	sys := &memory.System{}
	cluster, err := sys.Start(ctx, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	f, err := sys.Dial(ctx, nil, recipe, clients, 0)
	if err != nil {
		t.Fatal(err)
	}
	return ctx, sys, cluster, f.Clients
}

// sampleValue returns the value of the sample with the given measure.
func sampleValue(t *testing.T, samples []table.Sample, measure string) float64 {
	t.Helper()
	for _, s := range samples {
		if s.Row.Measure == measure {
			return s.Value
		}
	}
	t.Fatalf("no sample has the measure %q: %+v", measure, samples)
	return 0
}

func TestAcquireReleaseWorkloadReportsRateAndServerMemory(t *testing.T) {
	for recipe := range 2 {
		ctx, _, cluster, clients := startMemorySystem(t, recipe, 8)
		samples, err := load.Cycles(ctx, shortTiming, cluster, clients)
		if err != nil {
			t.Fatal(err)
		}
		if v := sampleValue(t, samples, "acquire+release"); v <= 0 {
			t.Errorf("recipe %d: the rate is %v cycles a second, want more than 0", recipe, v)
		}
		if v := sampleValue(t, samples, "memory of all servers then"); v <= 0 || v > 100 {
			t.Errorf("recipe %d: the servers use %v MB of memory, want more than 0 and at most 100", recipe, v)
		}
	}
}

// slowClient takes a fixed time for each lock.
type slowClient struct{ took time.Duration }

func (s slowClient) Lock(context.Context, string) (func(context.Context) error, error) {
	time.Sleep(s.took)
	return func(context.Context) error { return nil }, nil
}

func TestMeasuredRateAndLatencyMatchClientDelay(t *testing.T) {
	ctx, _, cluster, _ := startMemorySystem(t, 0, 1)
	const took = 5 * time.Millisecond
	timing := load.Timing{Length: 500 * time.Millisecond}
	samples, err := load.Cycles(ctx, timing, cluster, []system.Client{slowClient{took}, slowClient{took}})
	if err != nil {
		t.Fatal(err)
	}
	// A sleep takes longer on a busy machine, never shorter. However long the cycles took, the median is at most twice the
	// mean. The check allows more, because some cycles are not counted.
	rate, median := sampleValue(t, samples, "acquire+release"), sampleValue(t, samples, "acquire, median")
	if most := 2 / took.Seconds(); rate > most+10 || rate <= 0 {
		t.Errorf("the rate is %v acquire-release cycles a second, want more than 0 and at most %v", rate, most+10)
	}
	if mean := 2 * 1000 / rate; median < 5 || median > 4*mean {
		t.Errorf("the median latency is %v ms, want between 5 ms and four times the mean of %v ms", median, mean)
	}
}

// failingClient fails after a number of locks.
type failingClient struct{ left atomic.Int32 }

var errBroken = errors.New("broken")

func (b *failingClient) Lock(context.Context, string) (func(context.Context) error, error) {
	if b.left.Add(-1) < 0 {
		return nil, errBroken
	}
	return func(context.Context) error { return nil }, nil
}

func TestClientErrorFailsTheWorkload(t *testing.T) {
	ctx, _, cluster, clients := startMemorySystem(t, 0, 2)
	b := &failingClient{}
	b.left.Store(10)
	samples, err := load.Cycles(ctx, shortTiming, cluster, append(clients, b))
	if !errors.Is(err, errBroken) || samples != nil {
		t.Fatalf("Cycles with a failing client returned the samples %v and the error %v, want no samples and the error %q",
			samples, err, errBroken)
	}
}

func TestDeadServerFailsTheWorkload(t *testing.T) {
	ctx, _, cluster, clients := startMemorySystem(t, 0, 2)
	cluster.Servers()[2].Kill()
	if _, err := load.Cycles(ctx, shortTiming, cluster, clients); err == nil || !strings.Contains(err.Error(), "memory n3") {
		t.Fatalf("Cycles with a killed server returned %v, want an error that names memory n3", err)
	}
}

func TestHandOverWorkloadReportsPlausibleRateAndLatency(t *testing.T) {
	ctx, _, cluster, clients := startMemorySystem(t, 0, 9)
	samples, err := load.HandOver(ctx, shortTiming, cluster, clients)
	if err != nil {
		t.Fatal(err)
	}
	rate, median := sampleValue(t, samples, "hand-overs"), sampleValue(t, samples, "release called to next holder knowing, median")
	if rate <= 0 {
		t.Errorf("the rate is %v handovers a second, want more than 0", rate)
	}
	if mean := 1000 / rate; median <= 0 || median > 4*mean { // This holds however busy the machine is.
		t.Errorf("the median handover takes %v ms, want more than 0 and at most four times the mean of %v ms", median, mean)
	}
}

// nonExclusiveClient grants its lock to every caller.
type nonExclusiveClient struct{}

func (nonExclusiveClient) Lock(context.Context, string) (func(context.Context) error, error) {
	return func(context.Context) error { return nil }, nil
}

func TestHandOverWorkloadDetectsConcurrentHolders(t *testing.T) {
	ctx, _, cluster, _ := startMemorySystem(t, 0, 1)
	var clients []system.Client
	for range 16 {
		clients = append(clients, nonExclusiveClient{})
	}
	_, err := load.HandOver(ctx, load.Timing{Length: 5 * time.Second}, cluster, clients)
	if !errors.Is(err, load.ErrHolders) {
		t.Fatalf("HandOver with a lock that excludes no client returned %v, want %v", err, load.ErrHolders)
	}
}

func TestKVWorkloadReportsReadAndWriteRates(t *testing.T) {
	ctx, _, cluster, clients := startMemorySystem(t, 0, 4)
	samples, err := load.KV(ctx, shortTiming, cluster, clients)
	if err != nil {
		t.Fatal(err)
	}
	for _, what := range []string{"linearizable reads", "linearizable writes"} {
		if v := sampleValue(t, samples, what); v <= 0 {
			t.Errorf("the rate is %v %s a second, want more than 0", v, what)
		}
	}
	if _, err := load.KV(ctx, shortTiming, cluster, []system.Client{slowClient{}}); !errors.Is(err, system.ErrNotOffered) {
		t.Errorf("KV with a client that has no key-value API returned %v, want %v", err, system.ErrNotOffered)
	}
}

func TestObserversWorkloadReportsMedianAndLastNotificationTime(t *testing.T) {
	ctx, _, _, clients := startMemorySystem(t, 0, 12)
	samples, err := load.Observers(ctx, shortTiming, clients)
	if err != nil {
		t.Fatal(err)
	}
	last := sampleValue(t, samples, "the same to the last observer, median")
	median := sampleValue(t, samples, "resign called to the median observer knowing, median")
	if median <= 0 {
		t.Errorf("the median observer was notified after %v ms, want more than 0", median)
	}
	if last < median || last > maxPlausibleMillis {
		t.Errorf("the last observer was notified after %v ms, want between the median of %v ms and %v ms", last, median, maxPlausibleMillis)
	}
}

// TestCommitLatencyIsReportedAsBaselineOfHandOverAndObserverWorkloads checks that the baseline's commit latencies appear in the rows of the
// workloads for which they are the lower bound.
func TestCommitLatencyIsReportedAsBaselineOfHandOverAndObserverWorkloads(t *testing.T) {
	ctx, _, cluster, clients := startMemorySystem(t, 0, 12)
	commits := []system.Client{slowClient{5 * time.Millisecond}}
	queued, err := load.Queued(ctx, shortTiming, cluster, commits[0], 11)
	if err != nil {
		t.Fatal(err)
	}
	rested, err := load.Rested(ctx, shortTiming, commits[0], 10)
	if err != nil {
		t.Fatal(err)
	}
	handed, err := load.HandOver(ctx, shortTiming, cluster, clients)
	if err != nil {
		t.Fatal(err)
	}
	observed, err := load.Observers(ctx, shortTiming, clients)
	if err != nil {
		t.Fatal(err)
	}
	of := make(map[table.Row]bool)
	for _, s := range append(handed, observed...) {
		of[s.Row] = true
	}
	for _, s := range append(queued, rested...) {
		if !of[s.Row] {
			t.Errorf("the baseline reports the table row %+v, want only rows that the HandOver or Observers workload also reports", s.Row)
		}
		if s.Value < 5 || s.Value > maxPlausibleMillis {
			t.Errorf("the row %+v has %v ms, want between 5 ms (one commit) and %v ms", s.Row, s.Value, maxPlausibleMillis)
		}
	}
	if len(queued) != 2 || len(rested) != 2 {
		t.Errorf("Queued returned %v and Rested returned %v, want 2 samples each", queued, rested)
	}
}

func TestScaleWorkloadReportsAcquireLatenciesAndFollowerRestartTime(t *testing.T) {
	ctx, _, cluster, clients := startMemorySystem(t, 0, 3)
	const locks = 300
	samples, err := load.Scale(ctx, shortTiming, cluster, clients, locks)
	if err != nil {
		t.Fatal(err)
	}
	for _, measure := range []string{
		"taken", "acquire of another, median, then", "acquire of another while a snapshot is taken, median",
		"acquire of another between snapshots, median", "restart of a killed follower, to serving",
	} {
		if v := sampleValue(t, samples, measure); v <= 0 {
			t.Errorf("the measure %q is %v, want more than 0", measure, v)
		}
	}
}

// warmingClient gets faster with each lock, down to a millisecond.
type warmingClient struct{ took atomic.Int64 }

func (w *warmingClient) Lock(context.Context, string) (func(context.Context) error, error) {
	time.Sleep(max(time.Millisecond, time.Duration(w.took.Add(-int64(100*time.Microsecond)))))
	return func(context.Context) error { return nil }, nil
}

// noServers is a cluster without processes, so that a workload can run in virtual time.
type noServers struct{ system.Cluster }

func (noServers) Servers() []*process.Process { return nil }

// TestWarmUpLastsUntilSpeedIsStableOrTimeIsUp checks that the warm-up continues while a system gets faster, and ends at its time limit.
func TestWarmUpLastsUntilSpeedIsStableOrTimeIsUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const window = 200 * time.Millisecond
		w := &warmingClient{}
		w.took.Store(int64(20 * time.Millisecond))
		if _, err := load.RunIn(t.Context(), window, time.Minute, noServers{}, []system.Client{w}); err != nil {
			t.Fatal(err)
		}
		if left := time.Duration(w.took.Load()); left > 10*time.Millisecond {
			t.Errorf("the warm-up ended while a lock still took %v and was getting faster, want at most 10ms", left)
		}
		w.took.Store(int64(40 * time.Millisecond))
		took, err := load.RunIn(t.Context(), window, 50*time.Millisecond, noServers{}, []system.Client{w})
		if err != nil || took >= 2*window {
			t.Errorf("a warm-up with a limit of 50ms took %v and returned the error %v, want less than %v and no error",
				took, err, 2*window)
		}
	})
}

func TestIdleWorkloadReportsNoLostSessionsOnHealthySystem(t *testing.T) {
	ctx, sys, cluster, _ := startMemorySystem(t, 0, 1)
	samples, err := load.Idle(ctx, 50*time.Millisecond, cluster, sys, 0, 10, 50*time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	if v := sampleValue(t, samples, "lost"); v != 0 {
		t.Errorf("%v idle sessions were lost, want 0", v)
	}
	if _, err := load.Idle(ctx, 0, cluster, sys, 1, 10, 0); !errors.Is(err, system.ErrNotOffered) {
		t.Errorf("Idle with a recipe that has no sessions returned %v, want %v", err, system.ErrNotOffered)
	}
}

func TestFailOverWorkloadMeasuresTimeToFirstWriteAndRestartsServer(t *testing.T) {
	ctx, _, cluster, clients := startMemorySystem(t, 0, 2)
	for _, fault := range []load.Fault{load.Killed, load.Stopped, load.Killed} {
		began := time.Now()
		samples, err := load.FailOver(ctx, cluster, clients, fault)
		if err != nil {
			t.Fatal(err)
		}
		took := time.Duration(sampleValue(t, samples, "to the first write acknowledged") * float64(time.Millisecond))
		if elapsed := time.Since(began); took < memory.Election || took > elapsed {
			t.Errorf("%s: the measured failover time is %v, want between the election time %v and the workload's duration %v",
				fault, took, memory.Election, elapsed)
		}
		if limit := 100 * memory.Election; took > limit {
			t.Errorf("%s: the measured failover time is %v, want at most %v", fault, took, limit)
		}
		for _, p := range cluster.Servers() {
			if !p.Running() {
				t.Errorf("%s: %s is not running after the failover, want it restarted", fault, p.Name())
			}
		}
	}
}

func TestCrashWorkloadMeasuresTimeFromHolderCrashToNextGrant(t *testing.T) {
	ctx, _, _, clients := startMemorySystem(t, 0, 2)
	const ttl = 60 * time.Millisecond
	// The holder's lock is released one TTL after the holder was killed.
	hold := func(ctx context.Context, lock string, ttl time.Duration) (func(), error) {
		unlock, err := clients[0].Lock(ctx, lock)
		return func() { time.AfterFunc(ttl, func() { _ = unlock(ctx) }) }, err
	}
	samples, err := load.Crash(ctx, hold, clients[1], "crash", ttl)
	if err != nil {
		t.Fatal(err)
	}
	if v := sampleValue(t, samples, "to the next holder knowing"); v < 60 || v > maxPlausibleMillis {
		t.Errorf("the next holder got the lock after %v ms, want between the TTL of %v and %v ms", v, ttl, maxPlausibleMillis)
	}
	// Crash must detect a holder that does not really hold the lock.
	none := func(context.Context, string, time.Duration) (func(), error) { return func() {}, nil }
	_, err = load.Crash(ctx, none, clients[1], "crash", ttl)
	if !strings.Contains(fmt.Sprint(err), "granted while another process held it") {
		t.Errorf("Crash with a holder that takes no lock returned %v, want an error that the lock was granted while held", err)
	}
}

func TestQuantileReturnsMinMedianP99AndMaxInMilliseconds(t *testing.T) {
	var times []time.Duration
	for i := range 100 {
		times = append(times, time.Duration(i+1)*time.Millisecond)
	}
	for share, want := range map[float64]float64{0: 1, 0.5: 51, 0.99: 100, 1: 100} {
		if got := table.Quantile(times, share); math.Abs(got-want) > 1e-9 {
			t.Errorf("Quantile(1 to 100 ms, %v) = %v ms, want %v ms", share, got, want)
		}
	}
}
