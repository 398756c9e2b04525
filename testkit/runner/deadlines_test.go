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

// The calls are written in two parts, so that this file does not seem to make them.
const (
	requireIdle     = "testenv." + "RequireIdle("
	requireSpareCPU = "testenv." + "RequireSpareCPU("
)

// The other steps skip a deadline test, so a call that the step deadlines cannot find would leave its test unrun.
func TestEveryDeadlineTestIsFoundAndRunsAlone(t *testing.T) {
	repository := os.DirFS(repositoryRoot)
	calls := 0
	err := walkTestFiles(repository, func(name string) error {
		source, err := fs.ReadFile(repository, name)
		calls += strings.Count(string(source), requireIdle) + strings.Count(string(source), requireSpareCPU)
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
		s := deadlineSteps(in, tests)[0]
		if got := s.flags[1] + " " + strings.Join(s.packages, " "); got != want {
			t.Errorf("in %s, the step deadlines runs %q, want %q", in.Command(), got, want)
		}
	}
}

func TestOnlyTestsThatNeedSpareCPURunSideBySide(t *testing.T) {
	tests := []deadlineTest{{dir: "a", name: "TestA", sharesMachine: true}, {dir: "b", name: "TestAlone"}}
	for i := range maxStepsPerPackage + 1 {
		tests = append(tests, deadlineTest{dir: "b", name: fmt.Sprint("Test", i), sharesMachine: true})
	}
	steps, err := selectSteps(deadlineSteps(tier.Release, tests), []string{"deadlines"})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, s := range steps {
		got = append(got, fmt.Sprintln(s.name, s.flags[1], s.packages, s.exclusive))
	}
	want := []string{
		"deadlines.1 -run=^TestA$ [a] false\n",
		"deadlines.2 -run=^Test0$|^Test6$ [b] false\n",
		"deadlines.3 -run=^Test1$ [b] false\n",
		"deadlines.4 -run=^Test2$ [b] false\n",
		"deadlines.5 -run=^Test3$ [b] false\n",
		"deadlines.6 -run=^Test4$ [b] false\n",
		"deadlines.7 -run=^Test5$ [b] false\n",
		"deadlines -run=^TestAlone$ [b] true\n",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the steps are %q, want %q", got, want)
	}
}

func TestLongSharingTestsHaveTheFirstDeadlineSteps(t *testing.T) {
	first := deadlineSteps(tier.Release, repositoryDeadlineTests())[:len(longSharingTests)]
	for _, name := range longSharingTests {
		if !slices.ContainsFunc(first, func(s step) bool { return slices.Contains(s.flags, "-run=^"+name+"$") }) {
			t.Errorf("%s has no step of its own among the first %d, want one", name, len(first))
		}
	}
}

func TestOnlyDeadlineStepsArePlannedForTheirPhase(t *testing.T) {
	for _, s := range stepsOfAllTiers() {
		if !s.exclusive && s.idle != (s.phase == "deadlines") {
			t.Errorf("the step %s has the phase %q, want the phase deadlines for exactly the tests of deadlines", s.name, s.phase)
		}
	}
}

func TestCIEndsWithDeadlinesAlone(t *testing.T) {
	steps := plannedSteps(tier.CI)
	if last := steps[len(steps)-1]; !last.idle || !last.exclusive {
		t.Errorf("the last step of CI is %+v, want the exclusive step deadlines", last)
	}
}
