package planted

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/conch-lock/conch/chaos/overlay"
	"github.com/conch-lock/conch/chaos/planted/bug"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// runner goes through the bugs.
type runner struct {
	bin   string    // where programs are built
	seeds int       // of the simulation, for each bug
	first bool      // the first finding is enough
	alone bool      // the simulation runs alone
	tier  tier.Tier // below the full tier, only the tests of this tier run, and no further seeds of the simulation
	out   io.Writer

	flags    []string // that put the bugs into a build
	packages []*pkg
	places   map[bug.Bug]string // paths of packages
	layers   map[string]*layer
}

// plant finds out what stands where, and has builds put the bugs in.
func (r *runner) plant(ctx context.Context) error {
	source, err := bugs()
	if err != nil {
		return err
	}
	if r.places, err = places(source); err != nil {
		return err
	}
	if r.packages, err = packages(); err != nil {
		return err
	}
	root, err := overlay.Root(ctx)
	if err != nil {
		return err
	}
	r.flags, err = overlay.Flags(root, r.bin, source)
	return err
}

// result is what became of a bug.
type result struct {
	bug        bug.Bug
	simulation *finding
	met        bool     // another layer ran that has whole cells
	wider      *finding // by that
	tests      *finding
}

func (r *result) survived() bool { return r.simulation == nil && r.wider == nil && r.tests == nil }

// inWider is how what became of it in that layer is printed.
func (r *result) inWider() string {
	if !r.met {
		return ""
	}
	return r.wider.String()
}

// layer builds a layer once, and runs it with a bug.
func (r *runner) layer(ctx context.Context, b bug.Bug, name string, build func() (*layer, error)) (*finding, error) {
	if r.layers[name] == nil {
		l, err := build()
		if err != nil {
			return nil, err
		}
		r.layers[name] = l
	}
	return r.layers[name].find(ctx, b)
}

// hunt runs what may find a bug, the quickest first.
func (r *runner) hunt(ctx context.Context, b bug.Bug) (res *result, err error) {
	res = &result{bug: b}
	wanted := func() bool { return err == nil && (res.survived() || !r.first) }
	test := func(p *pkg) {
		if !r.alone && p.hasTests() {
			res.tests, err = r.layer(ctx, b, p.path(), func() (*layer, error) { return r.tests(p) })
		}
	}
	home := packageAt(r.packages, r.places[b])
	others := leaning(r.packages, home)
	if test(home); home.path() == "coordinator/fleet" { // it has a simulation of its own
		others = slices.Insert(others, 0, packageAt(r.packages, "chaos/fleetsim"))
	}
	simulation := packageAt(r.packages, "chaos/sim")
	simulated, searches := slices.Contains(others, simulation), r.tier == tier.Full
	if simulated && !searches { // Its tests run some seeds, which find the most.
		others = slices.Insert(slices.DeleteFunc(others, func(p *pkg) bool { return p == simulation }), 0, simulation)
	}
	if wanted() && simulated && searches {
		res.simulation, err = r.layer(ctx, b, "simulation "+b.Work(), func() (*layer, error) { return r.simulation(b.Work()) })
	}
	if name, build := r.wider(home); wanted() && searches && !r.alone && build != nil && b.Work() == "" { // it does not do that work
		res.met = true
		res.wider, err = r.layer(ctx, b, name, build)
	}
	for _, p := range others {
		if err == nil && res.survived() {
			test(p)
		}
	}
	return res, err
}

// all hunts bugs and returns what became of each.
func (r *runner) all(ctx context.Context, bugs []bug.Bug) ([]*result, error) {
	var results []*result
	for _, b := range bugs {
		res, err := r.hunt(ctx, b)
		if err != nil {
			return results, err
		}
		results = append(results, res)
		fmt.Fprintf(r.out, "%-28s %-32s %-32s %s\n", b, res.simulation, res.inWider(), res.tests)
	}
	for name, l := range r.layers {
		if len(l.noisy) > 0 {
			fmt.Fprintf(r.out, "%s: %v failed without a bug, too, and did not count\n", name, l.noisy)
		}
	}
	return results, nil
}

// String is how the finding is printed.
func (f *finding) String() string {
	switch {
	case f == nil:
		return "–"
	case f.layer == "simulation":
		return fmt.Sprintf("%s, %.1f s", f.how, f.took.Seconds())
	}
	return fmt.Sprintf("`%s` %s, %.1f s", f.layer, f.how, f.took.Seconds())
}
