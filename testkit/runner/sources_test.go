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

// forEachTestFile calls visit with the name and the text of each test file of this repository.
func forEachTestFile(t *testing.T, visit func(name, source string)) {
	t.Helper()
	repository := os.DirFS(repositoryRoot)
	err := walkTestFiles(repository, func(name string) error {
		source, err := fs.ReadFile(repository, name)
		visit(name, string(source))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Every other step skips a deadline test, so a call outside a suite's test would leave its test unrun. The gate therefore has none.
func TestEveryDeadlineTestBelongsToASuiteAndRunsAlone(t *testing.T) {
	calls := 0
	forEachTestFile(t, func(_, source string) {
		calls += strings.Count(source, requireIdle) + strings.Count(source, requireSpareCPU)
	})
	tests := slices.DeleteFunc(slices.Clone(repositorySuiteTests()), func(test sourceTest) bool { return !test.hasDeadline })
	if len(tests) != calls {
		t.Errorf("the tests call RequireIdle %d times, but %d of the calls are statements of a test that names a suite, want all",
			calls, len(tests))
	}
	for _, test := range tests {
		if test.module != "." {
			t.Errorf("%s calls RequireIdle in %s, want it in the root module, where the step deadlines runs", test.name, test.module)
		}
		if strings.Contains(test.body, "\n\tt.Parallel()") {
			t.Errorf("%s calls RequireIdle and t.Parallel, want it to run alone", test.name)
		}
	}
}

// A suite finds a test only if the test function names the suite.
func TestHelperNamesASuiteOnlyIfThatSuiteRunsItsWholePackage(t *testing.T) {
	forEachTestFile(t, func(name, source string) {
		if !namesSuites(name, []byte(source)) {
			return
		}
		for _, suite := range namedSuites(testFunction.ReplaceAllString(source, "")) {
			if !runsWhole(packageOf(os.DirFS(repositoryRoot), name), suite) {
				t.Errorf("%s names the suite %s outside a test function, want it in each test that the suite must run", name, suite)
			}
		}
	})
}

func TestListsOfPackagesFollowTheSource(t *testing.T) {
	forEachTestFile(t, func(name, source string) {
		p := packageOf(os.DirFS(repositoryRoot), name)
		if strings.HasPrefix(name, "testkit/runner/") || strings.HasPrefix(name, "chaos/planted/") {
			return
		}
		if strings.Contains(source, `"pgregory.net/rapid"`) && !slices.Contains(propertyTests, p.dir) {
			t.Errorf("%s has property tests, want its package in propertyTests", name)
		}
		if strings.Contains(source, "testnet.Run(") && !runsWhole(p, tier.RealTime) {
			t.Errorf("%s calls testnet.Run, want its package in the suite real-time", name)
		}
	})
}

func TestSuiteRunsTheTestsThatNameItAndEndsWithItsDeadlines(t *testing.T) {
	function := func(name, suite, more string) string {
		return fmt.Sprintf("func %s(t *testing.T) {\n\ttier.Require(t, tier.%s, why)\n\t%s\n}\n", name, suite, more)
	}
	sharing := ""
	for i := range maxStepsPerPackage + 1 {
		sharing += function(fmt.Sprint("Test", i), "Memory", requireSpareCPU)
	}
	tests, err := findSuiteTests(fstest.MapFS{
		"a/a_test.go": {Data: []byte("func TestOneLine(t *testing.T) { check(t) }\n" + function("TestA", "Memory", "") +
			function("TestGate", "CI", "") + function("TestOther", "Jobs", "") + function("TestAlone", "Memory", requireIdle))},
		"b/b_test.go":   {Data: []byte(sharing)},
		"m/go.mod":      {},
		"m/c/c_test.go": {Data: []byte(function("TestC", "Memory", ""))},
	})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, s := range suiteSteps(tier.Memory, tests) {
		got = append(got, fmt.Sprint(s.name, " ", s.dir, s.packages, s.flags[:len(s.flags)-1], s.exclusive))
	}
	want := []string{
		"tests.1 [a] [-run=^TestA$] false",
		"tests.2 m[c] [-run=^TestC$] false",
		"deadlines.1 [b] [-p=1 -run=^Test0$|^Test6$] false",
		"deadlines.2 [b] [-p=1 -run=^Test1$] false",
		"deadlines.3 [b] [-p=1 -run=^Test2$] false",
		"deadlines.4 [b] [-p=1 -run=^Test3$] false",
		"deadlines.5 [b] [-p=1 -run=^Test4$] false",
		"deadlines.6 [b] [-p=1 -run=^Test5$] false",
		"deadlines [a] [-p=1 -run=^TestAlone$] true",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the steps are %q, want %q", got, want)
	}
}
