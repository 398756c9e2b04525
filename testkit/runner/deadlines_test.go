package main

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/conch-lock/conch/testkit/tier"
)

// requireIdle is written in two parts, so that this file does not seem to call the function.
const requireIdle = "testenv." + "RequireIdle("

// The other steps skip a deadline test, so a call that the step deadlines cannot find would leave its test unrun.
func TestEveryDeadlineTestIsFoundAndRunsAlone(t *testing.T) {
	repository := os.DirFS(repositoryRoot)
	calls := 0
	err := walkTestFiles(repository, func(name string) error {
		source, err := fs.ReadFile(repository, name)
		calls += strings.Count(string(source), requireIdle)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	tests := repositoryDeadlineTests()
	if len(tests) != calls {
		t.Errorf("the tests call RequireIdle %d times, but %d of the calls are statements of a test function, want all", calls, len(tests))
	}
	packages := testedPackages(t, repository)
	for _, test := range tests {
		if !slices.Contains(packages, goPackage{".", test.dir}) {
			t.Errorf("%s calls RequireIdle in %s, want it in the root module, where the step deadlines runs", test.name, test.dir)
		}
		if test.tier == tier.Quick {
			t.Errorf("%s calls RequireIdle without tier.Require, want a tier that has the step deadlines", test.name)
		}
		if strings.Contains(test.body, "\n\tt.Parallel()") {
			t.Errorf("%s calls RequireIdle and t.Parallel, want it to run alone", test.name)
		}
	}
}

func TestDeadlineStepSelectsDeadlineTestsOfItsTier(t *testing.T) {
	function := func(name, tier string) string {
		return fmt.Sprintf("func %s(t *testing.T) {\n\ttier.Require(t, tier.%s, why)\n\t%st, why)\n}\n", name, tier, requireIdle)
	}
	tests, err := findDeadlineTests(fstest.MapFS{
		"a/a_test.go": {Data: []byte("func TestResult(t *testing.T) {\n}\n" + function("TestA", "CI") + function("TestB", "Release"))},
		"b/b_test.go": {Data: []byte(function("TestC", "Release"))},
	})
	if err != nil {
		t.Fatal(err)
	}
	for in, want := range map[tier.Tier]string{tier.CI: "-run=^TestA$ a", tier.Release: "-run=^TestA$|^TestB$|^TestC$ a b"} {
		s := deadlineStep(in, tests)
		if got := s.flags[1] + " " + strings.Join(s.packages, " "); got != want {
			t.Errorf("in %s, the step deadlines runs %q, want %q", in.Command(), got, want)
		}
	}
}

func TestCIEndsWithDeadlinesAlone(t *testing.T) {
	steps := plannedSteps(tier.CI)
	if last := steps[len(steps)-1]; !last.idle || !last.exclusive {
		t.Errorf("the last step of CI is %+v, want the exclusive step deadlines", last)
	}
}
