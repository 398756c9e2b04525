package main

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"

	"github.com/conch-lock/conch/testkit/tier"
)

// goPackage is a directory with tests.
type goPackage struct{ module, dir string }

// testedPackages finds the packages of all modules that have tests.
func testedPackages(t *testing.T, repository fs.FS) (packages []goPackage) {
	t.Helper()
	err := walkTestFiles(repository, func(name string) error {
		p := goPackage{module: path.Dir(name), dir: "."}
		for ; p.module != "."; p.module = path.Dir(p.module) {
			if _, err := fs.Stat(repository, path.Join(p.module, "go.mod")); err == nil {
				break
			}
			p.dir = path.Join(path.Base(p.module), p.dir)
		}
		if !slices.Contains(packages, p) {
			packages = append(packages, p)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

// repositoryDeadlineTests returns the deadline tests of this repository.
var repositoryDeadlineTests = sync.OnceValue(func() []deadlineTest {
	tests, err := findDeadlineTests(os.DirFS(repositoryRoot))
	if err != nil {
		panic(err)
	}
	return tests
})

func plannedSteps(in tier.Tier) []step { return planSteps(in, repositoryDeadlineTests()) }

func stepsOfAllTiers() []step {
	return slices.Concat(plannedSteps(tier.Quick), plannedSteps(tier.CI), plannedSteps(tier.Release), plannedSteps(tier.Full))
}

// runsWhole reports whether a step of the tier runs all the tests that a package has for this tier.
func runsWhole(in tier.Tier, p goPackage) bool {
	return slices.ContainsFunc(plannedSteps(in), func(s step) bool {
		partial := slices.ContainsFunc(s.flags, func(flag string) bool {
			return strings.HasPrefix(flag, "-run") || strings.HasPrefix(flag, "-skip")
		})
		return path.Clean(s.dir) == p.module && s.selectsPackage(p.dir) && !partial
	})
}

func TestEveryPackageWithTestsIsRunByItsTestTiers(t *testing.T) {
	packages := testedPackages(t, os.DirFS("../.."))
	if !slices.Contains(packages, goPackage{".", "sdk"}) || !slices.Contains(packages, goPackage{"sdk/gocron", "."}) {
		t.Fatalf("found the packages %v, want sdk and sdk/gocron among them", packages)
	}
	for _, p := range packages {
		first := tier.Quick
		switch p.module {
		case ".":
			if (step{packages: testTools}).selectsPackage(p.dir) && !slices.Contains(simulations, p.dir) {
				first = tier.CI
			}
		case "sdk/gocron":
			first = tier.CI
		case "bench":
			first = tier.Full
		default:
			first = tier.Release
			if !slices.ContainsFunc(plannedSteps(tier.CI), func(s step) bool { return s.dir == p.module }) {
				t.Errorf(".ci/run has no smoke test of the module %s: add one to plan.go", p.module)
			}
		}
		for in := first; in <= tier.Full; in++ {
			if !runsWhole(in, p) {
				t.Errorf("%s does not test %s: add it to plan.go", in.Command(), path.Join(p.module, p.dir))
			}
		}
	}
}

func TestModuleMissingFromPlanCountsAsUntested(t *testing.T) {
	packages := testedPackages(t, fstest.MapFS{"go.mod": {}, "sdk/new/go.mod": {}, "sdk/new/sub/a_test.go": {}})
	if want := []goPackage{{"sdk/new", "sub"}}; !slices.Equal(packages, want) {
		t.Fatalf("found the packages %v, want %v", packages, want)
	}
	if runsWhole(tier.Full, packages[0]) {
		t.Error("a module that the plan does not name counts as tested, want untested")
	}
}

// A pattern that matches nothing is left over from a move, and the moved package may have lost its step.
func TestEveryPackagePatternOfStepsMatchesATestedPackage(t *testing.T) {
	packages := testedPackages(t, os.DirFS("../.."))
	for _, s := range stepsOfAllTiers() {
		for _, pattern := range s.packages {
			only := step{packages: []string{strings.TrimPrefix(pattern, "-")}}
			if !slices.ContainsFunc(packages, func(p goPackage) bool {
				return p.module == path.Clean(s.dir) && only.selectsPackage(p.dir)
			}) {
				t.Errorf("step %s: no package with tests matches %q, want at least one", s.name, pattern)
			}
		}
	}
}

// The release check records a result under the name of its step.
func TestStepNamesAreUniqueInEachTier(t *testing.T) {
	for in := tier.Quick; in <= tier.Full; in++ {
		seen := map[string]bool{}
		for _, s := range plannedSteps(in) {
			if seen[s.name] {
				t.Errorf("%s has several steps named %s, want one", in.Command(), s.name)
			}
			seen[s.name] = true
		}
	}
}

func TestReleaseCheckFixesItsSeeds(t *testing.T) {
	if seed := defaultSeed(tier.Release); seed != "1" {
		t.Errorf("the seed of the property tests is %s, want 1", seed)
	}
	for _, s := range plannedSteps(tier.Release) {
		if slices.Contains(s.command, "./chaos") && !slices.Contains(s.command, "-seed") {
			t.Errorf("the step %s runs %q, want a -seed flag", s.name, s.command)
		}
	}
}

func TestSelectStepsKeepsPlanOrderAndRejectsUnknownStep(t *testing.T) {
	steps, err := selectSteps(plannedSteps(tier.CI), []string{"race", "build"})
	if err != nil || len(steps) != 2 {
		t.Fatalf("selectSteps returned %d steps and the error %v, want 2 steps and no error", len(steps), err)
	}
	if steps[0].name != "build" || steps[1].name != "race" {
		t.Errorf("the selected steps are %s and %s, want build and race, in the order of the plan", steps[0].name, steps[1].name)
	}
	if _, err := selectSteps(plannedSteps(tier.Quick), []string{"race"}); err == nil || !strings.Contains(err.Error(), "unit") {
		t.Errorf("selectSteps with an unknown step returned the error %v, want an error that lists the step \"unit\"", err)
	}
}
