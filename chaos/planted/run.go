package planted

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/conch-lock/conch/chaos/overlay"
	"github.com/conch-lock/conch/chaos/planted/bug"
	"github.com/conch-lock/conch/testkit/tier"
)

// runner enables the bugs one by one, and runs the layers that may find each bug.
type runner struct {
	binDir         string    // The directory for the built programs.
	seeds          int       // The number of simulation seeds for each bug.
	stopAtFirst    bool      // Stop at the first finding for each bug.
	simulationOnly bool      // Run no package tests.
	tier           tier.Tier // If it is set, only the tests of this tier run, without additional seeds of the simulation.
	deadline       time.Time // If it is set, the search for a bug begins only before this time.
	out            io.Writer

	flags       []string // The go build flags that apply bugs.diff.
	packages    []*goPackage
	bugPackages map[bug.Bug]string // The package path of each bug.
	layers      map[string]*layer
}

// prepareBuild locates the bugs, lists the packages, and sets the build flags that apply bugs.diff.
func (r *runner) prepareBuild(ctx context.Context) error {
	source, err := parseBugsDiff()
	if err != nil {
		return err
	}
	r.bugPackages, err = locateBugs(source)
	if err != nil {
		return err
	}
	r.packages, err = listPackages()
	if err != nil {
		return err
	}
	root, err := overlay.Root(ctx)
	if err != nil {
		return err
	}
	r.flags, err = overlay.Flags(root, r.binDir, source)
	return err
}

// bugResult records which layers found a bug.
type bugResult struct {
	bug        bug.Bug
	simulation *finding
	ranExtra   bool     // The extra simulation layer was run.
	extra      *finding // The finding of the extra simulation layer.
	tests      *finding
}

func (r *bugResult) survived() bool { return r.simulation == nil && r.extra == nil && r.tests == nil }

// formatExtra formats the finding of the extra simulation layer, or returns "" if that layer was not run.
func (r *bugResult) formatExtra() string {
	if !r.ranExtra {
		return ""
	}
	return r.extra.String()
}

// runLayer runs a layer with a bug enabled. The layer is built on first use.
func (r *runner) runLayer(ctx context.Context, b bug.Bug, name string, build func() (*layer, error)) (*finding, error) {
	if r.layers[name] == nil {
		l, err := build()
		if err != nil {
			return nil, err
		}
		r.layers[name] = l
	}
	return r.layers[name].findBug(ctx, b)
}

// searchForBug runs the layers that may find a bug, starting with the fastest layer.
func (r *runner) searchForBug(ctx context.Context, b bug.Bug) (res *bugResult, err error) {
	res = &bugResult{bug: b}
	wanted := func() bool { return err == nil && (res.survived() || !r.stopAtFirst) }
	test := func(p *goPackage) {
		if !r.simulationOnly && p.hasTests() {
			res.tests, err = r.runLayer(ctx, b, p.relativePath(), func() (*layer, error) { return r.buildTestLayer(p) })
		}
	}
	home := packageAt(r.packages, r.bugPackages[b])
	others := transitiveImporters(r.packages, home)
	test(home)
	if home.relativePath() == "coordinator/placement" { // Package placement has its own simulation.
		others = slices.Insert(others, 0, packageAt(r.packages, "chaos/placementsim"))
	}
	simulation := packageAt(r.packages, "chaos/sim")
	simulated, searches := slices.Contains(others, simulation), r.tier == ""
	if simulated && !searches { // The simulation's tests run some seeds, which find the most bugs.
		others = slices.Insert(slices.DeleteFunc(others, func(p *goPackage) bool { return p == simulation }), 0, simulation)
	}
	if wanted() && simulated && searches {
		res.simulation, err = r.runLayer(ctx, b, "simulation "+b.Workload(), func() (*layer, error) {
			return r.buildSimulationLayer(b.Workload())
		})
	}
	// The extra layer cannot run a specific workload.
	if name, build := r.extraLayer(home); wanted() && searches && !r.simulationOnly && build != nil && b.Workload() == "" {
		res.ranExtra = true
		res.extra, err = r.runLayer(ctx, b, name, build)
	}
	others = append(others, testOnlyImporters(r.packages, append([]*goPackage{home}, others...))...)
	for _, p := range others {
		if err == nil && res.survived() {
			test(p)
		}
	}
	return res, err
}

// searchForBugs searches for each bug, and prints and returns the results.
func (r *runner) searchForBugs(ctx context.Context, bugs []bug.Bug) ([]*bugResult, error) {
	var results []*bugResult
	for _, b := range bugs {
		if !r.deadline.IsZero() && time.Now().After(r.deadline) {
			break
		}
		res, err := r.searchForBug(ctx, b)
		if err != nil {
			return results, err
		}
		results = append(results, res)
		fmt.Fprintf(r.out, "%-28s %-32s %-32s %s\n", b, res.simulation, res.formatExtra(), res.tests)
	}
	for name, l := range r.layers {
		if len(l.flaky) > 0 {
			fmt.Fprintf(r.out, "%s: %v did not count, because they failed without a bug too, or only once with it\n", name, l.flaky)
		}
	}
	return results, nil
}

// String formats the finding as a column of the result table.
func (f *finding) String() string {
	switch {
	case f == nil:
		return "–"
	case f.layer == "simulation":
		return fmt.Sprintf("%s, %.1f s", f.failure, f.took.Seconds())
	}
	return fmt.Sprintf("`%s` %s, %.1f s", f.layer, f.failure, f.took.Seconds())
}
