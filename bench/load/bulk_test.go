package load_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/bench/load"
	"github.com/conch-lock/conch/bench/system"
)

// startLatencyProbe starts the latency probe, and returns the function that fetches the probe's latencies.
func startLatencyProbe(t *testing.T, client system.Client) func(context.Context) (load.Waits, error) {
	ctx, cancel := context.WithCancel(t.Context())
	requests, over := make(chan chan<- load.Waits), make(chan struct{})
	go func() {
		load.Onlook(ctx, []system.Client{client}, requests)
		close(over)
	}()
	t.Cleanup(func() {
		cancel()
		<-over
	})
	return func(context.Context) (load.Waits, error) {
		answer := make(chan load.Waits, 1)
		requests <- answer
		return <-answer, nil
	}
}

// blockingClient grants no lock until a given number of acquires are waiting.
type blockingClient struct {
	mu   sync.Mutex
	left int
	free chan struct{}
}

func (c *blockingClient) Lock(context.Context, string) (func(context.Context) error, error) {
	c.mu.Lock()
	c.left--
	if c.left == 0 {
		close(c.free)
	}
	c.mu.Unlock()
	<-c.free
	return func(context.Context) error { return nil }, nil
}

// TestLatencyProbeOverlapsBlockedAcquiresAndReportsErrors checks that the latency probe starts new acquires while earlier ones still
// wait, and that its result reports a failure.
func TestLatencyProbeOverlapsBlockedAcquiresAndReportsErrors(t *testing.T) {
	const hang = 3
	client := &blockingClient{free: make(chan struct{}), left: hang}
	waits := startLatencyProbe(t, client)
	<-client.free
	w, err := waits(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if w.Failed != "" {
		t.Fatalf("the probe reports the failure %q, want none", w.Failed)
	}
	if len(w.Times) < hang {
		t.Fatalf("the probe reports %d latencies, want at least %d", len(w.Times), hang)
	}
	waits = startLatencyProbe(t, &failingClient{})
	for w.Failed == "" {
		w, err = waits(t.Context())
		if err != nil {
			t.Fatal(err)
		}
	}
	if w.Failed != errBroken.Error() {
		t.Errorf("the probe reports the failure %q, want %q", w.Failed, errBroken)
	}
}

func TestBulkLockWorkloadReportsSevenSamplesForEachStep(t *testing.T) {
	ctx, sys, cluster, clients := startMemorySystem(t, 0, 1)
	dial := func(ctx context.Context, n int) (*system.Fleet, error) { return sys.Dial(ctx, nil, 0, n, 0) }
	x := load.Crowd{
		Cluster:  cluster,
		Locks:    10_000,
		Rest:     20 * time.Millisecond,
		Dial:     dial,
		DialEach: dial,
		Waits:    startLatencyProbe(t, clients[0]),
	}
	samples, err := x.Run(ctx, shortTiming)
	if err != nil {
		t.Fatal(err)
	}
	works := make(map[string]bool)
	for _, s := range samples {
		works[s.Row.Work] = true
		if s.Value < 0 {
			t.Errorf("the sample %+v has a negative Value, want at least 0", s)
		}
		needsValue := strings.HasSuffix(s.Row.Work, "release locks") && s.Row.Unit != ""
		if needsValue && s.Value == 0 {
			t.Errorf("the sample %+v is 0, want a positive value for releasing locks", s)
		}
	}
	if len(works) != 13 || len(samples) != 7*len(works) {
		t.Errorf("Run returned %d samples of %d steps, want 7 samples for each of 13 steps: %v", len(samples), len(works), works)
	}
}
