package main

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"

	"github.com/conch-lock/conch/testkit/tier"
)

// testedPackages finds the packages of all modules that have tests.
func testedPackages(t *testing.T, repository fs.FS) (packages []goPackage) {
	t.Helper()
	err := walkTestFiles(repository, func(name string) error {
		p := packageOf(repository, name)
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

// repositorySuiteTests returns the tests of this repository that name a suite.
var repositorySuiteTests = sync.OnceValue(func() []sourceTest {
	tests, err := findSuiteTests(os.DirFS(repositoryRoot))
	if err != nil {
		panic(err)
	}
	return tests
})

var allTiers = append([]tier.Tier{tier.Quick, tier.CI}, tier.Suites...)

func plannedSteps(in tier.Tier) []step { return planSteps(in, repositorySuiteTests()) }

func stepsOfAllTiers() (steps []step) {
	for _, in := range allTiers {
		steps = append(steps, plannedSteps(in)...)
	}
	return append(steps, seedSteps(1)...)
}

// runsWhole reports whether a step of one of the tiers runs all the tests that a package has for that tier.
func runsWhole(p goPackage, tiers ...tier.Tier) bool {
	return slices.ContainsFunc(tiers, func(in tier.Tier) bool {
		return slices.ContainsFunc(plannedSteps(in), func(s step) bool { return s.runsWhole(p) })
	})
}

func TestEveryPackageWithTestsIsRunByTheGateOrASuite(t *testing.T) {
	packages := testedPackages(t, os.DirFS("../.."))
	if !slices.Contains(packages, goPackage{".", "sdk"}) || !slices.Contains(packages, goPackage{"sdk/gocron", "."}) {
		t.Fatalf("found the packages %v, want sdk and sdk/gocron among them", packages)
	}
	for _, p := range packages {
		if p.module != "." && p.module != "sdk/gocron" {
			if !runsWhole(p, tier.Suites...) {
				t.Errorf("no suite tests %s: add it to suites.go", path.Join(p.module, p.dir))
			}
			if p.module != "bench" && !slices.ContainsFunc(plannedSteps(tier.CI), func(s step) bool { return s.dir == p.module }) {
				t.Errorf(".ci/run has no smoke test of the module %s: add one to plan.go", p.module)
			}
			continue
		}
		tiers := []tier.Tier{tier.CI}
		isTool := (step{packages: testTools}).selectsPackage(p.dir) && !slices.Contains(simulations, p.dir)
		if p.module == "." && !isTool {
			tiers = append(tiers, tier.Quick)
		}
		for _, in := range tiers {
			if !runsWhole(p, in) {
				t.Errorf("%s does not test %s: add it to plan.go", in.Command(), path.Join(p.module, p.dir))
			}
		}
	}
}

func TestEverySuiteRunsTests(t *testing.T) {
	for _, suite := range tier.Suites {
		if !slices.ContainsFunc(plannedSteps(suite), func(s step) bool { return len(s.packages) > 0 }) {
			t.Errorf("%s has no step with tests, want at least one", suite.Command())
		}
	}
}

func TestWorkflowAndDocsNameEverySuiteAndSearch(t *testing.T) {
	workflow, page := readRepositoryFile(t, ".github/workflows/nightly.yml"), readRepositoryFile(t, "docs/development/testing.md")
	names := slices.Collect(maps.Keys(searches))
	for _, suite := range tier.Suites {
		names = append(names, string(suite))
	}
	for _, name := range names {
		if !regexp.MustCompile(`(?m)^ +- (suite|search) NAME=` + name + `$`).MatchString(workflow) {
			t.Errorf("the nightly workflow has no job for %s, want one", name)
		}
		if !strings.Contains(page, "`"+name+"`") {
			t.Errorf("testing.md does not name %s, want its subject there", name)
		}
	}
}

func TestModuleMissingFromPlanCountsAsUntested(t *testing.T) {
	packages := testedPackages(t, fstest.MapFS{"go.mod": {}, "sdk/new/go.mod": {}, "sdk/new/sub/a_test.go": {}})
	if want := []goPackage{{"sdk/new", "sub"}}; !slices.Equal(packages, want) {
		t.Fatalf("found the packages %v, want %v", packages, want)
	}
	if runsWhole(packages[0], allTiers...) {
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

// STEPS selects a step by its name.
func TestStepNamesAreUniqueInEachTier(t *testing.T) {
	for _, in := range allTiers {
		seen := map[string]bool{}
		for _, s := range plannedSteps(in) {
			if seen[s.name] {
				t.Errorf("%s has several steps named %s, want one", in.Command(), s.name)
			}
			seen[s.name] = true
		}
	}
}

func TestGateAndSuitesFixTheirSeeds(t *testing.T) {
	for _, s := range stepsOfAllTiers() {
		if slices.Contains(s.command, "./chaos") && !slices.Contains(s.command, "-seed") {
			t.Errorf("the step %s runs %q, want a -seed flag", s.name, s.command)
		}
	}
}

func TestSelectStepsKeepsPlanOrderAndRejectsUnknownStep(t *testing.T) {
	steps, err := selectSteps(plannedSteps(tier.CI), []string{"tidy", "build"})
	if err != nil || len(steps) != 2 {
		t.Fatalf("selectSteps returned %d steps and the error %v, want 2 steps and no error", len(steps), err)
	}
	if steps[0].name != "build" || steps[1].name != "tidy" {
		t.Errorf("the selected steps are %s and %s, want build and tidy, in the order of the plan", steps[0].name, steps[1].name)
	}
	if _, err := selectSteps(plannedSteps(tier.Quick), []string{"tidy"}); err == nil || !strings.Contains(err.Error(), "unit") {
		t.Errorf("selectSteps with an unknown step returned the error %v, want an error that lists the step \"unit\"", err)
	}
}
