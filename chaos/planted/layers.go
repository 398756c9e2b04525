package planted

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/testing/testcache"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// working is how many seeds of one kind of work a bug may survive; those with damaged files are some seven times each.
const working = 150

// build builds a command or the tests of a package with all bugs in it.
func (r *runner) build(args ...string) error {
	testcache.Disable()
	cmd := exec.Command("go", slices.Concat(args[:1], r.flags, args[1:])...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}

// simulation runs seeds, in which clients do certain work or anything.
func (r *runner) simulation(work string) (*layer, error) {
	l := &layer{
		name: "simulation", program: filepath.Join(r.bin, "chaos"), limit: 20 * time.Minute,
		args:   []string{"sim", "-seeds", fmt.Sprint(r.seeds), "-graveyard=false", "-released=false"},
		enough: violation, // it would go on and make the run smaller
	}
	if work != "" {
		l.name, l.args[2] = work, fmt.Sprint(min(r.seeds, working))
		l.args = append(l.args, "-work", work)
	}
	return l, r.build("build", "-o", l.program, "./chaos")
}

// wider is the layer beside the plain simulation that has what a package is about; nil: there is none.
func (r *runner) wider(p *pkg) (name string, build func() (*layer, error)) {
	if path := p.path(); path == "raftnode/wal" || path == "raftnode/snapshot" {
		return "damage", r.damage
	}
	return "", nil
}

// damage runs seeds of the simulation in which files are damaged.
func (r *runner) damage() (*layer, error) {
	l, err := r.simulation("damaged")
	l.name = "damage"
	return l, err
}

// tests runs the tests of a package. Those with generated inputs get a fixed seed.
func (r *runner) tests(p *pkg) (*layer, error) {
	l := &layer{
		name: p.path(), dir: p.Dir, program: filepath.Join(r.bin, strings.ReplaceAll(p.path(), "/", "-")+".test"), limit: 10 * time.Minute,
		args: []string{"-test.failfast", "-test.timeout", "5m"},
	}
	if r.tier == tier.Quick {
		l.args = append(l.args, "-test.short")
	}
	if p.tests("pgregory.net/rapid") {
		l.args = append(l.args, "-rapid.seed", "1", "-rapid.nofailfile", "-rapid.shrinktime", "1s")
	}
	return l, r.build("test", "-c", "-o", l.program, p.ImportPath)
}
