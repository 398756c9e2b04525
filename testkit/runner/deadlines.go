package main

import (
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/conch-lock/conch/testkit/tier"
)

// deadlineTest is a test that calls testenv.RequireIdle or testenv.RequireSpareCPU.
type deadlineTest struct {
	dir  string // the directory of its package, relative to the repository
	name string
	tier tier.Tier // the first tier that runs the test
	body string

	sharesMachine bool // the test calls RequireSpareCPU
}

// These patterns rely on the layout of gofmt.
var (
	testFunction = regexp.MustCompile(`(?ms)^func (Test\w+)\(t \*testing\.T\) \{\n(.*?)^\}`)
	idleCall     = regexp.MustCompile(`(?m)^\ttestenv\.Require(Idle|SpareCPU)\(`)
	tierCall     = regexp.MustCompile(`(?m)^\ttier\.Require\(t, tier\.(\w+),`)
)

// findDeadlineTests reads the deadline tests from the source. Asking each test binary would mean linking all of them.
func findDeadlineTests(repository fs.FS) (tests []deadlineTest, err error) {
	err = walkTestFiles(repository, func(name string) error {
		source, err := fs.ReadFile(repository, name)
		if err != nil || !idleCall.Match(source) {
			return err
		}
		for _, function := range testFunction.FindAllStringSubmatch(string(source), -1) {
			test := deadlineTest{dir: path.Dir(name), name: function[1], body: function[2]}
			if call := tierCall.FindStringSubmatch(test.body); call != nil {
				test.tier, _ = tier.Parse(strings.ToLower(call[1])) // The compiler rejects an unknown tier.
			}
			if call := idleCall.FindStringSubmatch(test.body); call != nil {
				test.sharesMachine = call[1] == "SpareCPU"
				tests = append(tests, test)
			}
		}
		return nil
	})
	return tests, err
}

// walkTestFiles calls visit for each test file of all modules.
func walkTestFiles(repository fs.FS, visit func(name string) error) error {
	return fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		base := entry.Name()
		if entry.IsDir() && name != "." && (base[0] == '.' || base == "testdata" || base == "node_modules") {
			return fs.SkipDir
		}
		if strings.HasSuffix(base, "_test.go") {
			return visit(name)
		}
		return nil
	})
}

// maxStepsPerPackage is large enough to spread the tests evenly over the running steps. Each step links its tests again.
const maxStepsPerPackage = 2 * parallelSteps

// longSharingTests lists the tests that share the machine and take more than a minute. One that started late would keep its phase
// running by itself, so each has a step of its own among the first.
var longSharingTests = []string{
	"TestNamedCrontabOutlivesItsHolder", "TestWorkGetsDoneOrSomebodyIsTold", "TestPythonClientMeetsItsDeadlines",
}

// deadlineSteps returns the steps that run the deadline tests of a tier. The tests that share the machine come first, in numbered steps
// that run only beside each other. The last step runs the other tests one at a time.
func deadlineSteps(t tier.Tier, tests []deadlineTest) (steps []step) {
	var alone []deadlineTest
	var groups [][]deadlineTest
	sharing := map[string][]deadlineTest{} // by package
	for _, test := range tests {
		switch {
		case test.tier > t:
		case test.sharesMachine && slices.Contains(longSharingTests, test.name):
			groups = append(groups, []deadlineTest{test})
		case test.sharesMachine:
			sharing[test.dir] = append(sharing[test.dir], test)
		default:
			alone = append(alone, test)
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(sharing)) {
		// The tests of a file take similar times, so neighbors go to different steps.
		dealt := make([][]deadlineTest, min(len(sharing[dir]), maxStepsPerPackage))
		for i, test := range sharing[dir] {
			dealt[i%len(dealt)] = append(dealt[i%len(dealt)], test)
		}
		groups = append(groups, dealt...)
	}
	for i, group := range groups {
		steps = append(steps, deadlineStep(fmt.Sprint("deadlines.", i+1), group))
	}
	last := deadlineStep("deadlines", alone)
	last.exclusive = true
	return append(inPhase("deadlines", steps...), last)
}

// deadlineStep returns a step that runs tests one at a time. It runs as root, because several of the tests cut networks, and because
// root's steps come last.
func deadlineStep(name string, tests []deadlineTest) step {
	var packages, names []string
	for _, test := range tests {
		packages, names = append(packages, test.dir), append(names, test.name)
	}
	s := goTest(name, "", slices.Compact(packages), "-p=1", "-run=^"+strings.Join(names, "$|^")+"$")
	s.idle, s.needsRoot = true, true
	return s
}
