package planted

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/planted/bug"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestCodeImportersAreListedSeparatelyFromTestOnlyImporters(t *testing.T) {
	home := &goPackage{ImportPath: "home", XTestImports: []string{"home"}}
	importer := &goPackage{ImportPath: "importer", Imports: []string{"home"}}
	direct := &goPackage{ImportPath: "direct", TestImports: []string{"home"}}
	indirect := &goPackage{ImportPath: "indirect", XTestImports: []string{"importer"}}
	all := []*goPackage{home, importer, direct, indirect, {ImportPath: "unrelated", Imports: []string{"direct"}}}
	if got := transitiveImporters(all, home); !slices.Equal(got, []*goPackage{importer}) {
		t.Errorf("transitiveImporters returned the packages %q, want only %q", importPaths(got), "importer")
	}
	if got := testOnlyImporters(all, []*goPackage{home, importer}); !slices.Equal(got, []*goPackage{direct, indirect}) {
		t.Errorf("testOnlyImporters returned the packages %q, want %q and %q", importPaths(got), "direct", "indirect")
	}
}

// TestSimulationFindsSampleOfPlantedBugs enables a few bugs that the simulation finds immediately.
func TestSimulationFindsSampleOfPlantedBugs(t *testing.T) {
	tier.Require(t, tier.Storage, "it builds the simulation with the bugs in it")
	t.Chdir("../..")
	var out bytes.Buffer
	r := &runner{binDir: t.TempDir(), seeds: 20, simulationOnly: true, out: &out, layers: map[string]*layer{}}
	if err := r.prepareBuild(t.Context()); err != nil {
		t.Fatal(err)
	}
	results, err := r.searchForBugs(t.Context(), []bug.Bug{
		bug.LogNotSynced, bug.ExpiresEarly, bug.TokensAgain, bug.SharedBesideExclusive, bug.TermNotCounted,
	})
	if err != nil {
		t.Fatalf("the search for bugs failed: %v\n%s", err, out.Bytes())
	}
	t.Logf("\n%s", out.Bytes())
	for _, res := range results {
		if res.simulation == nil {
			t.Errorf("the simulation did not find the planted bug %s in %d seeds, want it found: %s",
				res.bug, r.seeds, res.bug.Description())
		}
	}
}

// TestNameOfFailedSeedOrTestIsExtractedFromTestOutput checks that the failed seed or test is extracted from a layer's output.
func TestNameOfFailedSeedOrTestIsExtractedFromTestOutput(t *testing.T) {
	for _, c := range []struct{ out, want string }{
		{"VIOLATION: seed 12, at 3s: two leaders\nreplay: …\n", "seed 12"},
		{"=== RUN   TestA\n    a_test.go:3: no\n    --- FAIL: TestA/b (0.00s)\n--- FAIL: TestA (0.00s)\n", "TestA/b"},
		{
			"--- FAIL: TestCell (2.00s)\n    --- FAIL: TestCell/seed (0.00s)\n        --- FAIL: TestCell/seed/7 (1.00s)\n        --- FAIL: TestCell/seed/8 (1.00s)\n",
			"TestCell/seed/7",
		},
		{"VIOLATION: seed 58: bit flipped of cell/log/2.wal: LOST\n    again: …\n", "seed 58"},
		{"panic: x\n\ngoroutine 7 [running]:\nmain.f()\n\nm/p.TestB(0xc0)\n", "TestB"},
		{"fatal error: all goroutines are asleep\n", "panic"},
		{"ok\n", ""},
	} {
		if got := failureName([]byte(c.out)); got != c.want {
			t.Errorf("failureName(%q) = %q, want %q", c.out, got, c.want)
		}
	}
}

func TestAllPackagesCompileWithPlantedBugs(t *testing.T) {
	tier.Require(t, tier.Storage, "it builds every package with the bugs in it")
	t.Chdir("../..")
	r := &runner{binDir: t.TempDir()}
	if err := r.prepareBuild(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := r.buildWithBugs("build", "./..."); err != nil {
		t.Fatal(err)
	}
}

// TestPlantedBugsApplyToSourceAndMapToAffectedPackages checks that every bug fits the source, and that the importers of its package are
// found, the nearest first.
func TestPlantedBugsApplyToSourceAndMapToAffectedPackages(t *testing.T) {
	tier.Require(t, tier.CI, "lists the packages of the module")
	t.Chdir("../..")
	r := &runner{binDir: t.TempDir()}
	if err := r.prepareBuild(t.Context()); err != nil {
		t.Fatal(err)
	}
	if at := r.bugPackages[bug.ExpiresEarly]; at != "sessions" {
		t.Errorf("the bug %s is in the package %q, want sessions", bug.ExpiresEarly, at)
	}
	var names []string
	for _, p := range transitiveImporters(r.packages, packageAt(r.packages, "sessions")) {
		names = append(names, p.relativePath())
	}
	for b, want := range map[bug.Bug]string{
		bug.FrameUnchecked: "damage", bug.SkippedAtLag: "", bug.FenceOpen: "",
	} {
		if name, _ := r.extraLayer(packageAt(r.packages, r.bugPackages[b])); name != want {
			t.Errorf("extraLayer chose the additional test suite %q for the bug %s, want %q", name, b, want)
		}
	}
	if i, j := slices.Index(names, "locks"), slices.Index(names, "coordinator"); i < 0 || j < i {
		t.Errorf("the importers of sessions are %v, want locks before coordinator", names)
	}
}

// TestFailureThatAlsoOccursWithoutBugIsNotADetection checks that a layer that also fails without the bug has found nothing.
func TestFailureThatAlsoOccursWithoutBugIsNotADetection(t *testing.T) {
	const bugged = `[ -z "$` + bug.Environment + `" ] && exit 0; `
	for script, want := range map[string]string{
		bugged + `echo VIOLATION: seed 3; exit 1`:                      "seed 3",
		bugged + `echo "--- FAIL: TestA"; exit 1`:                      "TestA",
		bugged + `echo "panic: x"; exit 1`:                             "panic",
		`echo VIOLATION: seed 3; exit 1`:                               "fails without any bug",
		`echo "panic: x"; exit 1`:                                      "fails without any bug",
		`[ "$0" = -test.skip ] || { echo "--- FAIL: TestA"; exit 1; }`: "–",
	} {
		l := &layer{name: "script", program: "sh", args: []string{"-c", script}, timeout: time.Hour}
		if f, err := l.findBug(t.Context(), bug.LogNotSynced); !strings.Contains(fmt.Sprint(f, err), want) {
			t.Errorf("findBug with the script %q returned the finding %v and the error %v, want one of them to contain %q",
				script, f, err, want)
		}
	}
}

func importPaths(packages []*goPackage) (paths []string) {
	for _, p := range packages {
		paths = append(paths, p.ImportPath)
	}
	return paths
}
