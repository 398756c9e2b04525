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
	"github.com/conch-lock/conch/internal/testing/tier"
)

// TestBesideRelease checks that the released state machines match the current state machine in whole runs, and that a reworded reply
// is detected.
func TestBesideRelease(t *testing.T) {
	tier.Require(t, tier.Full, "it builds the simulation twice with the released state machines")
	source := released.NeedMachines(t)
	out, err := simulate(t, source)
	matched := regexp.MustCompile(`(\d+)  entries with the same outcome`).FindStringSubmatch(out)
	if err != nil || matched == nil || len(matched[1]) < 4 {
		t.Errorf("%v, or little was compared:\n%s", err, out)
	}

	const file, was = "chaos/released/code/690a838/coordinator/machine/apply.go", "was not granted before its wait ended"
	text := source.Added[file]
	source.Added[file] = strings.ReplaceAll(text, was, "was not granted in time")
	if source.Added[file] == text {
		t.Fatalf("%q is not in %s", was, file)
	}
	if out, err := simulate(t, source); err == nil || !strings.Contains(out, string(sim.AsReleased)) {
		t.Errorf("a reworded reply was not found: %v\n%s", err, out)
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
