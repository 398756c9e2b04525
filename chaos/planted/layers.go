package planted

import (
	"cmp"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/tier"
)

// maxWorkloadSeeds is how many seeds of a specific workload a bug may survive. A seed with corrupt files takes about seven times as
// long as other seeds.
const maxWorkloadSeeds = 150

// buildWithBugs builds a command or the tests of a package with bugs.diff applied.
func (r *runner) buildWithBugs(args ...string) error {
	testcache.Disable()
	cmd := exec.Command("go", slices.Concat(args[:1], r.flags, args[1:])...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}

// buildSimulationLayer builds the layer that runs seeds of the simulation. If work is empty, each seed picks its own workload.
func (r *runner) buildSimulationLayer(work string) (*layer, error) {
	l := &layer{
		name: "simulation", program: filepath.Join(r.binDir, "chaos"), timeout: 20 * time.Minute,
		args:        []string{"sim", "-seeds", fmt.Sprint(r.seeds), "-graveyard=false", "-released=false"},
		stopPattern: violationLine, // Stop before the simulation shrinks the run.
	}
	if work != "" {
		l.name, l.args[2] = work, fmt.Sprint(min(r.seeds, maxWorkloadSeeds))
		l.args = append(l.args, "-work", work)
	}
	return l, r.buildWithBugs("build", "-o", l.program, "./chaos")
}

// extraLayer returns an additional simulation layer that exercises package p. The build function is nil if there is no such layer.
func (r *runner) extraLayer(p *goPackage) (name string, build func() (*layer, error)) {
	if path := p.relativePath(); path == "raftnode/wal" || path == "raftnode/snapshot" {
		return "damage", r.buildCorruptionLayer
	}
	return "", nil
}

// buildCorruptionLayer builds the layer that runs the simulation with corrupt files.
func (r *runner) buildCorruptionLayer() (*layer, error) {
	l, err := r.buildSimulationLayer("damaged")
	l.name = "damage"
	return l, err
}

// buildTestLayer builds the layer that runs the tests of a package. Property-based tests get a fixed seed.
func (r *runner) buildTestLayer(p *goPackage) (*layer, error) {
	l := &layer{
		name:    p.relativePath(),
		dir:     p.Dir,
		program: filepath.Join(r.binDir, strings.ReplaceAll(p.relativePath(), "/", "-")+".test"),
		timeout: 10 * time.Minute,
		args:    []string{"-test.failfast", "-test.timeout", "5m"},
		tier:    cmp.Or(r.tier, tier.CI), // The tests of the suites do not fit into the timeout.
	}
	if p.testsImport("pgregory.net/rapid") {
		l.args = append(l.args, "-rapid.seed", "1", "-rapid.nofailfile", "-rapid.shrinktime", "1s")
	}
	return l, r.buildWithBugs("test", "-c", "-o", l.program, p.ImportPath)
}
