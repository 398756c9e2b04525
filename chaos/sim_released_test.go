package main

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/overlay"
	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/chaos/sim"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestSimulationMatchesReleasedStateMachines checks that the released state machines match the current state machine in whole runs, and
// that a changed reply is detected.
func TestSimulationMatchesReleasedStateMachines(t *testing.T) {
	tier.Require(t, tier.Upgrades, "it builds the simulation twice with the released state machines")
	source := released.NeedMachines(t, released.All)
	out, err := simulate(t, source)
	matched := regexp.MustCompile(`(\d+)  entries with the same outcome`).FindStringSubmatch(out)
	if err != nil {
		t.Errorf("the simulation with the released state machines failed: %v\n%s", err, out)
	}
	if matched == nil || len(matched[1]) < 4 {
		t.Errorf("the simulation does not report at least 1,000 entries with the same outcome:\n%s", out)
	}

	const was = "Code: WaitTimedOut"
	file := "chaos/released/code/" + released.Newest().Commit + "/coordinator/machine/grants.go"
	text := source.Added[file]
	source.Added[file] = strings.ReplaceAll(text, was, "Code: ClaimExpired")
	if source.Added[file] == text {
		t.Fatalf("the text to change, %q, is not in %s", was, file)
	}
	if out, err := simulate(t, source); err == nil || !strings.Contains(out, string(sim.AsReleased)) {
		t.Errorf("with a changed reply the simulation returned the error %v, want an error and the violation %q in its output:\n%s",
			err, sim.AsReleased, out)
	}
}

// simulate runs seeds in a build that has the released state machines.
func simulate(t *testing.T, source overlay.Source) (output string, err error) {
	root, err := overlay.Root(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(t.TempDir(), "simulate")
	if err := overlay.Build(t.Context(), root, "./chaos", program, source); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), program, "sim", "-seeds", "40", "-length", "20s", "-graveyard=false").CombinedOutput()
	return string(out), err
}
