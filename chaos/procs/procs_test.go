//go:build linux

package procs

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/runs"
	"github.com/conch-lock/conch/internal/testing/surroundings"
)

func TestMain(m *testing.M) {
	if spec := os.Getenv(asClient); spec != "" {
		os.Exit(clientProcess(spec)) // this program is a client process
	}
	surroundings.Usual()
	os.Exit(m.Run())
}

// TestShortRun breaks three nodes for a few seconds. As root it breaks their
// network, too, where the tools for that are there.
func TestShortRun(t *testing.T) {
	if testing.Short() {
		t.Skip("it runs real processes for a quarter of a minute")
	}
	var out bytes.Buffer
	cfg := config{length: 12 * time.Second, seed: 5, nodes: 3, arrival: 400 * time.Millisecond, most: 4, calm: 10 * time.Second, dir: t.TempDir(), out: &out}
	if err := networkLacks(); err != nil {
		if os.Getenv(requireNetwork) != "" {
			t.Fatalf("%s is set, and the network cannot be broken here: %v", requireNetwork, err)
		}
		t.Logf("without faults of the network: %v", err)
		cfg.loopback = true
	}
	r, err := run(t.Context(), cfg)
	if err != nil {
		t.Fatalf("%v\n%s", err, out.Bytes())
	}
	r.print(&out)
	if len(r.violations) > 0 {
		t.Fatalf("%s", out.Bytes())
	}
	t.Logf("%s", out.Bytes())
	// On a core that was shared with a dozen others it was four times that and more.
	if r.history < 300 || r.revisions < 200 || r.operations["writes to what a lock protects"] < 50 {
		t.Errorf("%d operations, %d revisions: too little has happened for it to prove anything", r.history, r.revisions)
	}
	kinds := 0
	for _, n := range r.faults {
		if n > 0 {
			kinds++
		}
	}
	if kinds < 3 {
		t.Errorf("faults of %d kinds: want more", kinds)
	}
	if sum := r.tally(); sum.Counts[runs.Checked] == 0 || sum.Kinds() != uint64(kinds) {
		t.Errorf("its tally: %+v", sum)
	}
}

// TestLoopbackPlan: what cannot be done is not chosen.
func TestLoopbackPlan(t *testing.T) {
	for _, c := range (&faults{nodes: &nodes{}}).choices() {
		switch c.kind {
		case "isolated", "one way", "flapping", "power cut", "disk full", "disk stalled", "a sync fails":
			t.Errorf("%q is chosen without a network or disks of its own", c.kind)
		}
	}
}
