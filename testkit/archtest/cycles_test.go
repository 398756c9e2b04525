package archtest

import (
	"go/types"
	"path/filepath"
	"slices"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// maxCycleTypes is how many types of a package may point at each other in a cycle. To change one of them, a reader has to know
// them all.
const maxCycleTypes = 4

// maxClientCycleTypes replaces maxCycleTypes for the Go client, whose API leads from a session to its locks and back.
const maxClientCycleTypes = 12

// TestServerHasNoLargeTypeReferenceCycle enforces maxCycleTypes in the importable packages of the server.
func TestServerHasNoLargeTypeReferenceCycle(t *testing.T) {
	tier.Require(t, tier.CI, "type-checks the server")
	checkCycles(t, serverPackages(t), maxCycleTypes)
}

// TestClientHasNoLargeTypeReferenceCycle enforces maxClientCycleTypes in the package sdk.
func TestClientHasNoLargeTypeReferenceCycle(t *testing.T) {
	client := slices.DeleteFunc(slices.Clone(packages(t)), func(p pkg) bool { return p.path() != "sdk" })
	checkCycles(t, client, maxClientCycleTypes)
}

// checkCycles fails the test if one of the packages has a cycle of more than limit types.
func checkCycles(t *testing.T, checkedPackages []pkg, limit int) {
	t.Helper()
	exports, found := exportData(t), 0
	for _, p := range checkedPackages {
		c := newChecker(p.path(), exports)
		for _, name := range p.GoFiles {
			if err := c.parse(filepath.Join(p.Dir, name)); err != nil {
				t.Fatal(err)
			}
		}
		checked, err := c.types(p.ImportPath)
		if err != nil {
			t.Fatalf("type-checking %s failed: %v", p.path(), err)
		}
		for _, cycle := range findCycles(checked) {
			found++
			t.Logf("%s: %v", p.path(), cycle)
			if len(cycle) > limit {
				t.Errorf("%s: the %d types %v point at each other in a cycle, want at most %d", p.path(), len(cycle), cycle, limit)
			}
		}
	}
	if found == 0 {
		t.Error("found no type cycle at all, want at least one: check that findCycles still works")
	}
}

// findCycles lists the sets of types of which each reaches all others by its fields.
func findCycles(p *types.Package) (cycles [][]string) {
	reached := map[string]map[string]bool{}
	for _, name := range p.Scope().Names() {
		if x, ok := p.Scope().Lookup(name).(*types.TypeName); ok {
			reached[name] = map[string]bool{}
			reach(p, x.Type().Underlying(), reached[name])
		}
	}
	for _, a := range p.Scope().Names() {
		cycle := slices.DeleteFunc(p.Scope().Names(), func(b string) bool { return !reached[a][b] || !reached[b][a] })
		if len(cycle) > 1 && cycle[0] == a {
			cycles = append(cycles, cycle)
		}
	}
	return cycles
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
