package archtest

import (
	"go/types"
	"path/filepath"
	"slices"
	"testing"
)

// largestCircle is how many types of a package may point at each other in a circle. To change one of them, a reader has to know
// them all.
const largestCircle = 4

// serverPackages are the packages to which largestCircle applies.
var serverPackages = []string{"coordinator", "coordinator/service", "coordinator/peers", "coordinator/cell", "raftnode"}

// TestNoLargeCircle holds that rule for the server.
func TestNoLargeCircle(t *testing.T) {
	exports, found := exportData(t), 0
	for _, p := range packages(t) {
		if !slices.Contains(serverPackages, p.path()) {
			continue
		}
		c := newChecker(p.path(), exports)
		for _, name := range p.GoFiles {
			if err := c.parse(filepath.Join(p.Dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		checked, err := c.types(p.ImportPath)
		if err != nil {
			t.Fatalf("%s: %v", p.path(), err)
		}
		for _, circle := range circlesOf(checked) {
			found++
			t.Logf("%s: %v", p.path(), circle)
			if len(circle) > largestCircle {
				t.Errorf("%s: %d types point at each other: at most %d may", p.path(), len(circle), largestCircle)
			}
		}
	}
	if found == 0 {
		t.Error("there is no circle at all: this test looks for something else")
	}
}

// circlesOf lists the sets of types of which each reaches all others by its fields.
func circlesOf(p *types.Package) (circles [][]string) {
	reached := map[string]map[string]bool{}
	for _, name := range p.Scope().Names() {
		if x, ok := p.Scope().Lookup(name).(*types.TypeName); ok {
			reached[name] = map[string]bool{}
			reach(p, x.Type().Underlying(), reached[name])
		}
	}
	for _, a := range p.Scope().Names() {
		circle := slices.DeleteFunc(p.Scope().Names(), func(b string) bool { return !reached[a][b] || !reached[b][a] })
		if len(circle) > 1 && circle[0] == a {
			circles = append(circles, circle)
		}
	}
	return circles
}

// reach notes the types of a package that a type leads to. Interfaces and functions lead nowhere: their users do not
// know what is behind them.
func reach(p *types.Package, t types.Type, seen map[string]bool) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		for argument := range t.TypeArgs().Types() {
			reach(p, argument, seen)
		}
		if x := t.Obj(); x.Pkg() == p && !seen[x.Name()] {
			seen[x.Name()] = true
			reach(p, t.Underlying(), seen)
		}
	case *types.Struct:
		for f := range t.Fields() {
			reach(p, f.Type(), seen)
		}
	case *types.Map:
		reach(p, t.Key(), seen)
		reach(p, t.Elem(), seen)
	case interface{ Elem() types.Type }:
		reach(p, t.Elem(), seen)
	}
}
