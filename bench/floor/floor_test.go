package floor_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/conch-lock/conch/bench/floor"
	"github.com/conch-lock/conch/bench/load"
)

// TestMain runs the test binary as a quorum node if it is started with that subcommand.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "node" {
		f := flag.NewFlagSet("node", flag.ExitOnError)
		listen, file, followers := f.String("listen", "", ""), f.String("file", "", ""), f.String("followers", "", "")
		_ = f.Parse(os.Args[2:]) // Parse exits the process on an error.
		fmt.Fprintln(os.Stderr, floor.Node(*listen, *file, *followers))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func TestQuorumBaselineCommitsUntilANodeIsKilled(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	q := &floor.Quorum{Node: []string{os.Args[0], "node"}}
	cluster, err := q.Start(ctx, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	f, err := q.Dial(ctx, cluster.Endpoints(), 16)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	samples, err := load.Cycles(ctx, load.Timing{Length: 300 * time.Millisecond}, cluster, f.Clients)
	if err != nil {
		t.Fatal(err)
	}
	if samples[0].Value < 1 {
		t.Errorf("the commit rate is %v, want at least 1; the samples are %+v", samples[0].Value, samples)
	}
	// A baseline with a broken node is invalid, so commits must fail once the leader notices the killed node.
	cluster.Servers()[0].Kill()
	for err == nil {
		_, err = f.Clients[0].Lock(ctx, "")
		if ctx.Err() != nil {
			t.Fatal("commits did not fail before the timeout, although a node was killed")
		}
	}
}

func TestFdatasyncAndLoopbackBaselinesReturnLatencies(t *testing.T) {
	synced, err := floor.Fdatasync(t.TempDir(), 50*time.Millisecond)
	if err != nil || len(synced) == 0 {
		t.Fatalf("Fdatasync returned %d latencies and the error %v, want at least one latency and no error", len(synced), err)
	}
	tripped, err := floor.Loopback(50 * time.Millisecond)
	if err != nil || len(tripped) == 0 {
		t.Fatalf("Loopback returned %d latencies and the error %v, want at least one latency and no error", len(tripped), err)
	}
	if tripped[0] <= 0 || tripped[0] > tripped[len(tripped)-1] {
		t.Errorf("the loopback latencies go from %v to %v, want them positive and ascending", tripped[0], tripped[len(tripped)-1])
	}
}
