//go:build linux

package procs

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/runs"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestMain(m *testing.M) {
	if spec := os.Getenv(clientSpecVariable); spec != "" {
		os.Exit(runClientProcess(spec)) // This program runs as a client process.
	}
	if spec := os.Getenv(contenderSpecVariable); spec != "" {
		os.Exit(runContenderProcess(spec))
	}
	testenv.Reset()
	os.Exit(m.Run())
}

// TestShortChaosRunFindsNoViolations injects faults into three nodes for a few seconds. As root it also breaks their network.
func TestShortChaosRunFindsNoViolations(t *testing.T) {
	tier.Require(t, tier.Nodes, "saturates the CPU with real processes")
	testenv.RequireIdle(t, "its clients have TTLs of a few seconds")
	binary, err := cluster.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	shortRun(t, binary, "")
}

// TestShortChaosRunWithFailingSyncsFindsNoViolations is TestShortChaosRunFindsNoViolations with a binary in which a sync of the log can
// fail.
func TestShortChaosRunWithFailingSyncsFindsNoViolations(t *testing.T) {
	tier.Require(t, tier.Nodes, "builds a variant of conch")
	testenv.RequireIdle(t, "its clients have TTLs of a few seconds")
	testcache.Disable()
	t.Setenv(cluster.BinaryVariable, "") // Without a binary, the run builds the variant.
	shortRun(t, "", "a sync fails")
}

// shortRun injects faults until enough has happened to check, including the required kind of fault, if any. The run
// makes its own directory, which it keeps after a violation.
func shortRun(t *testing.T, binary, requiredFault string) {
	var out bytes.Buffer
	want := workload{operations: 300, revisions: 200, writes: 50, faultKinds: 3, fault: requiredFault}
	cfg := config{
		length:          12 * time.Second,
		minimum:         want,
		seed:            5,
		nodes:           3,
		faultInterval:   400 * time.Millisecond,
		maxActiveFaults: 4,
		healInterval:    10 * time.Second,
		binary:          binary,
		out:             &out,
		withoutJava:     true,
	}
	cfg.loopback = !canBreakNetwork(t)
	for _, client := range foreignClients {
		// The run leaves out a client whose interpreter is missing.
		t.Run(string(client.language)+" client", func(t *testing.T) { programs.Require(t, client.program[0]) })
	}
	r, err := runChaos(t.Context(), cfg)
	if err != nil {
		t.Fatalf("the chaos run failed: %v\n%s", err, out.Bytes())
	}
	r.print(&out)
	if len(r.violations) > 0 || r.abortErr != nil {
		t.Fatalf("the run has %d violations and the abort error %v, want neither:\n%s", len(r.violations), r.abortErr, out.Bytes())
	}
	t.Logf("%s", out.Bytes())
	if r.historySize < want.operations {
		t.Errorf("%d operations were checked, want at least %d", r.historySize, want.operations)
	}
	if r.revisions < want.revisions {
		t.Errorf("%d revisions were checked, want at least %d", r.revisions, want.revisions)
	}
	if writes := r.operations[protectedWrites]; writes < want.writes {
		t.Errorf("%d protected writes were checked, want at least %d", writes, want.writes)
	}
	if r.faultKinds() < want.faultKinds {
		t.Errorf("the faults were %v, want at least %d kinds", r.faults, want.faultKinds)
	}
	if requiredFault != "" && r.faults[requiredFault] == 0 {
		t.Errorf("the faults were %v, want %q at least once", r.faults, requiredFault)
	}
	if sum := r.toTally(); sum.Counts[runs.Checked] == 0 || sum.FaultKinds() != uint64(r.faultKinds()) {
		t.Errorf("the run's summary has %d checked operations and %d kinds of faults, want at least 1 and %d",
			sum.Counts[runs.Checked], sum.FaultKinds(), r.faultKinds())
	}
}

// TestLoopbackRunOmitsNetworkAndDiskFaults checks that a run without namespaces or disks does not choose faults that need them.
func TestLoopbackRunOmitsNetworkAndDiskFaults(t *testing.T) {
	for _, c := range (&faultFactory{nodeSet: &nodeSet{}}).availableKinds() {
		switch c.kind {
		case "isolated", "one way", "flapping", "power cut", "disk full", "disk stalled", "a sync fails":
			t.Errorf("the fault %q is available in a run without network namespaces or disks, want it excluded", c.kind)
		}
	}
}
