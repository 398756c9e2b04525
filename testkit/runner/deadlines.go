package main

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/conch-lock/conch/testkit/tier"
)

// deadlineTest is a test that calls testenv.RequireIdle.
type deadlineTest struct {
	dir  string // the directory of its package, relative to the repository
	name string
	tier tier.Tier // the first tier that runs the test
	body string
}

// These patterns rely on the layout of gofmt.
var (
	testFunction = regexp.MustCompile(`(?ms)^func (Test\w+)\(t \*testing\.T\) \{\n(.*?)^\}`)
	idleCall     = regexp.MustCompile(`(?m)^\ttestenv\.RequireIdle\(`)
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
			if idleCall.MatchString(test.body) {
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

// deadlineStep returns the step that runs the deadline tests of a tier, one at a time and beside nothing else. It runs as root, because
// several of the tests cut networks, and because root's steps come last.
func deadlineStep(t tier.Tier, tests []deadlineTest) step {
	var packages, names []string
	for _, test := range tests {
		if test.tier <= t {
			packages, names = append(packages, test.dir), append(names, test.name)
		}
	}
	s := goTest("deadlines", "", slices.Compact(packages), "-p=1", "-run=^"+strings.Join(names, "$|^")+"$")
	s.exclusive, s.idle, s.needsRoot = true, true, true
	return s
}
